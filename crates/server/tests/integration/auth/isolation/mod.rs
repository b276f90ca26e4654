//! Keys with `read: "own"`, and the capacity that one owner leaves to others (S113).

mod capacity;
mod teams;
mod tenants;
mod views;
mod walk;
mod watches;

use axum::body::Body;
use http::Request;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

use super::*;
use crate::harness::{self, HttpClient, JSON, TIMEOUT};

/// One key's requests to one node.
struct Sender {
    url: String,
    key: String,
    client: HttpClient,
}

/// A response. That of a stream ends after the first `jobs` event.
#[derive(Debug)]
struct Reply {
    status: u16,
    headers: String,
    body: String,
}

impl Sender {
    fn new(node: &Node, key: &str) -> Self {
        Self {
            url: node.url.clone(),
            key: key.to_owned(),
            client: harness::client(),
        }
    }

    /// Sends `METHOD /path` once, and leaves the response's body unread.
    async fn open(&self, request: &str, body: &Value) -> http::Response<Incoming> {
        let (method, target) = request.split_once(' ').expect("METHOD /path");
        let body = match body {
            Value::Null => Body::empty(),
            body => body.to_string().into(),
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{target}", self.url))
            .header("authorization", format!("Bearer {}", self.key))
            .header(JSON.0, JSON.1)
            .body(body);
        let response = self.client.request(request.expect("a request"));
        response.await.expect("a response")
    }

    async fn send_once(&self, request: &str, body: &Value) -> Reply {
        let exchange = async {
            let (parts, mut frames) = self.open(request, body).await.into_parts();
            let mut body = String::new();
            while let Some(frame) = frames.frame().await {
                let data = frame.expect("a frame").into_data().expect("data");
                body.push_str(&String::from_utf8_lossy(&data));
                if body.contains("event: jobs\n") && body.ends_with("\n\n") {
                    break;
                }
            }
            Reply {
                status: parts.status.as_u16(),
                headers: format!("{:?}", parts.headers),
                body,
            }
        };
        let reply = timeout(TIMEOUT, exchange).await;
        reply.unwrap_or_else(|_| panic!("no response to {request}"))
    }

    /// Waits out elections.
    async fn send(&self, request: &str, body: &Value) -> Reply {
        until(request, || async {
            let reply = self.send_once(request, body).await;
            (reply.status != 503).then_some(reply)
        })
        .await
    }
}
