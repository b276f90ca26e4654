//! In-process clusters on loopback, with a data directory per node.

use fermata_calendar::Zone;
use fermata_pool::command::{Command, Holder, JobRequest, WorkerDefinition};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::outcome::Outcome;
use fermata_replica::environment::{Environment, Transport};
use fermata_replica::store::{Directory, Disk};
use fermata_replica::{
    Config, FORMAT_LATEST, Leadership, NodeId, ProposeError, Replica, ReplicaError, Start, Timers,
    UpgradePolicy,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The limit of every wait.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);

/// The running nodes, and the data directories of all nodes.
pub(crate) struct Cluster {
    pub(crate) running: BTreeMap<NodeId, Replica>,
    directories: BTreeMap<NodeId, TempDir>,
    addresses: BTreeMap<NodeId, String>,
    /// Replaces the real network and clock.
    environments: BTreeMap<NodeId, Environment>,
    /// Replaces `FORMAT_LATEST` as the newest supported format.
    formats: BTreeMap<NodeId, u32>,
    /// Applies from a member's next start.
    pub(crate) policies: BTreeMap<NodeId, UpgradePolicy>,
    /// By default long enough that a busy machine causes no elections.
    pub(crate) timers: Timers,
    /// Replaces TCP on members without an environment.
    pub(crate) transports: BTreeMap<NodeId, Arc<dyn Transport>>,
}

impl Cluster {
    /// A cluster without members.
    pub(crate) fn empty() -> Cluster {
        let [heartbeat, election, connect] = [150, 800, 2_000].map(Duration::from_millis);
        Cluster {
            running: BTreeMap::new(),
            directories: BTreeMap::new(),
            addresses: BTreeMap::new(),
            environments: BTreeMap::new(),
            formats: BTreeMap::new(),
            policies: BTreeMap::new(),
            timers: Timers::new(heartbeat, election, connect).expect("valid timers"),
            transports: BTreeMap::new(),
        }
    }

    /// Voters 1 to `size`, with a leader.
    pub(crate) async fn with_nodes(size: u64) -> Cluster {
        let mut cluster = Cluster::empty();
        cluster.grow(size).await;
        cluster
    }

    /// Starts nodes 1 to `size`, and waits until all are voters and one leads.
    pub(crate) async fn grow(&mut self, size: u64) {
        self.start(1, Start::Bootstrap)
            .await
            .expect("the node starts");
        for node in 2..=size {
            self.join(node).await.expect("the node joins");
        }
        self.wait_for_voters().await;
    }

    /// Waits until every running member knows all of them as voters, and one leads.
    pub(crate) async fn wait_for_voters(&self) {
        eventually("all vote", || {
            self.running.values().all(|replica| {
                let status = replica.status();
                let members = &status.members;
                members.len() == self.running.len()
                    && members.iter().all(|member| member.voter)
                    && !status.changing
            })
        })
        .await;
        self.leader().await;
    }

    /// From its next start, the node supports formats up to `format_max`.
    pub(crate) fn set_format_max(&mut self, node: NodeId, format_max: u32) {
        self.formats.insert(node, format_max);
    }

    /// Applies from the node's next start. It then runs on the test's runtime and cannot be killed.
    pub(crate) fn set_environment(&mut self, node: NodeId, environment: Environment) {
        self.environments.insert(node, environment);
    }

    pub(crate) fn directory(&self, node: NodeId) -> &Path {
        self.directories[&node].path()
    }

    pub(crate) fn config(&mut self, node: NodeId, start: Start) -> Config {
        let directory = self
            .directories
            .entry(node)
            .or_insert_with(|| TempDir::new().expect("a directory"));
        // A restarted node keeps its address.
        let peer_listen = self
            .addresses
            .get(&node)
            .map_or("127.0.0.1:0", String::as_str);
        Config {
            node,
            data: directory.path().to_path_buf(),
            peer_listen: peer_listen.parse().expect("an address"),
            peer_advertise: peer_listen.to_owned(),
            client_url: format!("http://node-{node}.test"),
            time_zone: Zone::built_in("UTC").expect("a zone"),
            timers: self.timers,
            start,
            bootstrap_expect: None,
            upgrade: self.policies.get(&node).copied().unwrap_or_default(),
            format_max: self.formats.get(&node).copied().unwrap_or(FORMAT_LATEST),
        }
    }

    pub(crate) async fn start(
        &mut self,
        node: NodeId,
        start: Start,
    ) -> Result<Replica, ReplicaError> {
        let config = self.config(node, start);
        let replica = match self.environments.get(&node) {
            Some(environment) => {
                let directory = Directory(config.data.clone());
                Replica::open_in(config, environment.clone(), directory).await?
            }
            None => {
                let mut environment = Environment::machine();
                if let Some(transport) = self.transports.get(&node) {
                    environment.transport = Arc::clone(transport);
                }
                Replica::open(config, environment).await?
            }
        };
        Ok(self.started(node, replica))
    }

    /// Joins with a custom disk.
    pub(crate) async fn join_with(&mut self, node: NodeId, disk: impl Disk) -> Replica {
        let peers = self.peers();
        let config = self.config(node, Start::Join { peers });
        let opening = Replica::open_in(config, Environment::machine(), disk).await;
        self.started(node, opening.expect("the node joins"))
    }

    fn started(&mut self, node: NodeId, replica: Replica) -> Replica {
        let address = replica.peer_address().to_string();
        self.addresses.insert(node, address);
        self.running.insert(node, replica.clone());
        replica
    }

    pub(crate) async fn join(&mut self, node: NodeId) -> Result<Replica, ReplicaError> {
        let peers = self.peers();
        self.start(node, Start::Join { peers }).await
    }

    pub(crate) fn peers(&self) -> Vec<String> {
        self.running
            .values()
            .map(|replica| replica.peer_address().to_string())
            .collect()
    }

    /// Waits for a leader that accepts proposals.
    pub(crate) async fn leader(&self) -> Replica {
        let mut found = None;
        eventually("a leader is elected", || {
            found = self
                .running
                .values()
                .find(|replica| is_leader(replica))
                .cloned();
            found.is_some()
        })
        .await;
        found.expect("a node")
    }

    /// Waits for a follower that knows the leader.
    pub(crate) async fn follower(&self) -> Replica {
        let mut found = None;
        eventually("a follower knows the leader", || {
            let follows = |replica: &&Replica| {
                matches!(*replica.leadership().borrow(), Leadership::Follower { .. })
            };
            found = self.running.values().find(follows).cloned();
            found.is_some()
        })
        .await;
        found.expect("a node")
    }

    /// Drops a node without a graceful shutdown, and waits until it has stopped.
    pub(crate) async fn kill(&mut self, node: NodeId) {
        let replica = self.running.remove(&node).expect("the node is running");
        drop(replica);
        let lock = self.directories[&node].path().join("LOCK");
        let lock = std::fs::File::open(lock).expect("the lock file");
        // The directory stays locked until the node's last task ends.
        eventually("the node has stopped", || lock.try_lock().is_ok()).await;
        // Closing is not enough while a child of another test has inherited the descriptor.
        lock.unlock().expect("unlock");
    }

    pub(crate) async fn shut_down(&mut self, node: NodeId) {
        let replica = self.running.remove(&node).expect("the node is running");
        replica.shutdown().await.expect("the node stops");
    }

    /// Restarts a node once its directory and port are free.
    pub(crate) async fn restart(&mut self, node: NodeId) -> Replica {
        let started = self.try_restart(node).await;
        started.unwrap_or_else(|error| panic!("node {node} failed to restart: {error}"))
    }

    /// Like [`Cluster::restart`], but returns a startup error.
    pub(crate) async fn try_restart(&mut self, node: NodeId) -> Result<Replica, ReplicaError> {
        let until = tokio::time::Instant::now() + DEADLINE;
        loop {
            match self.start(node, Start::Restart).await {
                Err(ReplicaError::InUse { .. } | ReplicaError::Listen { .. })
                    if tokio::time::Instant::now() < until =>
                {
                    tokio::task::yield_now().await;
                }
                started => return started,
            }
        }
    }

    /// Waits until every running node has applied `index`.
    pub(crate) async fn wait_until_all_applied(&self, index: u64) {
        for replica in self.running.values() {
            applied(replica, index).await;
        }
    }

    /// Waits until all running nodes have the same applied index and digest.
    pub(crate) async fn wait_for_same_state(&self) {
        let mut statuses = Vec::new();
        eventually("all members have the same state", || {
            statuses = self.running.values().map(Replica::status).collect();
            let same = |status: &fermata_replica::Status| (status.applied, status.digest);
            statuses
                .iter()
                .all(|status| same(status) == same(&statuses[0]))
        })
        .await;
    }
}

pub(crate) fn is_leader(replica: &Replica) -> bool {
    matches!(*replica.leadership().borrow(), Leadership::Leader { .. })
}

pub(crate) fn node_id(replica: &Replica) -> NodeId {
    replica.status().node
}

pub(crate) async fn applied(replica: &Replica, index: u64) {
    let mut applied = replica.applied();
    let reached = applied.wait_for(|&applied| applied >= index);
    tokio::time::timeout(DEADLINE, reached)
        .await
        .expect("the entry is applied in time")
        .expect("the replica is running");
}

/// Polls a condition, and panics at the deadline.
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    if tokio::time::timeout(DEADLINE, waiting).await.is_err() {
        panic!("timed out waiting until {what}");
    }
}

/// Submits a job that stays queued, because there is no worker.
pub(crate) fn submit(id: &str) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        limits: vec![
            Limit {
                enabled: true,
                kind: LimitKind::Queue(QueueLimit { amount: 1_000_000 }),
            },
            concurrency(),
        ],
        ..JobRequest::default()
    }))
}

/// The size of the params of a [`large_submission`].
pub(crate) const PARAMS_BYTES: usize = 16_000;

/// A submission with large params. A few thousand trigger a snapshot.
pub(crate) fn large_submission(id: &str) -> Command {
    let Command::Submit(request) = submit(id) else {
        panic!("expected a launch");
    };
    let params = format!("\"{}\"", "x".repeat(PARAMS_BYTES));
    Command::Submit(Box::new(JobRequest {
        params: Some(params.into_bytes().into()),
        ..*request
    }))
}

fn concurrency() -> Limit {
    Limit {
        enabled: true,
        kind: LimitKind::Job(JobLimit {
            amount: 1,
            cap_key: Some("k".into()),
            ..JobLimit::default()
        }),
    }
}

pub(crate) fn worker(id: &str) -> Command {
    Command::PutWorker {
        worker: WorkerDefinition {
            id: id.into(),
            enabled: true,
            ..WorkerDefinition::default()
        },
        if_revision: None,
    }
}

pub(crate) fn holder(worker: &str) -> Holder {
    Holder {
        worker: worker.into(),
        incarnation: "i1".into(),
    }
}

/// Proposes to the current leader, retrying as a client would.
pub(crate) async fn propose(cluster: &Cluster, command: &Command) -> Outcome {
    let until = tokio::time::Instant::now() + DEADLINE;
    loop {
        let leader = cluster.leader().await;
        match leader.propose(command.clone()).await {
            Ok(outcome) => return outcome,
            Err(ProposeError::NotLeader { .. } | ProposeError::Unknown)
                if tokio::time::Instant::now() < until => {}
            Err(error) => panic!("{command:?}: {error}"),
        }
    }
}
