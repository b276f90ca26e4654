//! A node of one's own: it takes requests over real HTTP and answers what the test says.

#![allow(
    clippy::expect_used,
    dead_code,
    reason = "the harness is shared by test binaries, and its faults are the tests' faults"
)]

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

/// Most requests that wait for the test to look at them; more wait on their connections.
const ASKED_MAX: usize = 1_024;

/// Waits for a condition, not for a time.
pub(crate) async fn soon<T>(what: &str, happens: impl Future<Output = T>) -> T {
    tokio::time::timeout(DEADLINE, happens)
        .await
        .unwrap_or_else(|_| panic!("not within {DEADLINE:?}: {what}"))
}

/// Puts tokio's clock forward. So what takes long is tested with lengths beside which a stall of the
/// machine is nothing. Needs a runtime of one thread.
pub(crate) async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

/// A request that waits for the test's answer.
pub(crate) struct Asked {
    pub(crate) method: String,
    /// Path and query.
    pub(crate) target: String,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: Value,
    /// Counts the connections that the node has accepted.
    pub(crate) connection: u64,
    reply: oneshot::Sender<Reply>,
}

struct Reply {
    status: u16,
    header: Option<(&'static str, String)>,
    cluster: &'static str,
    body: Vec<u8>,
}

impl Asked {
    pub(crate) fn answer(self, status: u16, body: &Value) {
        self.send(status, None, body.to_string().into_bytes());
    }

    pub(crate) fn answer_with_leader(self, status: u16, leader: &str, body: &Value) {
        let leader = ("fermata-leader", leader.to_owned());
        self.send(status, Some(leader), body.to_string().into_bytes());
    }

    pub(crate) fn answer_with_members(self, status: u16, members: &str, body: &Value) {
        let members = ("fermata-members", members.to_owned());
        self.send(status, Some(members), body.to_string().into_bytes());
    }

    pub(crate) fn answer_text(self, status: u16, body: &str) {
        self.send(status, None, body.as_bytes().to_vec());
    }

    /// As a node of another cluster than all others here.
    pub(crate) fn answer_elsewhere(self, status: u16, body: &Value) {
        let _ = self.reply.send(Reply {
            status,
            header: None,
            cluster: "elsewhere",
            body: body.to_string().into_bytes(),
        });
    }

    /// Breaks the connection after the request was taken.
    pub(crate) fn hang_up(self) {}

    fn send(self, status: u16, header: Option<(&'static str, String)>, body: Vec<u8>) {
        // The client may have gone, which is what some tests want.
        let _ = self.reply.send(Reply {
            status,
            header,
            cluster: "here",
            body,
        });
    }
}

pub(crate) struct FakeNode {
    pub(crate) url: String,
    asked: mpsc::Receiver<Asked>,
    /// What came while the test waited for something else.
    kept: VecDeque<Asked>,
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

    /// Starts one at a URL, where none is.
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
        let (sender, asked) = mpsc::channel(ASKED_MAX);
        let server = tokio::spawn(serve(listener, is_watchable, sender));
        Self {
            url: format!("http://{address}"),
            asked,
            kept: VecDeque::new(),
            server,
        }
    }

    /// The next request.
    pub(crate) async fn asked(&mut self) -> Asked {
        self.asked_for("a request", |_| true).await
    }

    /// The next request of this kind; others are kept for later.
    pub(crate) async fn asked_for(&mut self, what: &str, is_it: impl Fn(&Asked) -> bool) -> Asked {
        if let Some(at) = self.kept.iter().position(&is_it) {
            return self.kept.remove(at).expect("found there");
        }
        let found = async {
            loop {
                let asked = self.asked.recv().await.expect("the node runs");
                if is_it(&asked) {
                    return asked;
                }
                self.kept.push_back(asked);
            }
        };
        soon(what, found).await
    }

    /// Whether no request is there.
    pub(crate) fn is_quiet(&mut self) -> bool {
        self.kept.is_empty() && self.asked.try_recv().is_err()
    }
}

/// A URL at which nobody listens.
pub(crate) async fn dead_url() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    drop(listener);
    format!("http://{address}")
}

async fn serve(listener: TcpListener, is_watchable: bool, sender: mpsc::Sender<Asked>) {
    let mut connections = tokio::task::JoinSet::new();
    for number in 0..u64::MAX {
        let (stream, _) = listener.accept().await.expect("accepts");
        let sender = sender.clone();
        connections.spawn(async move {
            let service =
                service_fn(move |request| exchange(request, number, is_watchable, sender.clone()));
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            // A client that goes away is no fault of the harness.
            let _ = connection.await;
        });
    }
}

async fn exchange(
    request: http::Request<Incoming>,
    connection: u64,
    is_watchable: bool,
    sender: mpsc::Sender<Asked>,
) -> Result<http::Response<Full<Bytes>>, Box<dyn std::error::Error + Send + Sync>> {
    let (parts, body) = request.into_parts();
    if !is_watchable && parts.uri.path() == fermata_api::routes::LEADER {
        return Ok(http::Response::builder()
            .status(404)
            .body(Full::default())?);
    }
    let body = body.collect().await?.to_bytes();
    let (reply, answered) = oneshot::channel();
    let asked = Asked {
        method: parts.method.to_string(),
        target: parts.uri.to_string(),
        headers: parts.headers,
        body: serde_json::from_slice(&body).unwrap_or(Value::Null),
        connection,
        reply,
    };
    sender.send(asked).await?;
    // Without a reply the error closes the connection.
    let reply = answered.await?;
    let mut response = http::Response::builder().status(reply.status);
    response = response.header("fermata-cluster", reply.cluster);
    if let Some((name, value)) = reply.header {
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
