//! Reruns and dedup keys respect owners and the restrictions of keys (S100, S101).

use super::*;

#[tokio::test]
async fn owners_neither_join_nor_rerun_each_others_jobs() {
    let node = secured().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]);
    node.send_as(ROOT, "PUT /v1/events/e", json!({"limits": limits}))
        .await;
    let a = node.create_key("a", json!({"role": "submitter"})).await;
    let b = node.create_key("b", json!({"role": "submitter"})).await;
    let modest = json!({"role": "submitter", "owner": "a", "priority_max": 0});
    let modest = node.create_key("modest", modest).await;
    let keyed = |id: &str| json!({"id": id, "event": "e", "dedup_key": "k", "priority": 5});
    node.expect(201, &a, "POST /v1/jobs", keyed("a1")).await;
    for (key, id, expected) in [(&a, "a2", "a1"), (&b, "b1", "b1")] {
        let dry = node
            .expect(200, key, "POST /v1/jobs?dry_run=true", keyed(id))
            .await;
        let real = node.expect(201, key, "POST /v1/jobs", keyed(id)).await;
        assert_eq!([&dry["id"], &real["id"]], [expected; 2]);
    }
    node.expect(200, &a, "POST /v1/jobs/a1/cancel", json!({}))
        .await;
    node.expect(403, &b, "POST /v1/jobs/a1/retry", json!({}))
        .await;
    let denied = node
        .expect(403, &modest, "POST /v1/jobs/a1/retry", json!({}))
        .await;
    assert_eq!(denied["field"], "priority");
    let rerun = node
        .expect(201, ROOT, "POST /v1/jobs/a1/retry", json!({}))
        .await;
    assert_eq!(
        (&rerun["owner"], &rerun["retry_of"]),
        (&json!("a"), &json!("a1"))
    );
}

#[tokio::test]
async fn a_submitter_reruns_its_owners_jobs_in_bulk_within_its_restrictions() {
    let node = secured().await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 9}]);
    node.send_as(ROOT, "PUT /v1/events/e", json!({"limits": limits}))
        .await;
    let a = node.create_key("a", json!({"role": "submitter"})).await;
    let b = node.create_key("b", json!({"role": "submitter"})).await;
    for (key, id, priority) in [(&b, "b1", 0), (&a, "a1", 0), (&a, "a2", 5), (&a, "a3", 0)] {
        let request = json!({"id": id, "event": "e", "priority": priority});
        node.expect(201, key, "POST /v1/jobs", request).await;
        node.expect(200, key, &format!("POST /v1/jobs/{id}/cancel"), json!({}))
            .await;
    }
    let isolated = json!({"role": "submitter", "owner": "a", "read": "own", "events": ["e"],
        "tenants": ["t"], "priority_max": 0, "unfinished_max": 1});
    let isolated = node.create_key("isolated", isolated).await;
    for (dry_run, expected) in [(true, [2, 0, 1]), (false, [1, 1, 1])] {
        let filter = json!({"result": "cancelled", "dry_run": dry_run});
        let progress = node.expect(200, &isolated, "POST /v1/retry", filter).await;
        let counts = ["retried", "rejected", "not_retryable"].map(|it| &progress[it]);
        assert_eq!(json!(counts), json!(expected), "{progress}");
    }
    let read = async |id: &str| {
        node.expect(200, ROOT, &format!("GET /v1/jobs/{id}"), json!({}))
            .await
    };
    let original = read("a1").await;
    let rerun = read(original["retried_as"].as_str().expect("a rerun")).await;
    assert_eq!(
        (&rerun["owner"], &rerun["tenant"]),
        (&json!("a"), &json!("t"))
    );
    assert_eq!(read("b1").await["retried_as"], Value::Null);
}
