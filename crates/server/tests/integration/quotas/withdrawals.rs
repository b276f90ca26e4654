//! `POST /v1/jobs/{id}/withdraw`.

use serde_json::{Value, json};

use super::{assert_invalid, define, hourly, monthly, node, ok, permit, rate, submit, used};
use crate::harness::Node;

async fn withdraw(node: &Node, id: &str) -> Value {
    let path = format!("/v1/jobs/{id}/withdraw");
    ok(node.post(&path, json!({"quota": "q"})).await)
}

#[tokio::test]
async fn permit_in_any_state_ends_and_costs_nothing() {
    let node = node().await;
    define(&node, "org", json!({"rates": [hourly("images", 9)]})).await;
    let rates = [hourly("requests", 9), monthly("tokens", 900)];
    let units = Vec::from_iter((0..15).map(|unit| format!("a{unit}")));
    let quota = json!({"max": 1, "rates": rates, "units": units, "parents": ["org"]});
    define(&node, "q", quota).await;
    let body = json!({"cost": {"tokens": 5}, "cost_max": {"tokens": 50}});
    for id in ["active", "starting", "queued"] {
        ok(permit(&node, id, body.clone()).await);
    }
    for id in ["queued", "active", "starting"] {
        assert_eq!(ok(node.get(&format!("/v1/jobs/{id}")).await)["state"], id);
        let job = withdraw(&node, id).await;
        assert_eq!(job["result"], "cancelled", "{job}");
        assert_eq!(withdraw(&node, id).await, job);
    }
    assert_eq!(used(&node, "q").await, [0, 0]);
    assert_eq!(used(&node, "org").await, [0]);
}

#[tokio::test]
async fn inline_rate_is_refunded() {
    let node = node().await;
    let body = json!({"confirm": true, "limits": [rate("k", 1, "skip")]});
    for id in ["a", "b"] {
        assert_eq!(ok(submit(&node, id, body.clone()).await)["state"], "active");
        ok(node
            .post(&format!("/v1/jobs/{id}/withdraw"), json!({}))
            .await);
    }
}

#[tokio::test]
async fn submission_that_arrives_later_never_starts() {
    let node = node().await;
    let unknown = node.post("/v1/jobs/a/withdraw", json!({})).await;
    assert_eq!(unknown.outcome(), (404, "unknown_job".into()));
    let no_quota = node
        .post("/v1/jobs/a/withdraw", json!({"quota": "q"}))
        .await;
    assert_eq!(no_quota.outcome(), (404, "unknown_job".into()));

    define(&node, "q", json!({"rates": [hourly("requests", 9)]})).await;
    assert_eq!(withdraw(&node, "a").await["result"], "cancelled");
    let late = permit(&node, "a", json!({})).await;
    assert_eq!(late.outcome(), (409, "id_conflict".into()));
    assert_eq!(used(&node, "q").await, [0]);
}

#[tokio::test]
async fn concurrent_submission_is_refunded_or_kept_out() {
    let node = node().await;
    define(&node, "q", json!({"rates": [hourly("requests", 99)]})).await;
    for round in 0..20 {
        let id = format!("j{round}");
        let (_, job) = tokio::join!(permit(&node, &id, json!({})), withdraw(&node, &id));
        assert_eq!(job["result"], "cancelled", "{job}");
    }
    let job = json!({"id": "b", "quota": "q", "executor": "caller", "confirm": true});
    let requests = json!([{"path": "/v1/jobs", "body": job}, {"path": "/v1/jobs/b/withdraw"}]);
    let batch = ok(node.post("/v1/batch", json!({"requests": requests})).await);
    assert_eq!(batch["responses"][1]["body"]["result"], "cancelled");
    assert_eq!(used(&node, "q").await, [0]);
}

#[tokio::test]
async fn job_of_a_worker_cannot_be_withdrawn() {
    let node = node().await;
    ok(node
        .post("/v1/jobs", json!({"id": "a", "delay_s": 600}))
        .await);
    assert_invalid(&node.post("/v1/jobs/a/withdraw", json!({})).await, "id");
    assert_eq!(ok(node.get("/v1/jobs/a").await)["state"], "delayed");
}
