//! Starts and stops the demo's node and worker processes.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use fermata_api::cluster::ClusterView;
use fermata_client::{Client, ClientError, ClientOptions};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{DemoError, until};

const NODES: u64 = 3;
const WORKERS: [&str; 2] = ["east", "west"];
/// Capacity of each worker.
const WORKER_JOBS: &str = "4";
/// Sleeps for the number of seconds in the job's parameters.
const JOB: [&str; 3] = ["sh", "-c", "read -r seconds; exec sleep \"$seconds\""];
/// Below the ephemeral range, so that a restarted node finds its ports still free.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// Spacing of the starting ports that concurrent demos derive from their pids.
const PORTS_APART: u16 = 12;
const STOP_S_MAX: u64 = 10;
const STATUS_TIMEOUT_MS: u64 = 500;
const LOG_TAIL_BYTES: usize = 2_000;

pub(super) struct LocalCluster {
    directory: TempDir,
    nodes: Vec<Node>,
    workers: Vec<Process>,
    resident_kib_max: Option<u64>,
}

struct Node {
    id: u64,
    client: SocketAddr,
    peer: SocketAddr,
    process: Option<Process>,
}

struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl LocalCluster {
    pub(super) fn new() -> Result<Self, DemoError> {
        let directory = tempfile::Builder::new().prefix("fermata-demo-").tempdir();
        let directory =
            directory.map_err(|source| system("create a temporary directory", source))?;
        let mut ports = FreePorts::new();
        let mut nodes = Vec::new();
        for id in 1..=NODES {
            nodes.push(Node {
                id,
                client: ports.take()?,
                peer: ports.take()?,
                process: None,
            });
        }
        Ok(Self {
            directory,
            nodes,
            workers: Vec::new(),
            resident_kib_max: None,
        })
    }

    /// Starts each node after the previous one has become a voter.
    pub(super) async fn start_nodes(&mut self) -> Result<(), DemoError> {
        for id in 1..=NODES {
            self.restart(id)?;
            let what = format!("node {id} to become a voter");
            until(&what, async || {
                let leader = self.leader().await?;
                let view = self.view(leader).await?;
                let voters = view.nodes.iter().filter(|node| node.voter).count();
                (u64::try_from(voters) == Ok(id)).then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Starts the workers and waits until they are online.
    pub(super) async fn start_workers(&mut self) -> Result<(), DemoError> {
        let client = self.client()?;
        for name in WORKERS {
            let mut command = current_binary()?;
            command.args(["worker", "--server", name, "--max-jobs", WORKER_JOBS]);
            command.arg("--journal").arg(self.journal(name));
            command.args(["--url", &self.urls().join(",")]);
            command.arg("--").args(JOB);
            self.workers
                .push(Process::start(name, command, self.directory.path())?);
        }
        for name in WORKERS {
            until("the workers to come online", async || {
                client.get_server(name).await.ok()?.online.then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Starts a node, for the first time or after it was killed.
    pub(super) fn restart(&mut self, id: u64) -> Result<(), DemoError> {
        let first_peer = self.nodes[0].peer.to_string();
        let directory = self.directory().to_owned();
        let data = self.data(id);
        let node = self.node_mut(id);
        let mut command = current_binary()?;
        command.args(["serve", "--id", &id.to_string()]);
        command.arg("--data").arg(data);
        command.args(["--listen", &node.client.to_string()]);
        command.args(["--peer-listen", &node.peer.to_string()]);
        // The default on loopback is `fast`, whose heartbeats a debug build can miss.
        command.args(["--profile", "standard"]);
        if id == 1 {
            command.arg("--bootstrap");
        } else {
            command.args(["--join", &first_peer]);
        }
        let process = Process::start(&format!("node-{id}"), command, &directory)?;
        node.process = Some(process);
        Ok(())
    }

    pub(super) async fn kill(&mut self, id: u64) -> Result<(), DemoError> {
        match self.node_mut(id).process.take() {
            Some(mut process) => {
                let killed = process.child.kill().await;
                killed.map_err(|source| system(&format!("kill node {id}"), source))
            }
            None => Ok(()),
        }
    }

    pub(super) async fn stop_node(&mut self, id: u64) {
        if let Some(process) = self.node_mut(id).process.take() {
            process.terminate();
            process.ended().await;
        }
    }

    /// The log index up to which a stopped node has its state in sled, or 0.
    pub(super) async fn saved_index(&self, node: u64) -> Result<u64, DemoError> {
        let mut command = current_binary()?;
        command.arg("inspect").arg(self.data(node));
        let output = command
            .args(["--output", "json"])
            .kill_on_drop(true)
            .output()
            .await;
        let output = output.map_err(|source| system(&format!("inspect node {node}"), source))?;
        let found: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let snapshots = found["snapshots"].as_array().into_iter().flatten();
        let indexes = snapshots.filter_map(|snapshot| snapshot["last"]["index"].as_u64());
        Ok(indexes.max().unwrap_or(0))
    }

    fn data(&self, id: u64) -> PathBuf {
        self.directory().join(format!("node-{id}"))
    }

    /// The leader, if a quorum confirms it.
    pub(super) async fn leader(&self) -> Option<u64> {
        for node in self.nodes.iter().filter(|node| node.process.is_some()) {
            let Some(leader) = self.view(node.id).await.and_then(|view| view.leader) else {
                continue;
            };
            let its_view = self.view(leader).await;
            if its_view.is_some_and(|view| view.leader == Some(leader) && view.has_quorum) {
                return Some(leader);
            }
        }
        None
    }

    /// The node's applied index, once it has caught up with the leader.
    pub(super) async fn caught_up(&self, id: u64) -> Option<u64> {
        let leader = self.leader().await?;
        let index = of_node(&self.view(leader).await?, leader)?.last_index?;
        let applied = of_node(&self.view(id).await?, id)?.applied?;
        (applied >= index).then_some(applied)
    }

    async fn view(&self, id: u64) -> Option<ClusterView> {
        let node = self.nodes.iter().find(|node| node.id == id)?;
        node.process.as_ref()?;
        // A client with a single URL, so that it cannot fail over to another node.
        let status_timeout = Duration::from_millis(STATUS_TIMEOUT_MS);
        let options = ClientOptions {
            deadline: status_timeout,
            answer_timeout: status_timeout,
            ..ClientOptions::default()
        };
        let client = Client::connect_with([node.url()], options).ok()?;
        client.cluster().await.ok()
    }

    pub(super) fn client(&self) -> Result<Client, ClientError> {
        Client::connect(self.urls())
    }

    pub(super) fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(Node::url).collect()
    }

    pub(super) fn workers(&self) -> &'static [&'static str] {
        &WORKERS
    }

    pub(super) fn journals(&self) -> Vec<PathBuf> {
        WORKERS.map(|name| self.journal(name)).to_vec()
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn journal(&self, worker: &str) -> PathBuf {
        self.directory().join(format!("{worker}.journal"))
    }

    /// Fails if a process has exited unexpectedly.
    pub(super) fn check(&mut self) -> Result<(), DemoError> {
        let nodes = self
            .nodes
            .iter_mut()
            .filter_map(|node| node.process.as_mut());
        for process in nodes.chain(&mut self.workers) {
            if !matches!(process.child.try_wait(), Ok(None)) {
                return Err(DemoError::Ended {
                    name: process.name.clone(),
                    log: process.log_tail(),
                });
            }
        }
        Ok(())
    }

    /// Samples the total resident memory of all processes, including this one.
    pub(super) fn measure(&mut self) {
        let nodes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let children = nodes.chain(&self.workers).filter_map(|p| p.child.id());
        let processes = children.chain([std::process::id()]);
        let resident_kib = processes.map(resident_kib).sum::<Option<u64>>();
        self.resident_kib_max = self.resident_kib_max.max(resident_kib);
    }

    pub(super) fn resident_kib_max(&self) -> Option<u64> {
        self.resident_kib_max
    }

    /// Shuts down gracefully, workers first so that they can finish their jobs.
    pub(super) async fn stop(&mut self) {
        let nodes = self.nodes.iter_mut().filter_map(|node| node.process.take());
        let nodes: Vec<Process> = nodes.collect();
        for processes in [std::mem::take(&mut self.workers), nodes] {
            for process in &processes {
                process.terminate();
            }
            for process in processes {
                process.ended().await;
            }
        }
    }

    /// Kills any remaining processes.
    pub(super) async fn close(&mut self) {
        let nodes = self.nodes.iter_mut().filter_map(|node| node.process.take());
        for mut process in nodes.chain(std::mem::take(&mut self.workers)) {
            // It may have exited already.
            let _ = process.child.kill().await;
        }
    }

    /// Keeps the temporary directory and returns its path.
    pub(super) fn keep(self) -> PathBuf {
        self.directory.keep()
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        let place = usize::try_from(id - 1).unwrap_or(usize::MAX);
        &mut self.nodes[place]
    }
}

impl Node {
    fn url(&self) -> String {
        format!("http://{}", self.client)
    }
}

impl Process {
    fn start(name: &str, mut command: Command, directory: &Path) -> Result<Self, DemoError> {
        let log = directory.join(format!("{name}.log"));
        let action = format!("start {name}");
        let output = File::options().create(true).append(true).open(&log);
        let output = output.map_err(|source| system(&action, source))?;
        let errors = output
            .try_clone()
            .map_err(|source| system(&action, source))?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            // Ctrl-C must reach only the demo, which then stops its children.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|source| system(&action, source))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log,
        })
    }

    fn terminate(&self) {
        let pid = self.child.id().and_then(|id| i32::try_from(id).ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
            // It may have exited already.
            let _ = kill_process(pid, Signal::TERM);
        }
    }

    /// Waits for the exit, and sends SIGKILL on timeout.
    async fn ended(mut self) {
        if timeout(Duration::from_secs(STOP_S_MAX), self.child.wait())
            .await
            .is_err()
        {
            let _ = self.child.kill().await;
        }
    }

    fn log_tail(&self) -> String {
        let bytes = std::fs::read(&self.log).unwrap_or_default();
        let tail = &bytes[bytes.len().saturating_sub(LOG_TAIL_BYTES)..];
        String::from_utf8_lossy(tail).into_owned()
    }
}

struct FreePorts {
    next: u16,
}

impl FreePorts {
    fn new() -> Self {
        let places = u32::from((PORTS.end - PORTS.start) / PORTS_APART);
        let place = u16::try_from(std::process::id() % places).unwrap_or(0);
        Self {
            next: PORTS.start + place * PORTS_APART,
        }
    }

    fn take(&mut self) -> Result<SocketAddr, DemoError> {
        while self.next < PORTS.end {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.next));
            self.next += 1;
            if TcpListener::bind(address).is_ok() {
                return Ok(address);
            }
        }
        let source = std::io::Error::from(std::io::ErrorKind::AddrInUse);
        Err(system("find a free port", source))
    }
}

fn of_node(view: &ClusterView, id: u64) -> Option<&fermata_api::cluster::NodeView> {
    view.nodes.iter().find(|node| node.id == id)
}

fn current_binary() -> Result<Command, DemoError> {
    let path = std::env::current_exe();
    let path = path.map_err(|source| system("locate the fermata binary", source))?;
    let mut command = Command::new(path);
    // Keys, certificates and addresses in the environment are meant for another cluster.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("FERMATA_") && !text.starts_with("FERMATA_LOG") {
            command.env_remove(&name);
        }
    }
    Ok(command)
}

fn resident_kib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

fn system(action: &str, source: std::io::Error) -> DemoError {
    DemoError::System {
        action: action.to_owned(),
        source,
    }
}
