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
