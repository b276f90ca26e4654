//! Filters, reruns, bulk actions, dedup keys and the failed retention over HTTP (S98–S101).

use crate::harness::{self, Node};
use fermata_api::routes::{CANCEL, JOBS, RETENTION, RETRY, SETTINGS};
use serde_json::{Value, json};

/// A node with the worker `s`, and the event `e` with one slot and a queue of two.
async fn node() -> Node {
    let node = harness::single_node().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 2}]);
    node.put("/v1/events/e", json!({"limits": limits})).await;
    node.put("/v1/servers/s", json!({})).await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    assert_eq!(node.post("/v1/servers/s/poll", poll).await.status, 200);
    node
}

async fn exit(node: &Node, id: &str, code: i32) {
    node.post(&format!("{JOBS}/{id}/started"), json!({"attempt": 1}))
        .await;
    let report = json!({"attempt": 1, "code": code});
    let completed = node.post(&format!("{JOBS}/{id}/completed"), report).await;
    assert_eq!(completed.status, 200, "{}", completed.json());
}

async fn fail(node: &Node, id: &str) {
    node.post(
        JOBS,
        json!({"id": id, "event": "e", "tenant": "acme", "params": [id]}),
    )
    .await;
    exit(node, id, 1).await;
}

async fn ids(node: &Node, query: &str) -> Vec<String> {
    let page = node.get(&format!("{JOBS}?{query}")).await.json();
    let items = page["items"].as_array().unwrap_or_else(|| panic!("{page}"));
    items
        .iter()
        .map(|it| it["id"].as_str().expect("an id").to_owned())
        .collect()
}

fn counts(progress: &Value) -> [u64; 4] {
    ["retried", "already_retried", "failed_again", "rejected"].map(|name| {
        progress[name]
            .as_u64()
            .unwrap_or_else(|| panic!("{progress}"))
    })
}

#[tokio::test]
async fn list_filters_by_result_tenant_and_displayed_time() {
    let node = node().await;
    fail(&node, "bad").await;
    node.post(JOBS, json!({"id": "good", "event": "e"})).await;
    exit(&node, "good", 0).await;
    node.post(
        JOBS,
        json!({"id": "lost", "targets": ["nowhere"], "queue_timeout_s": 0}),
    )
    .await;
    let bad = node.get("/v1/jobs/bad").await.json();
    assert_eq!(bad["result"], "failed");
    let ended = bad["ended_at"].as_str().expect("a time");
    assert_eq!(
        ids(&node, &format!("result=failed&since={ended}")).await,
        ["bad"]
    );
    assert!(
        ids(&node, &format!("result=failed&until={ended}"))
            .await
            .is_empty()
    );
    assert_eq!(ids(&node, "tenant=acme&pool=event:e").await, ["bad"]);
    assert_eq!(
        ids(&node, "reason=no_server&result=rejected").await,
        ["lost"]
    );
    assert_eq!(ids(&node, "pool=job:lost").await, ["lost"]);
    for (query, field) in [
        ("result=broken", "result"),
        ("since=12h", "since"),
        ("tenant=%00", "tenant"),
        (
            "since=2026-01-02T00:00:00Z&until=2026-01-01T00:00:00Z",
            "until",
        ),
    ] {
        let response = node.get(&format!("{JOBS}?{query}")).await;
        assert_eq!(
            (response.status, &response.json()["field"]),
            (400, &json!(field))
        );
    }
}

#[tokio::test]
async fn retry_returns_the_same_rerun_when_repeated() {
    let node = node().await;
    fail(&node, "bad").await;
    let first = node.post("/v1/jobs/bad/retry", json!({})).await;
    let rerun = first.json();
    assert_eq!(
        (first.status, &rerun["retry_of"], &rerun["params"]),
        (201, &json!("bad"), &json!(["bad"]))
    );
    let second = node.post("/v1/jobs/bad/retry", json!({})).await;
    assert_eq!((second.status, &second.json()["id"]), (200, &rerun["id"]));
    assert_eq!(
        node.get("/v1/jobs/bad").await.json()["retried_as"],
        rerun["id"]
    );
    let running = format!("{JOBS}/{}/retry", rerun["id"].as_str().expect("an id"));
    let refused = node.post(&running, json!({})).await;
    assert_eq!(refused.status, 400);
    assert_eq!(
        refused.json()["detail"],
        "an unfinished job cannot be rerun; only a job that failed or was aborted can"
    );
    assert_eq!(
        node.post("/v1/jobs/absent/retry", json!({})).await.status,
        404
    );
}

#[tokio::test]
async fn bulk_retry_into_a_small_queue_loses_and_repeats_nothing() {
    let node = node().await;
    for number in 0..5 {
        fail(&node, &format!("j{number}")).await;
    }
    let retry = async |body: Value| counts(&node.post(RETRY, body).await.json());
    assert_eq!(retry(json!({"dry_run": true})).await, [5, 0, 0, 0]);
    assert_eq!(retry(json!({"event": "e"})).await, [3, 0, 0, 2]);
    assert_eq!(
        ids(&node, "result=failed&retried=false").await,
        ["j3", "j4"]
    );
    let full = node.post("/v1/jobs/j3/retry", json!({})).await;
    assert_eq!(full.outcome(), (429, "queue_full".into()));
    for code in [1, 0] {
        exit(&node, &ids(&node, "state=starting").await[0], code).await;
    }
    assert_eq!(retry(json!({"event": "e", "after": 0})).await, [2, 3, 1, 0]);
    assert_eq!(
        retry(json!({"again": true, "dry_run": true})).await,
        [1, 5, 0, 0]
    );
    let audit = node.get("/v1/audit?values=true").await.json();
    assert_eq!(audit["items"][0]["operation"], "retry_jobs");
    let filter = json!({"event": "e", "result": "failed"});
    assert_eq!(
        audit["items"][0]["after"],
        json!({"filter": filter, "jobs": 5})
    );
    assert_ne!(audit["items"][1]["operation"], "retry_jobs");
}

#[tokio::test]
async fn bulk_retry_counts_queued_reruns_with_a_queue_timeout() {
    let node = node().await;
    for id in ["a", "b", "c"] {
        fail(&node, id).await;
    }
    let count = async |body: Value| node.post(RETRY, body).await.json()["may_time_out"].take();
    assert_eq!(count(json!({"dry_run": true})).await, 0);
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 2}]);
    let event = json!({"limits": limits, "queue_timeout_s": 600});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    assert_eq!(count(json!({"dry_run": true})).await, 3);
    assert_eq!(count(json!({})).await, 2, "one starts at once");
}

#[tokio::test]
async fn cancel_by_tenant_has_a_preview_and_an_audit_record() {
    let node = node().await;
    for (id, tenant) in [("a1", "acme"), ("b", "other"), ("a2", "acme")] {
        node.post(JOBS, json!({"id": id, "tenant": tenant, "delay_s": 600}))
            .await;
    }
    for dry_run in [true, false] {
        let step = node
            .post(CANCEL, json!({"tenant": "acme", "dry_run": dry_run}))
            .await;
        assert_eq!(step.json(), json!({"cancelled": 2, "newest": 3}));
    }
    assert_eq!(ids(&node, "result=cancelled").await, ["a1", "a2"]);
    let record = &node.get("/v1/audit").await.json()["items"][0];
    assert_eq!(record["change"], r#"2 matching {"tenant":"acme"}"#);
}

#[tokio::test]
async fn joined_submission_is_marked_in_every_form() {
    let node = node().await;
    let keyed = |id: &str| json!({"id": id, "event": "e", "dedup_key": "k"});
    let batch = json!({"jobs": [keyed("running"), keyed("waiting"), keyed("twin")]});
    let dry = node
        .post("/v1/jobs?dry_run=true", batch.clone())
        .await
        .json();
    let real = node.post(JOBS, batch).await.json();
    for (results, form) in [(&dry["results"], "why"), (&real["results"], "job")] {
        let marks = [0, 1, 2].map(|at| results[at][form]["deduplicated"] == true);
        assert_eq!(marks, [false, false, true], "{results}");
        assert_eq!(results[2][form]["id"], "waiting");
    }
    let minimal = [("prefer", "return=minimal")];
    for response in [
        node.post("/v1/jobs?dry_run=true", keyed("dry")).await,
        node.post("/v1/jobs?wait=end&timeout_s=0", keyed("polled"))
            .await,
        node.json(http::Method::POST, JOBS, &minimal, keyed("minimal"))
            .await,
        node.get("/v1/jobs/twin").await,
    ] {
        let job = response.json();
        assert_eq!(
            (&job["id"], &job["deduplicated"]),
            (&json!("waiting"), &json!(true)),
            "{job}"
        );
    }
    exit(&node, "running", 0).await;
    exit(&node, "waiting", 0).await;
    assert_eq!(node.get("/v1/jobs/twin?wait=end").await.json()["code"], 0);
    assert_eq!(node.post(JOBS, keyed("twin")).await.json()["id"], "waiting");
    assert_eq!(ids(&node, "").await, ["running", "waiting"]);
}

#[tokio::test]
async fn failed_retention_survives_a_put_of_the_settings() {
    let node = harness::single_node().await;
    assert_eq!(
        node.get(RETENTION).await.json(),
        json!({"failed_retention_s": 604_800})
    );
    let wrong = node.put(RETENTION, json!({"failed_retention_s": -1})).await;
    assert_eq!(wrong.json()["field"], "failed_retention_s");
    node.put(RETENTION, json!({"failed_retention_s": 60})).await;
    assert_eq!(node.put(SETTINGS, json!({})).await.status, 200);
    assert_eq!(node.get(RETENTION).await.json()["failed_retention_s"], 60);
}
