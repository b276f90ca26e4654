//! Submissions with `Prefer: return=minimal`.

use crate::harness::{self, Node, Response};
use http::Method;
use serde_json::{Value, json};

async fn submit(node: &Node, target: &str, prefer: &str, body: Value) -> Response {
    let headers = [("prefer", prefer)];
    node.json(Method::POST, target, &headers, body).await
}

/// A job in a pool with one slot, a rate and room for one more in its queue.
fn job(id: &str) -> Value {
    let limits = json!([
        {"type": "job", "amount": 1, "cap_key": "k", "rate": 5, "window": 3600, "style": "sliding"},
        {"type": "queue", "amount": 1},
    ]);
    json!({"id": id, "executor": "caller", "lease_s": 3600, "limits": limits, "params": [1]})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_submission_returns_its_id_and_state() {
    let node = harness::single_node().await;
    for (id, expected) in [
        ("a", json!({"id": "a", "state": "starting"})),
        ("b", json!({"id": "b", "state": "queued"})),
        ("b", json!({"id": "b", "state": "queued", "repeated": true})),
    ] {
        let response = submit(&node, "/v1/jobs", "return=minimal", job(id)).await;
        assert_eq!(response.status, 201);
        assert_eq!(response.json(), expected);
        assert_eq!(
            response.header("preference-applied"),
            Some("return=minimal")
        );
        assert!(response.header("ratelimit").unwrap().contains(";r=4"));
    }
    let rejected = submit(&node, "/v1/jobs", "return=minimal", job("c")).await;
    assert_eq!(rejected.outcome(), (429, "queue_full".to_owned()));
    assert_eq!(rejected.header("preference-applied"), None);
    let mut expected = rejected.json();
    expected["job"]["repeated"] = json!(true);
    assert_eq!(node.post("/v1/jobs", job("c")).await.json(), expected);

    // A job that was admitted and aborted later is no submission error.
    node.post("/v1/jobs/b/cancel", json!({})).await;
    let repeated = submit(&node, "/v1/jobs", "return=minimal", job("b")).await;
    assert_eq!(
        repeated.json(),
        json!({"id": "b", "state": "aborted", "repeated": true})
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_keeps_its_problems() {
    let node = harness::single_node().await;
    let jobs = json!([job("a"), {"delay_s": -1}, job("b"), job("c"), {"event": "missing"}]);
    let body = json!({"jobs": jobs});
    let minimal = submit(&node, "/v1/jobs", "return=minimal", body.clone()).await;
    assert_eq!(minimal.header("preference-applied"), Some("return=minimal"));
    let full = node.post("/v1/jobs", body).await;
    assert_eq!(minimal.header("ratelimit"), full.header("ratelimit"));
    let mut expected = full.json();
    expected["results"][0]["job"] = json!({"id": "a", "state": "starting"});
    expected["results"][2]["job"] = json!({"id": "b", "state": "queued"});
    let rejected = expected["results"][3]["problem"]["job"].as_object_mut();
    assert_eq!(rejected.unwrap().remove("repeated"), Some(json!(true)));
    assert_eq!(minimal.json(), expected);
    assert_eq!(expected["results"][3]["problem"]["code"], "queue_full");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_plain_submission_follows_the_preference() {
    let node = harness::single_node().await;
    for (target, prefer, is_minimal) in [
        ("/v1/jobs", "wait=5, Return = \"minimal\"; a=b", true),
        ("/v1/jobs?redirect=true", "return=minimal", true),
        ("/v1/jobs", "return=representation, return=minimal", false),
        ("/v1/jobs", "respond-async", false),
        ("/v1/jobs?wait=start", "return=minimal", false),
        ("/v1/jobs?dry_run=true", "return=minimal", false),
    ] {
        let response = submit(&node, target, prefer, json!({"executor": "caller"})).await;
        assert!(response.status < 300, "{target} {prefer}");
        let fields = response.json().as_object().unwrap().len();
        assert_eq!(fields == 2, is_minimal, "{target} {prefer}");
        assert_eq!(response.header("preference-applied").is_some(), is_minimal);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_forward_the_preference() {
    let nodes = harness::three_nodes().await;
    for node in nodes.iter() {
        let response = harness::until("a known outcome", || async {
            let body = json!({"id": "a", "delay_s": 3600});
            Some(submit(node, "/v1/jobs", "return=minimal", body).await)
                .filter(|it| it.status != 503)
        })
        .await;
        let mut job = response.json();
        job.as_object_mut().unwrap().remove("repeated");
        assert_eq!(job, json!({"id": "a", "state": "delayed"}));
        assert_eq!(
            response.header("preference-applied"),
            Some("return=minimal")
        );
    }
}
