//! Who may act for a job or a worker (S59).

use super::*;

/// Confirms, renews and completes the job `j`.
async fn report(node: &Node, status: u16, key: &str) {
    for request in ["POST /v1/jobs/j/started", "POST /v1/jobs/j/heartbeat"] {
        node.expect(status, key, request, json!({"attempt": 1}))
            .await;
    }
    node.expect(
        status,
        key,
        "POST /v1/jobs/j/completed",
        json!({"attempt": 1, "code": 0}),
    )
    .await;
}

#[tokio::test]
async fn a_permit_belongs_to_its_owner_across_a_rotation() {
    let node = secured().await;
    let old = node.create_key("ci", json!({"role": "submitter"})).await;
    let new = node
        .create_key("ci2", json!({"role": "submitter", "owner": "ci"}))
        .await;
    let other = node.create_key("other", json!({"role": "submitter"})).await;
    let worker = node
        .create_key("w", json!({"role": "worker", "owner": "ci"}))
        .await;
    for key in [&*old, &new, ROOT] {
        node.expect(
            201,
            key,
            "POST /v1/jobs",
            json!({"id": "j", "executor": "caller"}),
        )
        .await;
    }
    node.expect(204, ROOT, "DELETE /v1/keys/ci", json!({}))
        .await;
    report(&node, 403, &other).await;
    report(&node, 403, &worker).await;
    node.expect(403, &other, "POST /v1/jobs/j/cancel", json!({}))
        .await;
    report(&node, 200, &new).await;
}

#[tokio::test]
async fn a_worker_in_use_belongs_to_its_owner_across_a_rotation() {
    const POLL: &str = "POST /v1/servers/s/poll";
    let poll = |incarnation: u64| json!({"incarnation": incarnation, "wait_ms": 0});
    let node = secured().await;
    let old = node
        .create_key("w", json!({"role": "worker", "server": "s"}))
        .await;
    let new = node
        .create_key("w2", json!({"role": "worker", "owner": "w"}))
        .await;
    let other = node.create_key("other", json!({"role": "worker"})).await;
    let submitter = node.create_key("ci", json!({"role": "submitter"})).await;
    node.expect(403, &old, "PUT /v1/servers/t", json!({})).await;
    node.expect(200, &old, "PUT /v1/servers/s", json!({})).await;
    node.expect(200, &old, POLL, poll(1)).await;
    node.expect(201, &submitter, "POST /v1/jobs", json!({"id": "j"}))
        .await;
    let leave = ("POST /v1/servers/s/leave", json!({"incarnation": 1}));
    for (request, body) in [
        (POLL, poll(1)),
        (POLL, poll(2)),
        leave.clone(),
        ("PUT /v1/servers/s", json!({})),
        ("DELETE /v1/servers/s", json!({})),
    ] {
        node.expect(403, &other, request, body).await;
    }
    report(&node, 403, &other).await;
    report(&node, 403, &submitter).await;
    assert_eq!(
        node.expect(200, &new, POLL, poll(1)).await["launches"][0]["job"],
        "j"
    );
    report(&node, 200, &new).await;
    node.expect(200, &new, leave.0, leave.1).await;
    node.expect(403, &other, POLL, poll(2)).await;
    node.expect(204, ROOT, "DELETE /v1/keys/w", json!({})).await;
    node.expect(200, &other, POLL, poll(2)).await;
    node.expect(403, &new, POLL, poll(3)).await;
}

#[tokio::test]
async fn a_disabled_worker_cannot_enable_itself() {
    let node = secured().await;
    let key = node
        .create_key("w", json!({"role": "worker", "server": "s"}))
        .await;
    node.expect(200, ROOT, "PUT /v1/servers/s", json!({"enabled": false}))
        .await;
    node.expect(403, &key, "PUT /v1/servers/s", json!({"enabled": true}))
        .await;
    node.expect(403, &key, "DELETE /v1/servers/s", json!({}))
        .await;
    node.expect(200, &key, "PUT /v1/servers/s", json!({"enabled": false}))
        .await;
}

#[tokio::test]
async fn a_job_submitted_without_a_key_belongs_to_the_keys_that_cover_it() {
    let node = Node::configured(1, Start::Bootstrap, options(AuthMode::Optional)).await;
    let bound = node
        .create_key(
            "b",
            json!({"role": "submitter", "read": "all", "events": ["e"]}),
        )
        .await;
    let unbound = node.create_key("u", json!({"role": "submitter"})).await;
    node.expect(
        201,
        "",
        "POST /v1/jobs",
        json!({"id": "j", "executor": "caller"}),
    )
    .await;
    report(&node, 403, &bound).await;
    report(&node, 200, &unbound).await;
}

#[tokio::test]
async fn a_job_lends_to_its_owner_and_to_that_of_its_worker() {
    let node = secured().await;
    let worker = node
        .create_key("w", json!({"role": "worker", "owner": "ops"}))
        .await;
    let submitter = |id, owner| node.create_key(id, json!({"role": "submitter", "owner": owner}));
    let (own, ops, other) = (
        submitter("ci", "ci").await,
        submitter("scripts", "ops").await,
        submitter("other", "other").await,
    );
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, &worker, "PUT /v1/servers/s", json!({}))
        .await;
    node.expect(200, &worker, "POST /v1/servers/s/poll", poll)
        .await;
    node.expect(201, &own, "POST /v1/jobs", json!({"id": "j"}))
        .await;
    node.expect(
        200,
        &worker,
        "POST /v1/jobs/j/started",
        json!({"attempt": 1}),
    )
    .await;
    for (status, key, attempt) in [
        (201, &own, Some(1)),
        (201, &ops, Some(1)),
        (400, &other, Some(1)),
        (400, &own, Some(2)),
        (400, &own, None),
    ] {
        let body = json!({"executor": "caller", "borrows": "j", "borrows_attempt": attempt});
        let response = node.expect(status, key, "POST /v1/jobs", body).await;
        assert_eq!(response["field"] == "borrows", status != 201, "{response}");
    }
}
