//! Bad input gets a status, a code, the invalid field and what is allowed. The node keeps serving.

use crate::harness::{self, JSON};
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use fermata_server::Options;
use http::Method;
use hyper::body::Frame;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_name_the_invalid_field() {
    let node = harness::single_node().await;
    for (event, definition) in [
        ("off", json!({"enabled": false})),
        ("flow", json!({"type": "workflow", "nodes": [{"id": "n"}]})),
    ] {
        let response = node.put(&format!("/v1/events/{event}"), definition).await;
        assert_eq!(response.status, 200, "{:?}", response.json());
    }
    let parent = json!({"id": "parent", "event": "flow"});
    assert_eq!(node.post("/v1/jobs", parent).await.status, 201);
    let cases: Vec<Value> =
        serde_json::from_str(include_str!("data/bad_requests.json")).expect("the table");
    let before = node.replica.status().last_log;
    let mut wrong = Vec::new();
    for case in &cases {
        let text = |name: &str| case[name].as_str();
        let (method, target) = text("call")
            .expect("a call")
            .split_once(' ')
            .expect("a path");
        let method: Method = method.parse().expect("a method");
        let mut headers: Vec<(&str, &str)> = Vec::new();
        if let Some(given) = case["headers"].as_object() {
            headers.extend(
                given
                    .iter()
                    .map(|(name, value)| (name.as_str(), value.as_str().expect("text"))),
            );
        }
        let media_type = text("type").unwrap_or("application/json");
        if case.get("body").is_some() && !media_type.is_empty() {
            headers.push(("content-type", media_type));
        }
        let body = Body::from(text("body").unwrap_or("").to_owned());
        let response = node.send(method, target, &headers, body).await;
        let problem = response.json();
        let detail = problem["detail"].as_str().unwrap_or("");
        let is_right = u64::from(response.status) == case["status"]
            && response.header("content-type") == Some("application/problem+json")
            && problem["code"] == case["code"]
            && problem["status"] == case["status"]
            && text("field").is_none_or(|field| problem["field"] == field)
            && text("says").is_none_or(|says| detail.contains(says));
        if !is_right {
            wrong.push(format!("{case}\n    got: {} {problem}", response.status));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    let response = node.post("/v1/jobs", json!({"delay_s": 60})).await;
    assert_eq!(
        response.status,
        201,
        "the node still serves: {:?}",
        response.json()
    );
    let written = node.replica.status().last_log.unwrap_or(0) - before.unwrap_or(0);
    assert!(
        written < cases.len() as u64 / 2,
        "{written} entries for bad requests"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn body_size_and_depth_are_limited() {
    let node = harness::single_node().await;
    let long = format!("{{\"params\": \"{}\"}}", "x".repeat(8 * 1024 * 1024));
    let response = node
        .send(Method::POST, "/v1/jobs", &[JSON], long.clone())
        .await;
    assert_eq!(response.outcome(), (413, "body_too_large".to_owned()));
    // Also without `Content-Length`.
    let chunks = long
        .as_bytes()
        .chunks(64 * 1024)
        .map(Bytes::copy_from_slice);
    let body = Body::new(Chunks(chunks.collect::<Vec<_>>().into_iter()));
    let response = node.send(Method::POST, "/v1/jobs", &[JSON], body).await;
    assert_eq!(response.outcome(), (413, "body_too_large".to_owned()));

    let nested = |depth: usize| {
        format!(
            "{{\"delay_s\": 60, \"params\": {}{}}}",
            "[".repeat(depth),
            "]".repeat(depth)
        )
    };
    for (depth, status) in [(64, 201), (65, 400), (100_000, 400)] {
        let response = node
            .send(Method::POST, "/v1/jobs", &[JSON], nested(depth))
            .await;
        assert_eq!(
            response.status,
            status,
            "{depth} deep: {:?}",
            response.json()
        );
    }
    let jobs: Vec<Value> = (0..=1_000).map(|_| json!({"delay_s": 60})).collect();
    let response = node.post("/v1/jobs", json!({"jobs": jobs})).await;
    assert_eq!(response.outcome(), (400, "invalid_request".to_owned()));
    assert_eq!(response.json()["field"], "jobs");
}

/// A chunked body without a length.
struct Chunks(std::vec::IntoIter<Bytes>);

impl hyper::body::Body for Chunks {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Poll::Ready(self.0.next().map(|chunk| Ok(Frame::data(chunk))))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overloaded_node_rejects_before_parsing() {
    let node = harness::single_node_with(Options {
        calls_max: 0,
        ..Options::default()
    })
    .await;
    let response = node
        .send(
            Method::POST,
            "/v1/jobs",
            &[("content-type", "text/plain")],
            "no JSON",
        )
        .await;
    assert_eq!(response.outcome(), (503, "overloaded".to_owned()));
    assert_eq!(response.header("retry-after"), Some("1"));
    assert_eq!(
        node.get("/livez").await.status,
        200,
        "an overloaded node is alive"
    );

    let node = harness::single_node_with(Options {
        body_bytes_max: 10,
        ..Options::default()
    })
    .await;
    let response = node.post("/v1/jobs", json!({"delay_s": 60})).await;
    assert_eq!(response.outcome(), (503, "overloaded".to_owned()));
    let response = node.post("/v1/jobs", json!({})).await;
    assert_ne!(
        response.outcome().1,
        "overloaded",
        "the body capacity was released"
    );
}
