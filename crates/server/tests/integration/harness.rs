//! Starts real nodes in temporary directories, each on its own port, and sends them HTTP requests.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic in the harness fails the test"
)]

use std::fs::File;
use std::future::Future;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes};
use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_replica::Leadership;
use fermata_replica::environment::WallClock;
use fermata_server::Options;
use fermata_server::member::{self, Environment, NodeId, Replica, Start, Timers, Zone};
use http::{HeaderMap, Method, Request};
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

pub(crate) type HttpClient = Client<HttpConnector, Body>;

/// The longest that a test waits for a response or condition.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between two checks of a condition.
const RETRY_DELAY: Duration = Duration::from_millis(10);
/// The content type header for a JSON body.
pub(crate) const JSON: (&str, &str) = ("content-type", "application/json");

/// A client with its own connection pool.
pub(crate) fn client() -> HttpClient {
    Client::builder(TokioExecutor::new()).build_http()
}

/// Sends a request and reads the whole response.
pub(crate) async fn request(
    client: &HttpClient,
    method: Method,
    url: &str,
    headers: &[(&str, &str)],
    body: impl Into<Body>,
) -> Response {
    let mut request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        request = request.header(*name, value.as_bytes());
    }
    let request = request.body(body.into()).unwrap();
    let exchange = async {
        let (parts, body) = client.request(request).await.unwrap().into_parts();
        Response {
            status: parts.status.as_u16(),
            headers: parts.headers,
            bytes: body.collect().await.unwrap().to_bytes(),
        }
    };
    let response = timeout(TIMEOUT, exchange).await;
    response.unwrap_or_else(|_| panic!("no response from {url}"))
}

/// A replica and its HTTP server.
pub(crate) struct Node {
    pub(crate) replica: Replica,
    pub(crate) url: String,
    client: HttpClient,
    stop: Option<oneshot::Sender<()>>,
    served: JoinHandle<()>,
    clock: Arc<ShiftedClock>,
    _directory: TempDir,
}

/// Otherwise the nodes of finished tests would keep running in this process.
impl Drop for Node {
    fn drop(&mut self) {
        let replica = self.replica.clone();
        std::thread::spawn(move || {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            let runtime = runtime.enable_all().build().unwrap();
            // The test may have stopped the node already.
            let _ = runtime.block_on(replica.shutdown());
        });
    }
}

/// A response with its body.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) bytes: Bytes,
}

impl Response {
    /// The body as JSON, or null if it is empty.
    pub(crate) fn json(&self) -> Value {
        if self.bytes.is_empty() {
            return Value::Null;
        }
        serde_json::from_slice(&self.bytes)
            .unwrap_or_else(|error| panic!("{error} in {:?}", String::from_utf8_lossy(&self.bytes)))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The status, and the error code unless it is a success.
    pub(crate) fn outcome(&self) -> (u16, String) {
        let code = match self.status {
            200..300 => String::new(),
            _ => self.json()["code"].as_str().unwrap_or("?").to_owned(),
        };
        (self.status, code)
    }
}

/// A single-node cluster that has elected itself.
pub(crate) async fn single_node() -> Node {
    single_node_with(Options::default()).await
}

pub(crate) async fn single_node_with(config: Options) -> Node {
    let node = Node::start(1, Start::Bootstrap, config).await;
    node.until_ready().await;
    node
}

/// Allows one three-node cluster at a time, because more would starve each other's heartbeats on a
/// small machine. A file lock works whether the tests are threads or processes.
async fn lock_machine() -> File {
    let file = File::open(std::env::current_exe().unwrap()).unwrap();
    let locking = tokio::task::spawn_blocking(move || file.lock().map(|()| file));
    locking.await.unwrap().unwrap()
}

/// Long enough that a busy machine causes no elections.
fn timers() -> Timers {
    let [heartbeat, election, connect] = [150, 800, 2_000].map(Duration::from_millis);
    Timers::new(heartbeat, election, connect).unwrap()
}

/// Three nodes of one cluster.
pub(crate) struct Cluster {
    nodes: [Node; 3],
    _lock: File,
}

impl Deref for Cluster {
    type Target = [Node; 3];

    fn deref(&self) -> &[Node; 3] {
        &self.nodes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut [Node; 3] {
        &mut self.nodes
    }
}

/// A three-node cluster. The first node leads, unless there is an election.
pub(crate) async fn three_nodes() -> Cluster {
    let lock = lock_machine().await;
    let first = single_node().await;
    let peers = vec![first.replica.peer_address().to_string()];
    let join = || Start::Join {
        peers: peers.clone(),
    };
    let second = Node::start(2, join(), Options::default()).await;
    let third = Node::start(3, join(), Options::default()).await;
    let nodes = [first, second, third];
    until("three voters", || async {
        let status = nodes[0].replica.status();
        let voters = status.members.iter().filter(|member| member.voter).count();
        (voters == 3).then_some(())
    })
    .await;
    for node in &nodes {
        node.until_ready().await;
    }
    Cluster { nodes, _lock: lock }
}

/// Repeats `check` until it returns a value, or panics after [`TIMEOUT`].
pub(crate) async fn until<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut check: impl FnMut() -> F,
) -> T {
    let end = Instant::now() + TIMEOUT;
    loop {
        if let Some(found) = check().await {
            return found;
        }
        assert!(Instant::now() < end, "timed out waiting for {what}");
        sleep(RETRY_DELAY).await;
    }
}

#[derive(Debug)]
struct ShiftedClock {
    machine: Arc<dyn WallClock>,
    ahead_us: AtomicI64,
}

impl WallClock for ShiftedClock {
    fn now_us(&self) -> i64 {
        self.machine.now_us() + self.ahead_us.load(Ordering::Relaxed)
    }
}

fn member_config(node: NodeId, start: Start, directory: &TempDir) -> member::Config {
    let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    member::Config {
        node,
        data: directory.path().to_owned(),
        peer_listen: any,
        peer_advertise: any.to_string(),
        client_url: "http://localhost".to_owned(),
        time_zone: Zone::named("UTC").unwrap(),
        timers: timers(),
        start,
        bootstrap_expect: None,
        upgrade: member::UpgradePolicy::Automatic,
        format_max: member::FORMAT_LATEST,
    }
}

impl Node {
    pub(crate) async fn start(node: NodeId, start: Start, options: Options) -> Self {
        let directory = TempDir::new().unwrap();
        let member = member_config(node, start, &directory);
        Self::open(Handle::current(), member, directory, options).await
    }

    /// A single node that supports only the previous release's format.
    pub(crate) async fn of_previous_release() -> Self {
        let directory = TempDir::new().unwrap();
        let mut member = member_config(1, Start::Bootstrap, &directory);
        member.format_max = FORMAT_SERVED_MIN;
        let node = Self::open(Handle::current(), member, directory, Options::default()).await;
        node.until_ready().await;
        node
    }

    /// A single node that was upgraded from the previous release, and runs with `--hold-format`.
    pub(crate) async fn held() -> Self {
        Self::held_with(Options::default()).await
    }

    pub(crate) async fn held_with(options: Options) -> Self {
        let directory = TempDir::new().unwrap();
        let mut member = member_config(1, Start::Bootstrap, &directory);
        let mut previous = member.clone();
        previous.format_max = FORMAT_SERVED_MIN;
        let founder = Replica::open(previous, Environment::machine())
            .await
            .unwrap();
        let is_leader = |it: &Leadership| matches!(it, Leadership::Leader { .. });
        drop(founder.leadership().wait_for(is_leader).await.unwrap());
        founder.shutdown().await.unwrap();
        drop(founder);
        member.upgrade = member::UpgradePolicy::Hold;
        let node = Self::open(Handle::current(), member, directory, options).await;
        node.until_ready().await;
        node
    }

    /// A single-node cluster whose replica runs on the given runtime.
    pub(crate) async fn start_on(replica_runtime: Handle) -> Self {
        let directory = TempDir::new().unwrap();
        let member = member_config(1, Start::Bootstrap, &directory);
        Self::open(replica_runtime, member, directory, Options::default()).await
    }

    /// Like [`Self::start`], once the node knows a leader.
    pub(crate) async fn configured(node: NodeId, start: Start, options: Options) -> Self {
        let node = Self::start(node, start, options).await;
        node.until_ready().await;
        node
    }

    async fn open(
        replica_runtime: Handle,
        mut member: member::Config,
        directory: TempDir,
        options: Options,
    ) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        member.client_url.clone_from(&url);
        let mut environment = Environment::machine();
        let clock = Arc::new(ShiftedClock {
            machine: environment.wall,
            ahead_us: AtomicI64::new(0),
        });
        environment.wall = clock.clone();
        let opening = Replica::open(member, environment);
        let replica = replica_runtime.spawn(opening).await.unwrap().unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let shutdown = async move {
            let _ = stopped.await;
        };
        let serving = fermata_server::serve(listener, replica.clone(), options, shutdown);
        Self {
            replica,
            url,
            client: client(),
            clock,
            stop: Some(stop),
            served: tokio::spawn(async move { serving.await.unwrap() }),
            _directory: directory,
        }
    }

    /// Moves the wall clock forward. The cluster follows after `POST /v1/cluster/time`.
    pub(crate) fn advance_clock(&self, seconds: i64) {
        (self.clock.ahead_us).fetch_add(seconds * 1_000_000, Ordering::Relaxed);
    }

    /// Waits until this node knows the leader.
    pub(crate) async fn until_ready(&self) {
        until("a leader", || async {
            let response = self.get("/readyz").await;
            (response.status == 200).then_some(())
        })
        .await;
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Response {
        let url = format!("{}{target}", self.url);
        request(&self.client, method, &url, headers, body).await
    }

    pub(crate) async fn get(&self, target: &str) -> Response {
        self.send(Method::GET, target, &[], Body::empty()).await
    }

    pub(crate) async fn delete(&self, target: &str) -> Response {
        self.send(Method::DELETE, target, &[], Body::empty()).await
    }

    pub(crate) async fn put(&self, target: &str, body: Value) -> Response {
        self.json(Method::PUT, target, &[], body).await
    }

    pub(crate) async fn post(&self, target: &str, body: Value) -> Response {
        self.json(Method::POST, target, &[], body).await
    }

    pub(crate) async fn json(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
        body: Value,
    ) -> Response {
        let mut all = vec![JSON];
        all.extend_from_slice(headers);
        self.send(method, target, &all, body.to_string()).await
    }

    /// Sends `METHOD /path`, and returns the body of a response that has this status.
    pub(crate) async fn call(&self, status: u16, request: &str, body: Value) -> Value {
        let (method, target) = request.split_once(' ').expect("METHOD /path");
        let method = method.parse().expect("a method");
        let response = self.json(method, target, &[], body).await;
        assert_eq!(response.status, status, "{request}: {}", response.json());
        response.json()
    }

    /// Polls as the worker of `s1`. By default it is incarnation 1 and does not wait.
    pub(crate) async fn poll(&self, mut body: Value) -> Value {
        for (field, value) in [("incarnation", 1), ("wait_ms", 0)] {
            if body.get(field).is_none() {
                body[field] = value.into();
            }
        }
        let response = self.post("/v1/servers/s1/poll", body).await;
        assert_eq!(response.status, 200, "{:?}", response.json());
        response.json()
    }

    /// Repeats an idempotent request (S40) until its outcome is known. A busy machine can cause an
    /// election at any time.
    pub(crate) async fn post_until_known(&self, target: &str, body: Value) -> Response {
        self.until_known(Method::POST, target, body).await
    }

    /// As [`Node::post_until_known`], for any method.
    pub(crate) async fn until_known(&self, method: Method, target: &str, body: Value) -> Response {
        until(target, || async {
            let response = self.json(method.clone(), target, &[], body.clone()).await;
            let code = response.outcome().1;
            let is_known = code != "unknown_outcome" && code != "no_leader";
            is_known.then_some(response)
        })
        .await
    }

    /// Reads `path` until its body meets the condition.
    pub(crate) async fn until(&self, path: &str, is_met: impl Fn(&Value) -> bool) -> Value {
        until(path, || async {
            let response = self.get(path).await;
            let json = response.json();
            (response.status == 200 && is_met(&json)).then_some(json)
        })
        .await
    }

    /// Waits until the node has `count` pending long polls.
    pub(crate) async fn until_long_polls(&self, count: usize) {
        let line = format!("\nfermata_http_long_polls {count}\n");
        until(&line, || async {
            let metrics = self.get("/metrics").await;
            let text = String::from_utf8_lossy(&metrics.bytes);
            text.contains(&line).then_some(())
        })
        .await;
    }

    /// Stops the HTTP server and leaves the replica running.
    pub(crate) async fn stop_serving(&mut self) {
        if let Some(stop) = self.stop.take() {
            let _ = stop.send(());
        }
        timeout(TIMEOUT, &mut self.served).await.unwrap().unwrap();
    }
}
