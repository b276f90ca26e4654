//! Which groups a worker key may give its worker (S108).

use super::*;

async fn worker(node: &Node, id: &str, mut body: Value) -> String {
    body["role"] = json!("worker");
    node.create_key(id, body).await
}

/// Stores a worker, and returns its groups or the field at fault.
async fn define(node: &Node, status: u16, key: &str, worker: &str, groups: &[&str]) -> Value {
    let request = format!("PUT /v1/servers/{worker}");
    let response = node
        .expect(status, key, &request, json!({"groups": groups}))
        .await;
    response[if status == 200 { "groups" } else { "field" }].clone()
}

#[tokio::test]
async fn a_group_cannot_name_another_worker() {
    let node = secured().await;
    let a1 = worker(&node, "a1", json!({"server": "a1"})).await;
    let unbound = worker(&node, "unbound", json!({})).await;
    worker(&node, "b1", json!({"server": "b1"})).await;
    define(&node, 200, ROOT, "b2", &[]).await;
    for taken in ["b1", "b2"] {
        assert_eq!(define(&node, 403, &a1, "a1", &[taken]).await, "groups");
    }

    // The groups come first, and the workers later.
    define(&node, 200, &a1, "a1", &["c1", "c2", "gpu", "main"]).await;
    define(&node, 200, ROOT, "approved", &["c2"]).await;
    worker(&node, "c1", json!({"server": "c1"})).await;
    define(&node, 200, ROOT, "c2", &[]).await;
    assert_eq!(define(&node, 403, &unbound, "main", &[]).await, "id");
    define(&node, 200, &unbound, "gpu", &["gpu"]).await;
    assert_eq!(define(&node, 403, &unbound, "gpu", &[]).await, "id");
    for (worker_id, groups) in [("a1", json!(["gpu", "main"])), ("approved", json!(["c2"]))] {
        let request = format!("GET /v1/servers/{worker_id}");
        assert_eq!(
            node.expect(200, ROOT, &request, json!({})).await["groups"],
            groups
        );
    }
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, &a1, "POST /v1/servers/a1/poll", poll)
        .await;
    node.expect(201, ROOT, "POST /v1/jobs", json!({"targets": ["main"]}))
        .await;
    let problem = node
        .try_as(
            ROOT,
            "POST /v1/jobs",
            json!({"targets": ["c1", "c2"], "queue_timeout_s": 0}),
        )
        .await;
    assert_eq!(problem.json()["code"], "no_server");
}

#[tokio::test]
async fn a_worker_keeps_the_groups_that_an_admin_set() {
    let node = secured().await;
    let key = worker(&node, "w", json!({"server": "s"})).await;
    define(&node, 200, &key, "s", &["first"]).await;
    node.expect(
        200,
        ROOT,
        "PUT /v1/servers/s",
        json!({"groups": ["first"], "max_jobs": 2}),
    )
    .await;
    assert_eq!(
        define(&node, 200, &key, "s", &["second"]).await,
        json!(["second"])
    );
    define(&node, 200, ROOT, "s", &["admins"]).await;
    for groups in [&["third"][..], &[]] {
        assert_eq!(
            define(&node, 200, &key, "s", groups).await,
            json!(["admins"])
        );
    }
    node.expect(403, &key, "DELETE /v1/servers/s", json!({}))
        .await;
    node.expect(204, ROOT, "DELETE /v1/servers/s", json!({}))
        .await;
    assert_eq!(
        define(&node, 200, &key, "s", &["third"]).await,
        json!(["third"])
    );
}

#[tokio::test]
async fn a_worker_reaches_only_the_groups_that_its_key_lists() {
    let node = secured().await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    let a = worker(&node, "a", json!({"groups": ["a"]})).await;
    let b = worker(&node, "b", json!({"groups": ["b"]})).await;
    define(&node, 200, &a, "a1", &["a"]).await;
    assert_eq!(define(&node, 403, &a, "a1", &["a", "b"]).await, "groups");
    assert_eq!(define(&node, 403, &a, "b", &[]).await, "id");
    define(&node, 200, &b, "b1", &["b"]).await;
    define(&node, 403, &a, "b1", &["a"]).await;
    node.expect(403, &a, "POST /v1/servers/b1/poll", poll.clone())
        .await;

    // A key that is bound to the worker must first leave the other groups.
    let bound = worker(&node, "bound", json!({"server": "b1", "groups": ["a"]})).await;
    node.expect(403, &bound, "POST /v1/servers/b1/poll", poll.clone())
        .await;
    define(&node, 200, &bound, "b1", &["a"]).await;
    node.expect(200, &bound, "POST /v1/servers/b1/poll", poll)
        .await;
}

#[tokio::test]
async fn a_restricted_worker_does_not_serve_under_another_owners_target() {
    let node = secured().await;
    let poll = async |status: u16, key: &str, worker_id: &str| {
        let request = format!("POST /v1/servers/{worker_id}/poll");
        node.expect(
            status,
            key,
            &request,
            json!({"incarnation": 1, "wait_ms": 0}),
        )
        .await;
    };
    let search = worker(&node, "search", json!({"groups": ["search"]})).await;
    for worker_id in ["early", "early-group"] {
        define(&node, 200, &search, worker_id, &["search"]).await;
        poll(200, &search, worker_id).await;
    }
    let targets = ["payroll", "early", "search", "bound", "free", "approved"];
    node.create_key("payroll", json!({"role": "submitter", "targets": targets}))
        .await;
    worker(&node, "payroll-worker", json!({"groups": ["early-group"]})).await;
    assert_eq!(
        define(&node, 403, &search, "payroll", &["search"]).await,
        "id"
    );
    for worker_id in ["early", "early-group"] {
        poll(403, &search, worker_id).await;
    }

    let own = json!({"role": "submitter", "owner": "search", "targets": ["own"]});
    node.create_key("search-submitter", own).await;
    let bound = worker(
        &node,
        "bound",
        json!({"server": "bound", "groups": ["search"]}),
    )
    .await;
    let free = worker(&node, "free", json!({})).await;
    define(&node, 200, ROOT, "approved", &["search"]).await;
    node.expect(204, ROOT, "DELETE /v1/keys/payroll-worker", json!({}))
        .await;
    for (key, worker_id) in [
        (&search, "own"),
        (&search, "search"),
        (&search, "approved"),
        (&search, "early-group"),
        (&bound, "bound"),
    ] {
        define(&node, 200, key, worker_id, &["search"]).await;
        poll(200, key, worker_id).await;
    }
    define(&node, 200, &free, "free", &[]).await;
    poll(200, &free, "free").await;
}

#[tokio::test]
async fn an_open_poll_gets_no_job_once_another_owner_lists_its_worker() {
    let node = secured().await;
    let search = worker(&node, "search", json!({"groups": ["search"]})).await;
    define(&node, 200, &search, "payroll", &["search"]).await;
    let poll = json!({"incarnation": 1, "wait_ms": 30_000});
    let poll = node.expect(403, &search, "POST /v1/servers/payroll/poll", poll);
    let request = async {
        until("the poll", || async {
            let is_online = |state: &fermata_pool::ClusterState| {
                state.worker("payroll").is_some_and(|it| it.online)
            };
            node.replica.read(is_online).then_some(())
        })
        .await;
        let key = json!({"role": "submitter", "targets": ["payroll"]});
        let key = node.create_key("payroll", key).await;
        node.expect(201, &key, "POST /v1/jobs", json!({})).await;
    };
    let (problem, ()) = tokio::join!(poll, request);
    assert_eq!(problem["field"], "id");
}
