//! A child must be allowed to the key that submitted its parent, and to an isolated worker (S246).

use super::*;

/// Makes `parent` active on the worker `w`, which has this key.
async fn start(node: &Node, submitter: &str, worker: &str, job: Value) {
    for event in ["all", "sync", "payroll"] {
        node.expect(200, ROOT, &format!("PUT /v1/events/{event}"), json!({}))
            .await;
    }
    node.expect(200, worker, "PUT /v1/servers/w", json!({}))
        .await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, worker, "POST /v1/servers/w/poll", poll)
        .await;
    node.expect(201, submitter, "POST /v1/jobs", job).await;
    node.expect(
        200,
        worker,
        "POST /v1/jobs/parent/started",
        json!({"attempt": 1}),
    )
    .await;
}

async fn spawn(node: &Node, status: u16, key: &str, child: Value) -> Value {
    let body = json!({"attempt": 1, "offset": 0, "children": [child]});
    node.expect(status, key, "POST /v1/jobs/parent/children", body)
        .await
}

#[tokio::test]
async fn child_is_confined_like_a_submission_of_the_parents_key() {
    let node = secured().await;
    let key = json!({"role": "submitter", "owner": "sales", "events": ["all", "sync"], "tenants": ["acme"],
        "targets": ["w"], "priority_max": 2, "read": "own"});
    let key = node.create_key("sales-1", key).await;
    let worker = node
        .create_key("worker", json!({"role": "worker", "server": "w"}))
        .await;
    let other = node
        .create_key("other", json!({"role": "worker", "server": "v"}))
        .await;
    start(
        &node,
        &key,
        &worker,
        json!({"id": "parent", "event": "all"}),
    )
    .await;
    for sender in [&key, &other] {
        spawn(&node, 403, sender, json!({"event": "sync"})).await;
    }
    spawn(&node, 404, &worker, json!({"event": "payroll"})).await;
    for (field, value) in [("tenant", json!("rival")), ("priority", json!(3))] {
        let problem = spawn(&node, 403, &worker, json!({"event": "sync", field: value})).await;
        assert_eq!(problem["field"], field);
    }
    spawn(&node, 204, &worker, json!({"event": "sync"})).await;
    let report = json!({"attempt": 1, "code": 0, "children": 1});
    node.expect(200, &worker, "POST /v1/jobs/parent/completed", report)
        .await;
    let started = async || {
        let page = node
            .expect(200, &key, "GET /v1/jobs/parent/children", json!({}))
            .await;
        Some(page["items"][0].clone()).filter(|child| child["state"] == "starting")
    };
    let child = crate::harness::until("the child", started).await;
    assert_eq!(
        json!([child["owner"], child["tenant"]]),
        json!(["sales", "acme"])
    );

    // The child is held to the same key, until that is revoked.
    let path = format!("POST /v1/jobs/{}", child["id"].as_str().unwrap());
    node.expect(
        200,
        &worker,
        &format!("{path}/started"),
        json!({"attempt": 1}),
    )
    .await;
    let body = |event| json!({"attempt": 1, "offset": 0, "children": [{"event": event}]});
    node.expect(404, &worker, &format!("{path}/children"), body("payroll"))
        .await;
    node.expect(204, ROOT, "DELETE /v1/keys/sales-1", json!({}))
        .await;
    node.expect(400, &worker, &format!("{path}/children"), body("sync"))
        .await;
}

#[tokio::test]
async fn isolated_worker_spawns_only_its_owners_events() {
    let node = secured().await;
    let key = json!({"role": "submitter", "owner": "sales", "events": ["sync"]});
    node.create_key("sales-1", key).await;
    let worker = json!({"role": "worker", "owner": "sales", "server": "w", "read": "own"});
    let worker = node.create_key("sales-2", worker).await;
    start(
        &node,
        ROOT,
        &worker,
        json!({"id": "parent", "event": "all", "targets": ["w"]}),
    )
    .await;
    assert_eq!(
        spawn(&node, 403, &worker, json!({"event": "payroll"})).await["field"],
        "event"
    );
    spawn(&node, 204, &worker, json!({"event": "sync"})).await;
}

#[tokio::test]
async fn values_and_children_are_hidden_with_their_job() {
    let node = secured().await;
    let rival = json!({"role": "submitter", "owner": "rival", "events": ["all"], "read": "own"});
    let rival = node.create_key("rival-1", rival).await;
    start(&node, ROOT, ROOT, json!({"id": "parent", "event": "all"})).await;
    for path in ["/parent/children", "/parent/steps", "?parent=parent"] {
        node.expect(404, &rival, &format!("GET /v1/jobs{path}"), json!({}))
            .await;
    }
}

/// Creates a key of the owner `sales`, and revokes its earlier one.
async fn rotate(node: &Node, new: &str, key: Value) {
    node.create_key(new, key).await;
    node.expect(204, ROOT, "DELETE /v1/keys/sales-1", json!({}))
        .await;
}

/// The ID of the first job under a parent or run, once it has started.
async fn first_under(node: &Node, parent: &str) -> String {
    let request = format!("GET /v1/jobs?parent={parent}");
    let held = async || {
        let page = node.expect(200, ROOT, &request, json!({})).await;
        let first = &page["items"][0];
        let is_held = first["state"] == "starting" || first["state"] == "active";
        Some(first["id"].as_str().filter(|_| is_held)?.to_owned())
    };
    crate::harness::until("a child or step", held).await
}

async fn spawn_from(node: &Node, status: u16, job: &str, event: &str) {
    let path = format!("POST /v1/jobs/{job}");
    node.expect(200, ROOT, &format!("{path}/started"), json!({"attempt": 1}))
        .await;
    let body = json!({"attempt": 1, "offset": 0, "children": [{"event": event}]});
    node.expect(status, ROOT, &format!("{path}/children"), body)
        .await;
}

#[tokio::test]
async fn parent_its_run_and_its_rerun_have_the_rights_of_a_rotated_key() {
    let node = secured().await;
    let nodes = json!([{"id": "only", "event": "all"}]);
    let key = json!({"role": "submitter", "owner": "sales", "events": ["all", "sync", "flow"], "targets": ["w"]});
    let old = node.create_key("sales-1", key.clone()).await;
    start(&node, &old, ROOT, json!({"id": "parent", "event": "all"})).await;
    let flow = json!({"type": "workflow", "run": "cluster", "nodes": nodes});
    node.expect(200, ROOT, "PUT /v1/events/flow", flow).await;
    let waiting = json!({"id": "waiting", "event": "all", "delay_s": 3600});
    node.expect(201, &old, "POST /v1/jobs", waiting).await;
    rotate(&node, "sales-2", key).await;

    spawn(&node, 404, ROOT, json!({"event": "payroll"})).await;
    spawn(&node, 204, ROOT, json!({"event": "flow"})).await;
    let report = json!({"attempt": 1, "code": 0, "children": 1});
    node.expect(200, ROOT, "POST /v1/jobs/parent/completed", report)
        .await;
    let run = first_under(&node, "parent").await;
    let step = first_under(&node, &run).await;
    let targets = (node.replica).read(|state| Some(state.job(&step)?.spec.targets.clone()));
    assert_eq!(targets, Some(vec!["w".into()]));

    node.expect(200, ROOT, "POST /v1/jobs/waiting/cancel", json!({}))
        .await;
    let rerun = node
        .expect(201, ROOT, "POST /v1/jobs/waiting/retry", json!({}))
        .await;
    for job in [&step, rerun["id"].as_str().unwrap()] {
        spawn_from(&node, 404, job, "payroll").await;
        spawn_from(&node, 204, job, "sync").await;
    }
}

#[tokio::test]
async fn any_submitter_key_of_the_owner_and_the_tenant_stands_in() {
    let node = secured().await;
    let key = |owner, tenant, events: &[&str]| json!({"role": "submitter", "owner": owner, "tenants": [tenant], "events": events});
    let old = node
        .create_key("sales-1", key("sales", "acme", &["all", "sync"]))
        .await;
    start(&node, &old, ROOT, json!({"id": "parent", "event": "all"})).await;
    node.create_key("rival", key("rival", "acme", &["sync"]))
        .await;
    node.create_key("wall", json!({"role": "viewer", "owner": "sales"}))
        .await;
    rotate(&node, "beta", key("sales", "beta", &["sync"])).await;
    spawn(&node, 400, ROOT, json!({"event": "sync"})).await;
    node.create_key("sales-2", key("sales", "acme", &["sync"]))
        .await;
    node.create_key("sales-3", key("sales", "acme", &["all"]))
        .await;
    spawn(&node, 404, ROOT, json!({"event": "payroll"})).await;
    // The key may not name the event's tenant, so the child has its parent's.
    node.expect(200, ROOT, "PUT /v1/events/sync", json!({"tenant": "beta"}))
        .await;
    spawn(&node, 204, ROOT, json!({"event": "sync"})).await;
    let report = json!({"attempt": 1, "code": 0, "children": 1});
    node.expect(200, ROOT, "POST /v1/jobs/parent/completed", report)
        .await;
    let page = node
        .expect(200, ROOT, "GET /v1/jobs?parent=parent", json!({}))
        .await;
    assert_eq!(page["items"][0]["tenant"], "acme");
}
