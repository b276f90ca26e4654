//! Cluster formation, backups and recovery, with one command line for all nodes.

mod formation;
mod restore;
mod separate_clusters;

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Outcome, Process, capture, fermata, wait_for};

const KEY: &str = "a-bootstrap-key-for-the-recovery-tests";

/// Three nodes, numbered from 0, whose addresses are known before they start.
struct Nodes {
    processes: [Option<Process>; 3],
    directory: TempDir,
    first_port: u16,
    /// Whether the nodes get `--bootstrap-expect`.
    expects: bool,
}

impl Nodes {
    fn new() -> Self {
        static NEXT_PORT: AtomicU16 = AtomicU16::new(26_000);
        Self {
            processes: [None, None, None],
            directory: TempDir::new().expect("a directory"),
            first_port: NEXT_PORT.fetch_add(6, Ordering::Relaxed),
            expects: true,
        }
    }

    /// Each test process has its own loopback address, so its ports are free.
    fn address(&self, offset: usize) -> String {
        let [_, a, b, c] = std::process::id().to_be_bytes();
        format!(
            "127.{}.{b}.{c}:{}",
            a + 128,
            usize::from(self.first_port) + offset
        )
    }

    fn peer(&self, node: usize) -> String {
        self.address(3 + node)
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn data(&self, node: usize) -> String {
        self.path(&format!("data-{node}"))
    }

    fn start(&mut self, node: usize) -> &mut Process {
        let join = [0, 1, 2].map(|it| self.peer(it)).join(",");
        let mut command = fermata();
        command
            .env("FERMATA_BOOTSTRAP_KEY", KEY)
            .args(["serve", "--join", &join])
            .args(["--profile", "standard", "--data", &self.data(node)])
            .args([
                "--listen",
                &self.address(node),
                "--peer-listen",
                &self.peer(node),
            ]);
        if self.expects {
            command.args(["--bootstrap-expect", "3"]);
        }
        let log = self.path(&format!("{node}.log"));
        self.processes[node].insert(Process::start(&mut command, log.into()))
    }

    /// Starts the nodes that are not running, and returns the status once all three vote.
    fn start_all(&mut self) -> Value {
        for node in (0..3).rev() {
            if self.processes[node].is_none() {
                self.start(node);
            }
        }
        wait_for("three voters on every node", || {
            let is_healthy = |node| {
                let outcome = self.run(node, &["cluster", "health", "--strict"]);
                outcome.code == Some(0) && outcome.stdout.contains("3 of 3 voters")
            };
            let status = (0..3).all(is_healthy).then(|| self.status(0));
            status.filter(|status| status["leader"].is_u64())
        })
    }

    fn kill(&mut self, node: usize) {
        self.processes[node] = None;
    }

    fn wipe(&mut self, node: usize) {
        self.kill(node);
        fs::remove_dir_all(self.data(node)).expect("a data directory");
    }

    fn client(&self, node: usize) -> Command {
        let mut command = fermata();
        command.env("FERMATA_URL", format!("http://{}", self.address(node)));
        command.env("FERMATA_API_KEY", KEY);
        command
    }

    fn run(&self, node: usize, args: &[&str]) -> Outcome {
        capture(self.client(node).args(args))
    }

    fn json(&self, node: usize, args: &[&str]) -> Value {
        self.run(node, &[&["--output", "json"], args].concat())
            .assert_exit(0, "")
            .json()
    }

    fn status(&self, node: usize) -> Value {
        self.json(node, &["cluster", "status"])
    }

    /// The member at the address of `node`.
    fn member<'a>(&self, status: &'a Value, node: usize) -> &'a Value {
        let mut members = status["nodes"].as_array().expect("nodes").iter();
        members
            .find(|it| it["peer_address"] == self.peer(node))
            .expect("a member")
    }

    /// The leader, then the followers.
    fn roles(&self, status: &Value) -> [usize; 3] {
        let mut nodes = [0, 1, 2];
        nodes.sort_by_key(|node| self.member(status, *node)["id"] != status["leader"]);
        nodes
    }

    /// The status code of a request without a key.
    fn get(&self, node: usize, path: &str) -> String {
        let host = self.address(node);
        let mut stream = TcpStream::connect(&host).expect("a connection");
        let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("a request");
        let mut head = [0; 12];
        stream.read_exact(&mut head).expect("a response");
        String::from_utf8_lossy(&head[9..]).into_owned()
    }

    /// Waits until the node logs `text`.
    fn wait_for_log(&self, node: usize, text: &str) {
        let process = self.processes[node].as_ref();
        process.expect("a running node").wait_for_log(text);
    }

    /// Starts a job and returns the log index of its fencing token.
    fn fencing_token(&self, node: usize, id: &str) -> u64 {
        let job = self.json(node, &["job", "submit", "--executor", "caller", "--id", id]);
        job["start_index"]["index"].as_u64().expect("a start index")
    }
}
