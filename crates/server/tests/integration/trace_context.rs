//! A submission's `traceparent` reaches the worker (S61).

use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

const FIRST: &str = "00-00112233445566778899aabbccddeeff-0123456789abcdef-01";
const SECOND: &str = "00-ffeeddccbbaa99887766554433221100-0123456789abcdef-00";

async fn add_worker(node: &Node) {
    node.until_known(Method::PUT, "/v1/servers/s1", json!({}))
        .await;
    poll(node, &[]).await;
}

async fn poll(node: &Node, started: &[Value]) -> Value {
    let body = json!({"incarnation": 1, "wait_ms": 0, "started": started, "holds": started});
    node.post_until_known("/v1/servers/s1/poll", body)
        .await
        .json()
}

async fn submit(node: &Node, traceparents: &[&str], body: Value) -> u16 {
    let headers: Vec<_> = traceparents.iter().map(|it| ("traceparent", *it)).collect();
    harness::until("a known outcome", || async {
        let response = node
            .json(Method::POST, "/v1/jobs", &headers, body.clone())
            .await;
        (response.status < 500).then_some(response.status)
    })
    .await
}

/// Confirms `count` offers and returns their trace contexts.
async fn confirm(node: &Node, count: usize) -> Value {
    let response = poll(node, &[]).await;
    let offers = response["launches"].as_array().expect("offers");
    assert_eq!(offers.len(), count);
    let attempt = |offer: &Value| json!({"job": offer["job"], "attempt": offer["attempt"]});
    let started: Vec<_> = offers.iter().map(attempt).collect();
    poll(node, &started).await["traceparents"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_forward_the_context_of_submissions_and_batches() {
    let nodes = harness::three_nodes().await;
    add_worker(&nodes[0]).await;
    assert_eq!(submit(&nodes[1], &[FIRST], json!({"id": "a"})).await, 201);
    let batch = json!({"jobs": [{"id": "b"}, {"id": "c"}]});
    assert_eq!(submit(&nodes[2], &[SECOND], batch).await, 200);
    let expected = json!({"a": FIRST, "b": SECOND, "c": SECOND});
    assert_eq!(confirm(&nodes[1], 3).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_submission_keeps_the_first_context() {
    let node = harness::single_node().await;
    add_worker(&node).await;
    for (id, headers) in [
        ("a", &[FIRST][..]),
        ("a", &[SECOND]),
        ("a", &[]),
        ("b", &[]),
        ("b", &[FIRST]),
    ] {
        assert_eq!(submit(&node, headers, json!({"id": id})).await, 201);
    }
    assert_eq!(confirm(&node, 2).await, json!({"a": FIRST}));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_and_repeated_headers_are_ignored() {
    let node = harness::single_node().await;
    add_worker(&node).await;
    for headers in [&["nonsense"][..], &["é"], &[FIRST, SECOND]] {
        assert_eq!(submit(&node, headers, json!({})).await, 201);
    }
    assert_eq!(confirm(&node, 3).await, Value::Null);
}
