//! A watch says why a job's wait cannot succeed.

use serde_json::{Value, json};

use super::{assert_says, define, hourly, monthly, node, ok, permit};
use crate::harness::Node;

async fn next_news(node: &Node, mut request: Value) -> Value {
    request["wait_ms"] = json!(25_000);
    ok(node.post("/v1/watches/w", request).await)
}

#[tokio::test]
async fn summary_names_the_holders_of_the_slots_and_the_position() {
    let node = node().await;
    define(&node, "q", json!({"max": 1})).await;
    let full = "no slot is free (1 of 1 in use, held by a)";
    for (id, summary) in [
        ("a", Value::Null),
        ("b", json!(full)),
        ("c", json!(format!("{full}; jobs ahead of it: 1"))),
    ] {
        ok(permit(&node, id, json!({})).await);
        let why = ok(node.get(&format!("/v1/jobs/{id}/why")).await);
        assert_eq!(why["summary"], summary);
    }
    ok(node
        .post("/v1/quotas/q/backoff", json!({"for_s": 600}))
        .await);
    let why = ok(node.get("/v1/jobs/b/why").await);
    let cause = why["cause"]["message"].as_str().expect("a cause");
    assert_eq!(why["summary"], format!("{full}; {cause}"));
}

#[tokio::test]
async fn rate_that_outlasts_the_timeout_is_reported_once() {
    let node = node().await;
    define(&node, "q", json!({"rates": [hourly("requests", 1)]})).await;
    ok(node.post("/v1/quotas/q/take", json!({})).await);
    ok(permit(&node, "hopeless", json!({"queue_timeout_s": 600})).await);
    ok(permit(&node, "plain", json!({"queue_timeout_s": 600})).await);
    ok(permit(&node, "patient", json!({})).await);
    let request = json!({"new": true, "explain": ["hopeless", "patient"], "start": ["plain"]});
    let news = next_news(&node, request).await;
    let [wait] = news["waits"].as_array().expect("waits").as_slice() else {
        panic!("{news}");
    };
    assert_eq!(wait["id"], "hopeless");
    assert_eq!(wait["times_out"], true);
    assert_says(&wait["message"], "which is after the timeout");
    assert!(wait["retry_after_ms"].as_u64() > Some(600_000), "{wait}");

    // It stays in the watch.
    ok(node.post("/v1/jobs/hopeless/withdraw", json!({})).await);
    let news = next_news(&node, json!({})).await;
    assert_eq!(news["jobs"][0]["state"], "aborted");
    assert_eq!(news["waits"], Value::Null);
}

#[tokio::test]
async fn wait_for_a_settlement_is_hopeless_once_that_leaves_too_little() {
    let node = node().await;
    define(&node, "q", json!({"rates": [monthly("tokens", 1000)]})).await;
    let mut body = json!({"cost": {"tokens": 1}, "cost_max": {"tokens": 800}});
    ok(permit(&node, "running", body.clone()).await);
    body["queue_timeout_s"] = json!(60);
    ok(permit(&node, "waiting", body).await);
    let news = next_news(&node, json!({"new": true, "explain": ["waiting"]})).await;
    let wait = &news["waits"][0];
    assert_says(&wait["message"], "running calls have reserved the rest");
    assert_eq!(wait["retry_after_ms"], 2000);
    assert_eq!(wait["times_out"], Value::Null);

    let report = json!({"attempt": 1, "code": 0, "cost": {"tokens": 700}});
    ok(node.post("/v1/jobs/running/completed", report).await);
    let wait = &next_news(&node, json!({})).await["waits"][0];
    assert_says(
        &wait["message"],
        "worst case of 800 tokens exceeds what is left",
    );
    assert_eq!(wait["times_out"], true);
    assert_eq!(wait["cost_max_too_high"], true);
}
