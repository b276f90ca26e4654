//! The waiting and running work of a key that is revoked or misbehaves (S115–S117).

use super::*;

async fn node_with(quota: Value) -> Node {
    let node = secured().await;
    node.expect(200, ROOT, "PUT /v1/quotas/q", quota).await;
    node
}

fn permit(id: &str) -> Value {
    json!({"id": id, "quota": "q", "executor": "caller", "confirm": true, "lease_s": 3600})
}

fn submitter(owner: &str) -> Value {
    json!({"role": "submitter", "owner": owner, "capacity_keys": ["q"], "unfinished_max": 100})
}

async fn count(node: &Node, key: &str, query: &str) -> usize {
    let page = node
        .expect(200, key, &format!("GET /v1/jobs?{query}"), Value::Null)
        .await;
    page["items"].as_array().expect("items").len()
}

#[tokio::test]
async fn waiting_work_is_withdrawn_with_the_last_key_of_its_owner() {
    let rate = json!({"count": 1, "per_seconds": 3600});
    let node = node_with(json!({"rates": [rate]})).await;
    let key = node.create_key("a", submitter("team")).await;
    node.create_key("a2", submitter("team")).await;
    let other = node.create_key("b", submitter("b")).await;
    for (key, id) in [(&key, "running"), (&key, "waiting"), (&other, "foreign")] {
        node.expect(201, key, "POST /v1/jobs", permit(id)).await;
    }
    let take = |n: u32| json!({"path": "/v1/quotas/q/take?timeout_s=600", "idempotency_key": n.to_string()});
    let takes = json!({"requests": Vec::from_iter((0..10).map(take))});
    node.expect(200, &key, "POST /v1/batch", takes).await;

    assert_eq!(
        node.send_as(ROOT, "DELETE /v1/keys/a", Value::Null)
            .await
            .status,
        204
    );
    assert_eq!(count(&node, ROOT, "owner=team&state=queued").await, 11);
    assert_eq!(
        node.send_as(ROOT, "DELETE /v1/keys/a2", Value::Null)
            .await
            .status,
        204
    );
    assert_eq!(count(&node, ROOT, "owner=team&state=queued").await, 0);
    assert_eq!(count(&node, ROOT, "owner=team&state=active").await, 1);
    assert_eq!(count(&node, ROOT, "state=queued").await, 1);
}

#[tokio::test]
async fn owner_filter_shows_nothing_that_is_hidden() {
    let node = node_with(json!({"max": 1})).await;
    let mut own = submitter("a");
    own["read"] = json!("own");
    let key = node.create_key("a", own).await;
    node.expect(201, &key, "POST /v1/jobs", permit("own")).await;
    node.expect(201, ROOT, "POST /v1/jobs", permit("hidden"))
        .await;
    assert_eq!(count(&node, &key, "owner=a").await, 1);
    assert_eq!(count(&node, &key, "owner=bootstrap").await, 0);
}

#[tokio::test]
async fn lease_is_bounded_and_an_admin_can_free_the_slot() {
    let node = node_with(json!({"max": 1})).await;
    let key = node.create_key("a", submitter("a")).await;
    let mut long = permit("long");
    long["lease_s"] = json!(3601);
    assert_eq!(
        node.expect(403, &key, "POST /v1/jobs", long.clone()).await["field"],
        "lease_s"
    );
    node.expect(201, &key, "POST /v1/jobs", permit("held"))
        .await;
    assert_eq!(
        node.expect(201, ROOT, "POST /v1/jobs", long).await["state"],
        "queued"
    );

    let (cancel, force) = ("POST /v1/jobs/held/cancel", json!({"force": true}));
    assert_eq!(
        node.expect(200, ROOT, cancel, json!({})).await["state"],
        "active"
    );
    assert_eq!(
        node.expect(403, &key, cancel, force.clone()).await["field"],
        "force"
    );
    assert_eq!(
        node.expect(200, ROOT, cancel, force).await["reason"],
        "cancelled"
    );
    assert_eq!(
        node.expect(200, ROOT, "GET /v1/jobs/long", Value::Null)
            .await["state"],
        "active"
    );
    let heartbeat = node
        .expect(409, &key, "POST /v1/jobs/held/heartbeat", json!({}))
        .await;
    assert_eq!(heartbeat["code"], "final");
}

#[tokio::test]
async fn only_the_owner_borrows_a_slot() {
    let node = node_with(json!({"max": 1})).await;
    let key = node.create_key("a", submitter("a")).await;
    let other = node.create_key("b", submitter("b")).await;
    node.expect(201, &key, "POST /v1/jobs", permit("outer"))
        .await;
    let mut inner = permit("inner");
    inner["borrows"] = json!("outer");
    assert_eq!(
        node.expect(400, &other, "POST /v1/jobs", inner.clone())
            .await["field"],
        "borrows"
    );
    let job = node.expect(201, &key, "POST /v1/jobs", inner).await;
    assert_eq!(
        (&job["state"], &job["borrows"]),
        (&json!("active"), &json!("outer"))
    );
}
