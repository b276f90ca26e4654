//! Keys of one owner that are each kept to their tenant (S230).
//!
//! The tenants share all events and quotas. Every ID, parameter and output of a tenant contains its name.

use super::teams::{A, B};
use super::walk::walk_as;
use super::*;

/// The event that the walk's example requests name.
const EVENT: &str = "alpha-private";

async fn cluster() -> Node {
    let node = secured().await;
    let rates = json!([{"count": 1_000_000, "per_seconds": 86400, "style": "sliding"}]);
    let nodes = json!([{"id": "first", "event": "of-b"}, {"id": "second", "event": "of-a", "after": ["first"]}]);
    for (path, body) in [
        (
            "settings",
            json!({"server_timeout_s": 3600, "start_timeout_s": 3600}),
        ),
        (
            "quotas/shared",
            json!({"max": 2, "queue": 100, "rates": rates, "per_tenant": {"rates": rates}}),
        ),
        ("events/alpha-private", json!({"quota": "shared"})),
        ("events/free", json!({})),
        ("events/of-a", json!({"tenant": format!("{A}-tenant")})),
        ("events/of-b", json!({"tenant": format!("{B}-tenant")})),
        (
            "events/flow",
            json!({"type": "workflow", "run": "cluster", "nodes": nodes}),
        ),
        ("servers/w", json!({"groups": ["alpha-group"]})),
    ] {
        node.expect(200, ROOT, &format!("PUT /v1/{path}"), body)
            .await;
    }
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, ROOT, "POST /v1/servers/w/poll", poll)
        .await;
    node
}

/// A submitter of the owner `shop` with these further fields.
async fn shop_key(node: &Node, id: &str, mut key: Value) -> String {
    (key["role"], key["owner"]) = (json!("submitter"), json!("shop"));
    node.create_key(id, key).await
}

async fn tenant_key(node: &Node, team: &str) -> String {
    shop_key(node, team, json!({"tenants": [format!("{team}-tenant")]})).await
}

async fn report(node: &Node, job: &str, action: &str, mut body: Value) {
    body["attempt"] = json!(1);
    let request = format!("POST /v1/jobs/{job}/{action}");
    let response = node.send_as(ROOT, &request, body).await;
    assert!(response.status < 300, "{request}: {}", response.json());
}

async fn run(node: &Node, job: &str, end: Value) {
    report(node, job, "started", json!({})).await;
    report(node, job, "completed", end).await;
}

async fn add_jobs(node: &Node, team: &str, key: &str) {
    let submit = async |name: &str, event: &str| {
        let id = format!("{team}-{name}");
        let job = json!({"id": id, "event": event, "params": {"secret": team}});
        node.expect(201, key, "POST /v1/jobs", job).await;
        id
    };
    run(
        node,
        &submit("failed", "free").await,
        json!({"code": 1, "description": team}),
    )
    .await;
    run(
        node,
        &submit("plain-job", "free").await,
        json!({"code": 0, "value": team}),
    )
    .await;
    report(node, &submit("running", EVENT).await, "started", json!({})).await;
}

async fn ids(node: &Node, key: &str, query: &str) -> Vec<String> {
    let page = node
        .expect(200, key, &format!("GET /v1/jobs{query}"), json!({}))
        .await;
    let jobs = page["items"].as_array().expect("a list").iter();
    jobs.map(|job| job["id"].as_str().expect("an ID").to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_route_reveals_or_changes_a_job_of_another_tenant() {
    let node = cluster().await;
    // Without `targets`, the walk's own jobs could name B's and then show them.
    let a = json!({"tenants": [format!("{A}-tenant")], "targets": ["alpha-group"]});
    let (a, b) = (shop_key(&node, A, a).await, tenant_key(&node, B).await);
    add_jobs(&node, B, &b).await;
    add_jobs(&node, A, &a).await;
    for (team, key) in [(B, &b), (A, &a)] {
        let job = json!({"id": format!("{team}-queued"), "event": EVENT});
        node.expect(201, key, "POST /v1/jobs", job).await;
    }
    // A cancellation of A's running job would otherwise start B's queued one.
    node.expect(200, ROOT, "PUT /v1/pauses/shared", json!({}))
        .await;
    let of_b = format!("GET /v1/jobs?tenant={B}-tenant");
    let before = node.expect(200, &b, &of_b, json!({})).await;
    assert_eq!(before["items"].as_array().unwrap().len(), 4);
    assert_eq!(ids(&node, &a, "").await.len(), 4);
    for path in [
        "quotas/shared",
        "events/free",
        "usage/cap:shared",
        "pools/cap:shared",
    ] {
        node.expect(200, &a, &format!("GET /v1/{path}"), json!({}))
            .await;
    }
    for (request, count) in [
        ("POST /v1/retry", "retried"),
        ("POST /v1/failures/dismiss", "dismissed"),
    ] {
        let progress = node
            .expect(200, &a, request, json!({"dry_run": true}))
            .await;
        assert_eq!(progress[count], 1, "{request}");
    }

    let document = node.get("/openapi.json").await.json();
    walk_as(&Sender::new(&node, &a), &document).await;
    assert_eq!(node.expect(200, &b, &of_b, json!({})).await, before);
}

#[tokio::test]
async fn repeats_and_idempotency_keys_stay_within_a_tenant() {
    let node = cluster().await;
    let (a, b) = (tenant_key(&node, A).await, tenant_key(&node, B).await);
    let job = json!({"id": "order", "event": "free", "delay_s": 3600, "dedup_key": "k"});
    node.expect(201, &b, "POST /v1/jobs", job.clone()).await;
    let problem = node.expect(403, &a, "POST /v1/jobs", job.clone()).await;
    assert!(!problem.to_string().contains(B), "{problem}");
    let mut duplicate = job;
    duplicate["id"] = json!("again");
    for _ in 0..2 {
        let joined = node.send_as(&b, "POST /v1/jobs", duplicate.clone()).await;
        assert_eq!(joined.json()["id"], "order", "{}", joined.json());
    }

    let c = tenant_key(&node, "third").await;
    for (team, key) in [(A, &a), (B, &b), ("third", &c)].repeat(2) {
        let bearer = format!("Bearer {key}");
        let headers = [("authorization", &*bearer), ("idempotency-key", "order-1")];
        let job = json!({"event": "free"});
        let response = node
            .json(http::Method::POST, "/v1/jobs", &headers, job)
            .await;
        assert_eq!(response.json()["tenant"], format!("{team}-tenant"));
    }
    assert_eq!(ids(&node, ROOT, "").await.len(), 4);
}

#[tokio::test]
async fn children_and_steps_of_another_tenant_are_hidden() {
    let node = cluster().await;
    let (a, backend) = (
        tenant_key(&node, A).await,
        shop_key(&node, "backend", json!({})).await,
    );
    let starting = async |parent: &str, count: usize| {
        let query = format!("?parent={parent}&state=starting");
        let all = async || Some(ids(&node, ROOT, &query).await).filter(|it| it.len() == count);
        until("starting jobs", all).await
    };
    let sender = Sender::new(&node, &a);
    let read = async |path: String| {
        let reply = sender
            .send(&format!("GET /v1/jobs{path}"), &Value::Null)
            .await;
        assert!(
            reply.status == 200 && !reply.body.contains(B),
            "{path}: {reply:?}"
        );
    };

    node.expect(
        201,
        &backend,
        "POST /v1/jobs",
        json!({"id": "p", "event": "of-a"}),
    )
    .await;
    report(&node, "p", "started", json!({})).await;
    let children = json!([{"event": "of-b", "params": B}, {"event": "free"}]);
    report(
        &node,
        "p",
        "children",
        json!({"offset": 0, "children": children}),
    )
    .await;
    report(&node, "p", "completed", json!({"code": 0, "children": 2})).await;
    let children = starting("p", 2).await;
    run(&node, &children[0], json!({"code": 1, "description": B})).await;
    for path in ["/p", "/p/children", "/p/why", "?parent=p"] {
        read(path.to_owned()).await;
    }
    assert_eq!(ids(&node, &a, "?parent=p").await, children[1..]);

    node.expect(
        201,
        &backend,
        "POST /v1/jobs",
        json!({"id": "r", "event": "flow"}),
    )
    .await;
    run(
        &node,
        &starting("r", 1).await[0],
        json!({"code": 0, "value": B}),
    )
    .await;
    let step = starting("r", 1).await.remove(0);
    run(&node, &step, json!({"code": 1})).await;
    for path in [format!("/{step}"), format!("/{step}/steps")] {
        read(path).await;
    }
    node.expect(404, &a, "GET /v1/jobs/r", json!({})).await;
    let rerun = format!("POST /v1/jobs/{step}/retry");
    node.expect(400, &a, &rerun, json!({})).await;
    node.expect(201, &backend, &rerun, json!({})).await;
    node.expect(409, &a, &rerun, json!({})).await;
}

#[tokio::test]
async fn read_decides_which_jobs_a_key_with_tenants_sees() {
    let node = cluster().await;
    let backend = shop_key(&node, "backend", json!({})).await;
    for (key, id, tenant) in [
        (&*backend, "acme", json!("acme")),
        (&*backend, "beta", json!("beta")),
        (&*backend, "none", Value::Null),
        (ROOT, "admins", json!("acme")),
    ] {
        let job = json!({"id": id, "event": "free", "tenant": tenant});
        node.expect(201, key, "POST /v1/jobs", job).await;
    }
    let cases: [(Value, &[&str]); 6] = [
        (json!({"tenants": ["acme"]}), &["acme"]),
        (json!({"tenants": ["acme"], "events": ["free"]}), &["acme"]),
        (
            json!({"tenants": ["acme", "beta"], "read": "bound"}),
            &["acme", "beta"],
        ),
        (json!({"tenants": []}), &["none"]),
        (
            json!({"tenants": ["acme"], "read": "own"}),
            &["acme", "none"],
        ),
        (
            json!({"tenants": ["acme"], "read": "all"}),
            &["acme", "beta", "none", "admins"],
        ),
    ];
    for (at, (fields, seen)) in cases.into_iter().enumerate() {
        let key = shop_key(&node, &format!("key-{at}"), fields.clone()).await;
        assert_eq!(ids(&node, &key, "").await, seen, "{fields}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_format_gives_no_key_that_leaks_in_silence_and_an_upgrade_changes_none() {
    let node = Node::held_with(required()).await;
    let mut key = json!({"id": "acme", "role": "submitter", "owner": "shop", "tenants": ["acme"], "secret": secret("acme")});
    let problem = node.expect(409, ROOT, "POST /v1/keys", key.clone()).await;
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("cluster upgrade")
    );
    key["read"] = json!("own");
    let created = node.expect(201, ROOT, "POST /v1/keys", key.clone()).await;
    assert_eq!(created["warnings"][0]["code"], "other_tenants");

    let backend =
        json!({"id": "backend", "role": "submitter", "owner": "shop", "secret": secret("backend")});
    node.expect(201, ROOT, "POST /v1/keys", backend).await;
    let job = json!({"id": "beta", "tenant": "beta", "delay_s": 3600});
    node.expect(201, &secret("backend"), "POST /v1/jobs", job)
        .await;
    node.expect(200, ROOT, "POST /v1/cluster/upgrade", json!({}))
        .await;
    node.expect(201, ROOT, "POST /v1/keys", key).await;
    assert_eq!(ids(&node, &secret("acme"), "").await, ["beta"]);
}
