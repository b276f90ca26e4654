//! A fake node: it accepts real HTTP requests and responds as the test directs.

use std::collections::VecDeque;
use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use fermata_client::{Client, ClientOptions};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

/// The deadline of every wait in the tests.
pub(crate) const DEADLINE: Duration = Duration::from_secs(20);

/// Maximum requests queued for the test; further ones wait on their connections.
const REQUESTS_MAX: usize = 1_024;

/// Awaits a future, and panics after [`DEADLINE`].
pub(crate) async fn within_deadline<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, future)
        .await
        .unwrap_or_else(|_| panic!("not within {DEADLINE:?}: {what}"))
}

/// Advances Tokio's clock, so that tests can use durations far longer than a stall of the machine.
/// Needs a single-threaded runtime.
pub(crate) async fn advance_clock(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// A request that waits for the test's response.
pub(crate) struct Request {
    pub(crate) method: String,
    /// Path and query.
    pub(crate) target: String,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: Value,
    /// The number of the connection, from 0.
    pub(crate) connection: u64,
    reply: oneshot::Sender<Reply>,
}

struct Reply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    cluster: &'static str,
    body: Vec<u8>,
}

impl Request {
    pub(crate) fn respond(self, status: u16, body: &Value) {
        self.send(status, Vec::new(), body.to_string().into_bytes());
    }

    pub(crate) fn respond_with_leader(self, status: u16, leader: &str, body: &Value) {
        let leader = ("fermata-leader", leader.to_owned());
        self.send(status, vec![leader], body.to_string().into_bytes());
    }

    pub(crate) fn respond_with_members(self, status: u16, members: &str, body: &Value) {
        let members = ("fermata-members", members.to_owned());
        self.send(status, vec![members], body.to_string().into_bytes());
    }

    pub(crate) fn respond_text(self, status: u16, body: &str) {
        self.send(status, Vec::new(), body.as_bytes().to_vec());
    }

    /// Responds as a node of another cluster.
    pub(crate) fn respond_as_other_cluster(self, status: u16, body: &Value) {
        let _ = self.reply.send(Reply {
            status,
            headers: Vec::new(),
            cluster: "elsewhere",
            body: body.to_string().into_bytes(),
        });
    }

    /// Closes the connection without a response.
    pub(crate) fn disconnect(self) {}

    fn send(self, status: u16, headers: Vec<(&'static str, String)>, body: Vec<u8>) {
        // Some tests drop the client first.
        let _ = self.reply.send(Reply {
            status,
            headers,
            cluster: "here",
            body,
        });
    }
}

pub(crate) struct FakeNode {
    pub(crate) url: String,
    requests: mpsc::Receiver<Request>,
    /// Requests that arrived while the test waited for another.
    deferred: VecDeque<Request>,
    server: JoinHandle<()>,
}

impl Drop for FakeNode {
    fn drop(&mut self) {
        self.server.abort();
    }
}

impl FakeNode {
    pub(crate) async fn start() -> Self {
        Self::start_at("http://127.0.0.1:0").await
    }

    /// Starts a node at an unused URL.
    pub(crate) async fn start_at(url: &str) -> Self {
        Self::listen(url, false).await
    }

    /// Also passes leader watches to the test. Other nodes respond with 404, like the first release.
    pub(crate) async fn start_watchable() -> Self {
        Self::listen("http://127.0.0.1:0", true).await
    }

    async fn listen(url: &str, is_watchable: bool) -> Self {
        let address = url.trim_start_matches("http://");
        let listener = TcpListener::bind(address).await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let server = tokio::spawn(serve(listener, is_watchable, sender));
        Self {
            url: format!("http://{address}"),
            requests,
            deferred: VecDeque::new(),
            server,
        }
    }

    /// Returns the next request.
    pub(crate) async fn next_request(&mut self) -> Request {
        self.next_matching("a request", |_| true).await
    }

    /// Returns the next matching request, and keeps the others for later.
    pub(crate) async fn next_matching(
        &mut self,
        what: &str,
        is_match: impl Fn(&Request) -> bool,
    ) -> Request {
        if let Some(at) = self.deferred.iter().position(&is_match) {
            return self.deferred.remove(at).expect("the index is valid");
        }
        let found = async {
            loop {
                let request = self.requests.recv().await.expect("the node runs");
                if is_match(&request) {
                    return request;
                }
                self.deferred.push_back(request);
            }
        };
        within_deadline(what, found).await
    }

    /// Whether no request is pending.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.deferred.is_empty() && self.requests.try_recv().is_err()
    }
}

/// Returns a URL that refuses connections.
pub(crate) async fn dead_url() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    drop(listener);
    format!("http://{address}")
}

async fn serve(listener: TcpListener, is_watchable: bool, sender: mpsc::Sender<Request>) {
    let mut connections = tokio::task::JoinSet::new();
    for number in 0..u64::MAX {
        let (stream, _) = listener.accept().await.expect("accepts");
        let sender = sender.clone();
        connections.spawn(async move {
            let service =
                service_fn(move |request| exchange(request, number, is_watchable, sender.clone()));
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            // Clients may disconnect at any time.
            let _ = connection.await;
        });
    }
}

async fn exchange(
    request: http::Request<Incoming>,
    connection: u64,
    is_watchable: bool,
    sender: mpsc::Sender<Request>,
) -> Result<http::Response<Full<Bytes>>, Box<dyn std::error::Error + Send + Sync>> {
    let (parts, body) = request.into_parts();
    if !is_watchable && parts.uri.path() == fermata_api::routes::LEADER {
        return Ok(http::Response::builder()
            .status(404)
            .body(Full::default())?);
    }
    let body = body.collect().await?.to_bytes();
    let (reply, replied) = oneshot::channel();
    let request = Request {
        method: parts.method.to_string(),
        target: parts.uri.to_string(),
        headers: parts.headers,
        body: serde_json::from_slice(&body).unwrap_or(Value::Null),
        connection,
        reply,
    };
    sender.send(request).await?;
    // Without a reply the error closes the connection.
    let reply = replied.await?;
    let mut response = http::Response::builder().status(reply.status);
    response = response.header("fermata-cluster", reply.cluster);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    Ok(response.body(Full::from(reply.body))?)
}

/// Starts a node, and a client whose timeouts outlast the test.
pub(crate) async fn connect() -> (FakeNode, Client) {
    let node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: DEADLINE,
        answer_timeout: DEADLINE,
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    (node, client)
}
