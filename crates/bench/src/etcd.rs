//! An etcd cluster for comparative benchmarks.

use std::net::SocketAddr;
use std::path::Path;

use fermata_e2e::http::Http;
use fermata_e2e::{DEADLINE, Process, free_addresses, wait_for};
use http::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

/// The size of the cluster.
const MEMBERS: usize = 3;
/// A member that lags by at most this many in-flight entries counts as caught up.
const LAG_MAX: u64 = 16;

/// Three etcd processes, numbered from 1. Dropping this kills them.
#[derive(Debug)]
pub struct Etcd {
    members: Vec<Option<Process>>,
    /// The client addresses.
    clients: Vec<SocketAddr>,
    /// The peer URLs.
    peers: Vec<String>,
    /// Extra flags for every member.
    flags: Vec<String>,
    directory: TempDir,
    http: Http,
}

impl Etcd {
    /// Starts a new cluster and waits for a leader. Prints a note and returns `None` if etcd is not
    /// installed.
    pub async fn start(flags: &[&str]) -> Option<Self> {
        let version = Command::new("etcd").arg("--version").output().await;
        let Ok(version) = version else {
            println!("etcd is not installed: nothing to compare with");
            return None;
        };
        let version = String::from_utf8_lossy(&version.stdout).into_owned();
        println!("{}", version.lines().next().unwrap_or_default());
        let mut addresses = free_addresses(2 * MEMBERS).into_iter();
        let mut etcd = Self {
            members: (0..MEMBERS).map(|_| None).collect(),
            clients: addresses.by_ref().take(MEMBERS).collect(),
            peers: addresses.map(url).collect(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            directory: tempfile::tempdir().expect("a temporary directory"),
            http: Http::default(),
        };
        for member in 1..=MEMBERS {
            etcd.start_member(member);
        }
        etcd.leader().await;
        Some(etcd)
    }

    /// The client addresses.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.clients
    }

    /// The Raft term of a member; `None` while it does not respond.
    pub async fn term(&self, member: usize) -> Option<u64> {
        self.status(member).await?["raftTerm"]
            .as_str()?
            .parse()
            .ok()
    }

    /// Kills all members and waits until they have exited.
    pub async fn stop(mut self) {
        for process in self.members.drain(..).flatten() {
            process.kill().await;
        }
    }

    /// Waits for a leader and returns its number.
    pub async fn leader(&self) -> usize {
        wait_for("etcd has a leader", DEADLINE, async || {
            for member in 1..=MEMBERS {
                if self
                    .status(member)
                    .await
                    .is_some_and(|status| leads(&status))
                {
                    return Some(member);
                }
            }
            None
        })
        .await
    }

    /// Waits until all members have caught up with one leader, and returns its number.
    pub async fn wait_until_caught_up(&self) -> usize {
        wait_for("all members of etcd have caught up", DEADLINE, async || {
            let mut statuses = Vec::new();
            for member in 1..=MEMBERS {
                statuses.push(self.status(member).await?);
            }
            let leader = statuses.iter().position(leads)?;
            let applied = |status: &Value| status["raftAppliedIndex"].as_str()?.parse::<u64>().ok();
            let last = applied(&statuses[leader])?;
            let follows = |status: &Value| {
                let is_near = applied(status).is_some_and(|applied| applied + LAG_MAX >= last);
                is_near && status["leader"] == statuses[leader]["leader"]
            };
            statuses.iter().all(follows).then_some(leader + 1)
        })
        .await
    }

    /// The process of a running member.
    #[must_use]
    pub fn process(&self, member: usize) -> &Process {
        self.members[member - 1].as_ref().expect("a running member")
    }

    /// Kills a running member with SIGKILL.
    pub async fn kill(&mut self, member: usize) {
        let process = self.members[member - 1].take();
        process.expect("a running member").kill().await;
    }

    /// Starts a member without waiting for it.
    pub fn start_member(&mut self, member: usize) {
        let process = Process::start(&name(member), self.command(member), self.directory.path());
        self.members[member - 1] = Some(process);
    }

    fn command(&self, member: usize) -> Command {
        let (client, peer) = (&url(self.clients[member - 1]), &self.peers[member - 1]);
        let all = (1..).zip(&self.peers);
        let all = all.map(|(other, peer)| format!("{}={peer}", name(other)));
        let directory: &Path = self.directory.path();
        let mut command = Command::new("etcd");
        command.args(["--name", &name(member)]);
        command.arg("--data-dir").arg(directory.join(name(member)));
        command.args(["--listen-client-urls", client]);
        command.args(["--advertise-client-urls", client]);
        command.args(["--listen-peer-urls", peer]);
        command.args(["--initial-advertise-peer-urls", peer]);
        command.args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")]);
        command.args(&self.flags);
        command
    }

    /// A member's status, or `None` if it does not respond.
    async fn status(&self, member: usize) -> Option<Value> {
        let url = format!("{}/v3/maintenance/status", url(self.clients[member - 1]));
        let request = self.http.request(Method::POST, &url).json(&json!({}));
        Some(request.try_send().await?.json)
    }
}

fn url(address: SocketAddr) -> String {
    format!("http://{address}")
}

fn name(member: usize) -> String {
    format!("etcd-{member}")
}

fn leads(status: &Value) -> bool {
    !status["leader"].is_null() && status["leader"] == status["header"]["member_id"]
}
