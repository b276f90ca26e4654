//! A cluster of real processes.

mod replacement;
mod security;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use fermata_api::cluster::ClusterView;
use fermata_client::{Client, ClientOptions};
use http::StatusCode;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use crate::http::Http;
use crate::process::{Exit, Process, binary};
use crate::slot::Slot;
use crate::wait::{DEADLINE, wait_for};

pub use security::{BOOTSTRAP_KEY, Security};

/// The time limit for a graceful shutdown. It is shorter than the timeout of an impossible
/// leadership transfer.
const STOP_DEADLINE: Duration = Duration::from_secs(9);

/// On a busy machine, a debug build misses the heartbeats of the `fast` profile and loses its leader.
/// These are variables because release 0.1.0 would reject the flags.
const DEBUG_TIMERS: [(&str, &str); 2] = [
    ("FERMATA_HEARTBEAT_MS", "150"),
    ("FERMATA_ELECTION_TIMEOUT_MS", "800"),
];

/// The layout of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The number of nodes.
    pub nodes: u64,
    /// The host of each node. If empty, all share a loopback address that is unique to the cluster.
    pub hosts: Vec<Host>,
    /// Extra flags for `fermata serve`.
    pub flags: Vec<String>,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            nodes: 3,
            hosts: Vec::new(),
            flags: Vec::new(),
        }
    }
}

/// The address, network namespace and environment of a process.
#[derive(Clone, Debug)]
pub struct Host {
    /// The listen address.
    pub address: IpAddr,
    /// The network namespace, or `None` for the test's own.
    pub namespace: Option<String>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
}

impl Host {
    /// A host with a unique loopback address.
    #[must_use]
    pub fn loopback() -> Self {
        Self {
            address: IpAddr::V4(unique_address()),
            namespace: None,
            environment: Vec::new(),
        }
    }

    /// A command that runs the binary on this host.
    #[must_use]
    pub fn command(&self) -> Command {
        self.command_for(&binary())
    }

    pub(crate) fn command_for(&self, binary: &Path) -> Command {
        let mut command = match &self.namespace {
            None => Command::new(binary),
            Some(namespace) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", namespace]).arg(binary);
                command
            }
        };
        let environment = self.environment.iter().cloned();
        command.envs(environment);
        command
    }
}

/// A node. It keeps its directory and ports across restarts.
#[derive(Debug)]
pub struct Node {
    /// The node id, starting at 1.
    pub id: u64,
    /// The data directory.
    pub data: PathBuf,
    /// The host that it runs on.
    pub host: Host,
    /// The client address. The kernel picks the port at the first start.
    pub client: SocketAddr,
    /// The peer address. The kernel picks the port at the first start.
    pub peer: SocketAddr,
    peer_advertise: Option<SocketAddr>,
    is_https: bool,
    process: Option<Process>,
    ready_file: PathBuf,
    binary: PathBuf,
    extra_flags: Vec<String>,
}

impl Node {
    /// The index and the digest that the node would restart with. It locks its directory, so this
    /// inspects a copy, which can be unreadable if the node wrote meanwhile.
    async fn state_on_disk(&self) -> Option<(u64, String)> {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let copy = scratch.path().join("data");
        let mut cp = Command::new("cp");
        let copied = cp.arg("-R").arg(&self.data).arg(&copy).status().await;
        copied.expect("cp runs").success().then_some(())?;
        let mut inspect = Command::new(binary());
        inspect.arg("inspect").arg(&copy).args(["--output", "json"]);
        let output = inspect.output().await.expect("the binary runs");
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        let report: Value = serde_json::from_slice(&output.stdout).ok()?;
        let state = &report["state"];
        let digest = state["digest"].as_str()?.to_owned();
        Some((state["applied"]["index"].as_u64()?, digest))
    }

    fn new(id: u64, directory: &Path, host: Host, binary: &Path) -> Self {
        let any_port = SocketAddr::new(host.address, 0);
        Self {
            id,
            data: directory.join(format!("node-{id}")),
            host,
            client: any_port,
            peer: any_port,
            peer_advertise: None,
            is_https: false,
            process: None,
            ready_file: directory.join(format!("node-{id}.ready")),
            binary: binary.to_owned(),
            extra_flags: Vec::new(),
        }
    }

    /// The base URL for clients.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.is_https { "https" } else { "http" };
        format!("{scheme}://{}", self.client)
    }

    /// The process. Panics if the node is not running.
    #[must_use]
    pub fn process(&self) -> &Process {
        let process = self.process.as_ref();
        process.unwrap_or_else(|| panic!("node {} is not running", self.id))
    }
}

/// A set of node processes.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    options: ClusterOptions,
    directory: Option<TempDir>,
    http: Http,
    security: Option<Box<Security>>,
    /// Last, so that it is released after the nodes are killed.
    slot: Option<Slot>,
}

impl Cluster {
    /// Starts three nodes and waits for a leader.
    pub async fn start() -> Self {
        Self::start_with(ClusterOptions::default()).await
    }

    /// Starts `nodes` nodes and waits for a leader.
    pub async fn with_nodes(nodes: u64) -> Self {
        Self::start_with(ClusterOptions {
            nodes,
            ..ClusterOptions::default()
        })
        .await
    }

    /// Bootstraps a cluster on the first node, joins the others, and waits until all are voters.
    pub async fn start_with(options: ClusterOptions) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        Self::start_in(directory, options).await
    }

    /// Like [`Cluster::start_with`], in a prepared directory. Node `N` keeps its data in `node-N`.
    pub async fn start_in(directory: TempDir, options: ClusterOptions) -> Self {
        Self::start_binary(&binary(), directory, options).await
    }

    /// Like [`Cluster::start_in`], but every node runs `binary`.
    pub async fn start_binary(binary: &Path, directory: TempDir, options: ClusterOptions) -> Self {
        let mut cluster = Self::new(binary, directory, options);
        cluster.bootstrap().await;
        cluster
    }

    /// A cluster to configure before [`Cluster::bootstrap`].
    pub(crate) fn stopped(options: ClusterOptions) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        Self::new(&binary(), directory, options)
    }

    fn new(binary: &Path, directory: TempDir, options: ClusterOptions) -> Self {
        let shared = Host::loopback();
        let hosts = options
            .hosts
            .iter()
            .cloned()
            .chain(std::iter::repeat(shared));
        let nodes = (1..=options.nodes).zip(hosts);
        let nodes = nodes.map(|(id, host)| Node::new(id, directory.path(), host, binary));
        Self {
            nodes: nodes.collect(),
            options,
            directory: Some(directory),
            http: Http::default(),
            security: None,
            slot: None,
        }
    }

    /// Starts the nodes in turn, and waits until each is a voter.
    pub(crate) async fn bootstrap(&mut self) {
        self.slot = Some(Slot::shared().await);
        for id in 1..=self.options.nodes {
            self.start_node(id).await;
            self.wait_for_voters(id).await;
        }
    }

    /// Sets the peer addresses that the node uses from its next start.
    pub(crate) fn set_peer_address(&mut self, id: u64, listen: SocketAddr, advertise: SocketAddr) {
        let node = self.node_mut(id);
        node.peer = listen;
        node.peer_advertise = Some(advertise);
    }

    /// The directory for node data, logs and the test's own files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        let directory = self.directory.as_ref();
        directory
            .expect("the directory exists until the cluster is dropped")
            .path()
    }

    /// Disables the directory's cleanup and returns its path.
    pub fn keep_directory(&mut self) -> PathBuf {
        let directory = self
            .directory
            .as_mut()
            .expect("the directory exists until the cluster is dropped");
        directory.disable_cleanup(true);
        directory.path().to_owned()
    }

    /// The node with this id.
    #[must_use]
    pub fn node(&self, id: u64) -> &Node {
        let node = self.nodes.iter().find(|node| node.id == id);
        node.unwrap_or_else(|| panic!("there is no node {id}"))
    }

    /// All nodes, by id.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The URLs of all nodes.
    #[must_use]
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(Node::url).collect()
    }

    /// A client that knows all nodes.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client_with(ClientOptions {
            deadline: DEADLINE,
            ..ClientOptions::default()
        })
    }

    /// Like [`Cluster::client`], with options.
    #[must_use]
    pub fn client_with(&self, options: ClientOptions) -> Client {
        let client = self.client_builder().options(options).build();
        client.expect("the URLs are well-formed")
    }

    /// Defines an event, or panics.
    pub async fn define_event(&self, id: &str, definition: Value) {
        let event = serde_json::from_value(definition).expect("a valid event");
        let defined = self.client().save_event(id, &event).await;
        defined.unwrap_or_else(|error| panic!("event {id}: {error}"));
    }

    /// The URL of `path` on a node.
    #[must_use]
    pub fn url(&self, id: u64, path: &str) -> String {
        format!("{}{path}", self.node(id).url())
    }

    /// The raw HTTP client.
    #[must_use]
    pub fn http(&self) -> &Http {
        &self.http
    }

    /// A node's view of the cluster, or `None` if it does not respond.
    pub async fn view(&self, id: u64) -> Option<ClusterView> {
        let request = self
            .http
            .request(http::Method::GET, &self.url(id, "/v1/cluster"));
        let response = tokio::time::timeout(Duration::from_secs(2), request.try_send()).await;
        let response = response.ok().flatten()?;
        if response.status != StatusCode::OK {
            return None;
        }
        serde_json::from_value(response.json).ok()
    }

    /// Waits until the node has `count` open long polls.
    pub async fn wait_for_long_polls(&self, id: u64, count: u64, deadline: Duration) {
        let metrics = self.url(id, "/metrics");
        let line = format!("\nfermata_http_long_polls {count}\n");
        wait_for(
            &format!("node {id} has {count} long polls"),
            deadline,
            async || {
                let request = self.http.request(http::Method::GET, &metrics);
                let response = request.try_send().await?;
                let is_present = String::from_utf8_lossy(&response.body).contains(&line);
                is_present.then_some(())
            },
        )
        .await;
    }

    /// Waits until all running nodes agree on a leader that has a quorum, and returns its id.
    pub async fn leader(&self) -> u64 {
        wait_for(
            "the running nodes agree on a leader",
            DEADLINE,
            async || {
                let mut agreed = None;
                for node in self.nodes.iter().filter(|node| node.process.is_some()) {
                    let leader = self.view(node.id).await?.leader?;
                    if agreed.is_some_and(|agreed| agreed != leader) {
                        return None;
                    }
                    agreed = Some(leader);
                }
                let leader = agreed?;
                self.view(leader).await?.has_quorum.then_some(leader)
            },
        )
        .await
    }

    /// The id of a running follower.
    pub async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        let mut running = self.nodes.iter().filter(|node| node.process.is_some());
        let follower = running.find(|node| node.id != leader);
        follower.expect("a second node").id
    }

    /// Waits until the node exits by itself.
    pub async fn wait_for_exit(&mut self, id: u64) -> Exit {
        self.take_process(id).wait_for_exit(DEADLINE).await
    }

    /// Sends SIGKILL and waits for the exit.
    pub async fn kill(&mut self, id: u64) {
        self.take_process(id).kill().await;
    }

    /// Sends SIGTERM and waits for the exit.
    pub async fn stop(&mut self, id: u64) -> Exit {
        self.take_process(id).stop(STOP_DEADLINE).await
    }

    /// Sets the binary and the extra `serve` flags that the node uses from its next start.
    pub fn set_binary(&mut self, id: u64, binary: &Path, flags: &[&str]) {
        let node = self.node_mut(id);
        node.binary = binary.to_owned();
        node.extra_flags = flags.iter().map(ToString::to_string).collect();
    }

    /// Starts the node on its previous ports, and waits until it responds.
    pub async fn start_node(&mut self, id: u64) {
        self.start_node_with(id, self.serve_command(id)).await;
    }

    pub(crate) async fn start_node_with(&mut self, id: u64, command: Command) {
        let directory = self.directory().to_owned();
        let http = self.http.clone();
        let node = self.node_mut(id);
        // A file from an earlier start would signal readiness too early.
        let _ = std::fs::remove_file(&node.ready_file);
        let process = Process::start(&format!("node-{id}"), command, &directory);
        let process = node.process.insert(process);
        let ready_file = node.ready_file.clone();
        let ready = wait_for(&format!("node {id} is ready"), DEADLINE, async || {
            assert!(
                !process.has_exited(),
                "node {id} exited; its log:\n{}",
                process.log_tail()
            );
            read_ready_file(&ready_file)
        })
        .await;
        node.client = ready.client;
        node.peer = ready.peer;
        node.is_https = ready.is_https;
        let livez = format!("{}/livez", node.url());
        wait_for(&format!("node {id} responds"), DEADLINE, async || {
            http.request(http::Method::GET, &livez).try_send().await
        })
        .await;
    }

    /// Starts a node with a new id, waits until it is a voter, and returns the id.
    pub async fn add_node(&mut self) -> u64 {
        let last = self.nodes.last().expect("at least one node");
        let (id, host) = (last.id + 1, last.host.clone());
        let node = Node::new(id, self.directory(), host, &last.binary);
        self.nodes.push(node);
        self.start_node(id).await;
        wait_for(&format!("node {id} is a voter"), DEADLINE, async || {
            let view = self.view(id).await?;
            let leader = self.view(view.leader?).await?;
            let is_member = leader.nodes.iter().any(|node| node.id == id && node.voter);
            is_member.then_some(())
        })
        .await;
        id
    }

    /// Removes a node from the membership. Its process and directory remain.
    pub async fn remove_node(&self, id: u64) {
        let client = self.client();
        wait_for(&format!("node {id} is removed"), DEADLINE, async || {
            // Only the member list shows success, because a leader transfers leadership before it
            // is removed.
            let _ = client.remove_member(id).await;
            let view = client.cluster().await.ok()?;
            let is_member = view.nodes.iter().any(|node| node.id == id);
            (!is_member).then_some(())
        })
        .await;
    }

    /// Waits until all nodes have applied the same log entries.
    pub async fn wait_until_all_applied(&self) {
        wait_for(
            "every node has applied the whole log",
            DEADLINE,
            async || {
                let nodes = self.view(self.leader().await).await?.nodes;
                let last = nodes.iter().filter_map(|node| node.last_index).max()?;
                let is_done = nodes.iter().all(|node| node.applied == Some(last));
                is_done.then_some(())
            },
        )
        .await;
    }

    /// Asserts that the disks of an idle cluster hold the same state (S37).
    pub async fn assert_same_state(&self) {
        // Each node writes its commit index in its own time, with the next entry or disk probe.
        let states = wait_for("every disk has the last commit", DEADLINE, async || {
            let mut states = Vec::new();
            for node in &self.nodes {
                states.push(node.state_on_disk().await?);
            }
            let status = self.view(self.leader().await).await?;
            let last = status
                .nodes
                .iter()
                .filter_map(|node| node.last_index)
                .max()?;
            let are_current = states.iter().all(|(index, _)| *index == last);
            are_current.then_some(states)
        })
        .await;
        assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
    }

    /// The command that starts the node. Node 1 bootstraps, and the others join.
    #[must_use]
    pub fn serve_command(&self, id: u64) -> Command {
        if id != 1 {
            return self.join_command(id);
        }
        let mut command = self.command_of(id);
        command.arg("--bootstrap");
        command
    }

    /// The command that makes the node join through another one, preferably a running one.
    #[must_use]
    pub fn join_command(&self, id: u64) -> Command {
        let others = || self.nodes.iter().filter(|other| other.id != id);
        let peer = others().find(|other| other.process.is_some());
        let peer = peer.or_else(|| others().next()).expect("another node");
        let mut command = self.command_of(id);
        let address = peer.peer_advertise.unwrap_or(peer.peer);
        command.args(["--join", &address.to_string()]);
        command
    }

    /// The `serve` command without `--bootstrap` or `--join`.
    pub(crate) fn command_of(&self, id: u64) -> Command {
        let node = self.node(id);
        let mut command = node.host.command_for(&node.binary);
        command.arg("serve");
        command.args(["--id", &id.to_string()]);
        command.arg("--data").arg(&node.data);
        command.args(["--listen", &node.client.to_string()]);
        command.args(["--peer-listen", &node.peer.to_string()]);
        if let Some(address) = node.peer_advertise {
            command.args(["--peer-advertise", &address.to_string()]);
        }
        command.arg("--ready-file").arg(&node.ready_file);
        if let Some(security) = &self.security {
            command.args(security.serve_flags(id, node.host.address));
        }
        command.args(&self.options.flags).args(&node.extra_flags);
        let has_profile = command.as_std().get_args().any(|flag| flag == "--profile")
            || std::env::var_os("FERMATA_PROFILE").is_some();
        if cfg!(debug_assertions) && !has_profile {
            command.envs(DEBUG_TIMERS);
        }
        command
    }

    async fn wait_for_voters(&self, count: u64) {
        let what = format!("{count} nodes are voters");
        wait_for(&what, DEADLINE, async || {
            let view = self.view(count).await?;
            let leader = self.view(view.leader?).await?;
            let voters = leader.nodes.iter().filter(|node| node.voter).count();
            (u64::try_from(voters) == Ok(count) && leader.has_quorum).then_some(())
        })
        .await;
    }

    fn take_process(&mut self, id: u64) -> Process {
        let process = self.node_mut(id).process.take();
        process.unwrap_or_else(|| panic!("node {id} is not running"))
    }

    fn node_mut(&mut self, id: u64) -> &mut Node {
        let node = self.nodes.iter_mut().find(|node| node.id == id);
        node.unwrap_or_else(|| panic!("there is no node {id}"))
    }
}

impl Drop for Cluster {
    /// Keeps the directory of a failed test.
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(directory) = self.directory.take()
        {
            println!("kept: {}", directory.keep().display());
        }
    }
}

/// The contents of a ready file.
struct Ready {
    is_https: bool,
    client: SocketAddr,
    peer: SocketAddr,
}

/// Returns `None` until the node has written the file.
fn read_ready_file(path: &Path) -> Option<Ready> {
    let text = std::fs::read_to_string(path).ok()?;
    let value: Value = serde_json::from_str(&text).ok()?;
    Some(Ready {
        is_https: value["client_url"].as_str()?.starts_with("https://"),
        client: value["client_address"].as_str()?.parse().ok()?,
        peer: value["peer_address"].as_str()?.parse().ok()?,
    })
}

/// A loopback address that is unique among running clusters, made from the process id and a
/// counter.
fn unique_address() -> Ipv4Addr {
    static CLUSTERS: AtomicU8 = AtomicU8::new(1);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let cluster = CLUSTERS.fetch_add(1, Ordering::Relaxed).max(1);
    Ipv4Addr::new(127, cluster, high, low.clamp(1, 254))
}
