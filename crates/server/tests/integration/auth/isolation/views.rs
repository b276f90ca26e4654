//! What a key with `read: "own"` does see, and the errors that would name another team.

use super::teams::{A, B, populate, submitter, worker};
use super::*;

async fn populated() -> Node {
    let node = secured().await;
    populate(&node).await;
    node
}

async fn read(node: &Node, key: &str, path: &str) -> Value {
    node.expect(200, key, &format!("GET /v1/{path}"), json!({}))
        .await
}

/// Follows the cursors of a list, one item at a time.
async fn list(node: &Node, key: &str, path: &str, field: &str) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let page = read(node, key, &format!("{path}?limit=1{after}")).await;
        let items = page["items"].as_array().expect("items").iter();
        found.extend(items.map(|it| it[field].as_str().expect("a name").to_owned()));
        let Some(cursor) = page["after"].as_str() else {
            return found;
        };
        assert!(!cursor.contains(B), "{path}: {cursor}");
        after = format!("&after={cursor}");
    }
}

#[tokio::test]
async fn lists_have_exactly_the_keys_own_resources() {
    let node = populated().await;
    let tenant_window = "quota:shared/requests/86400s/alpha-tenant";
    let windows = format!("cap:alpha-quota cap:shared event:alpha-solo {tenant_window}");
    for (path, field, expected) in [
        (
            "jobs",
            "id",
            "alpha-failed alpha-running alpha-permit alpha-queued alpha-plain-job",
        ),
        (
            "events",
            "id",
            "alpha-event alpha-plain alpha-private alpha-solo",
        ),
        ("categories", "id", "alpha-category"),
        ("quotas", "name", "alpha-quota shared"),
        ("quotas/shared/tenants", "tenant", "alpha-tenant"),
        (
            "pools",
            "id",
            "cap:alpha-quota cap:plain cap:shared event:alpha-solo",
        ),
        ("pools/cap:shared/tenants", "tenant", "alpha-tenant"),
        ("windows", "id", &windows),
        ("overrides", "id", "cap:alpha-quota"),
        ("backoffs", "id", "cap:shared"),
        ("servers", "id", "alpha-server"),
    ] {
        let found = list(&node, &submitter(A), path, field).await;
        assert_eq!(found.join(" "), expected, "{path}");
    }
    assert_eq!(
        list(&node, &worker(A), "servers", "id").await,
        ["alpha-server"]
    );
    let stream = "GET /v1/stream?topics=pools,pool,jobs&pool=cap:shared";
    let events = Sender::new(&node, &submitter(A))
        .send(stream, &Value::Null)
        .await
        .body;
    for name in [
        "cap:alpha-quota",
        "alpha-running",
        "alpha-queued",
        "alpha-tenant",
    ] {
        assert!(events.contains(name), "{name}: {events}");
    }
    node.expect(403, &submitter(A), "GET /v1/stream?topics=stats", json!({}))
        .await;
}

#[tokio::test]
async fn a_shared_pool_shows_its_totals_but_not_the_other_teams_names() {
    let node = populated().await;
    let (key, reader) = (
        submitter(A),
        node.create_key("all", json!({"role": "viewer"})).await,
    );
    let pool = read(&node, &key, "pools/cap:shared").await;
    assert_eq!((&pool["running"], &pool["waiting"]), (&json!(2), &json!(3)));
    assert_eq!(
        read(&node, &key, "pools/cap:plain").await["head"],
        "<redacted>"
    );
    let job = read(&node, &key, "jobs/alpha-plain-job").await.to_string();
    assert!(job.contains("in another job of the same pool"), "{job}");
    for path in [
        "pools/cap:shared",
        "pools/cap:plain",
        "pools/cap:shared/tenants?sort=backlog&limit=1",
        "quotas/shared/tenants?sort=backlog&limit=1",
        "usage/cap:shared?by=tenant",
        "backoffs?limit=1",
        "jobs/alpha-plain-job",
        "jobs/alpha-plain-job/why",
        "jobs/alpha-queued/why",
    ] {
        let (own, all) = (
            read(&node, &key, path).await,
            read(&node, &reader, path).await,
        );
        assert!(all.to_string().contains(B), "{path}: {all}");
        assert!(!own.to_string().contains(B), "{path}: {own}");
    }
    let usage = read(&node, &key, "usage/cap:shared?by=tenant").await;
    let starts = [&usage["total"], &usage["tenants"][0], &usage["other"]].map(|it| &it["starts"]);
    assert_eq!(json!(starts), json!([2, 1, 1]));
}

#[tokio::test]
async fn another_teams_job_without_a_worker_is_not_named() {
    let node = populated().await;
    let reader = node.create_key("all", json!({"role": "viewer"})).await;
    let limits = json!([
        {"type": "job", "amount": 9, "cap_key": "alpha-rate"},
        {"type": "queue", "amount": 9},
    ]);
    let foreign = json!({"id": format!("{B}-lost"), "targets": [format!("{B}-gone")],
        "tenant": "alpha-tenant", "limits": limits});
    node.expect(201, ROOT, "POST /v1/jobs", foreign).await;
    let own = json!({"id": "alpha-held", "event": "alpha-solo", "limits": limits});
    node.expect(201, &submitter(A), "POST /v1/jobs", own).await;
    for path in ["pools/cap:alpha-rate", "jobs/alpha-held/why"] {
        let all = read(&node, &reader, path).await.to_string();
        assert!(all.contains(&format!("{B}-gone")), "{path}: {all}");
        let own = read(&node, &submitter(A), path).await.to_string();
        assert!(!own.contains(B), "{path}: {own}");
    }
}

#[tokio::test]
async fn errors_name_nothing_of_another_team() {
    let node = populated().await;
    let unlimited = node.create_key("all", json!({"role": "submitter"})).await;
    let own = node
        .create_key("own", json!({"role": "submitter", "read": "own"}))
        .await;
    let typo = "zulu-quota";
    for (status, request, body) in [
        (429, "POST /v1/jobs", json!({"event": "alpha-event"})),
        (429, "POST /v1/quotas/shared/take?timeout_s=1", json!({})),
        (404, "POST /v1/jobs", json!({"quota": typo})),
        (404, "POST /v1/jobs?dry_run=true", json!({"quota": typo})),
        (200, "POST /v1/jobs", json!({"jobs": [{"quota": typo}]})),
        (404, "POST /v1/quotas/zulu-quota/take", json!({})),
        (404, "GET /v1/quotas/zulu-quota", json!({})),
    ] {
        for (key, names_b) in [(&unlimited, true), (&own, false)] {
            let problem = node.expect(status, key, request, body.clone()).await;
            assert_eq!(
                problem.to_string().contains(B),
                names_b,
                "{request}: {problem}"
            );
        }
    }
}

#[tokio::test]
async fn a_taken_id_is_refused_without_naming_its_owner() {
    let node = populated().await;
    let (job, worker_id) = (format!("{B}-queued"), format!("{B}-server"));
    let request = json!({"id": job, "event": "alpha-private"});
    let problem = node
        .expect(403, &submitter(A), "POST /v1/jobs", request)
        .await;
    assert!(
        !problem.to_string().replace(&job, "").contains(B),
        "{problem}"
    );

    // Without `read: "own"`, any worker key may take an ID whose worker is offline and idle.
    let leave = format!("POST /v1/servers/{worker_id}/leave");
    node.expect(200, &worker(B), &leave, json!({"incarnation": 1}))
        .await;
    let put = format!("PUT /v1/servers/{worker_id}");
    let problem = node
        .expect(403, &worker(A), &put, json!({"revision": 0}))
        .await;
    assert!(
        !problem.to_string().replace(&worker_id, "").contains(B),
        "{problem}"
    );
    let poll = format!("POST /v1/servers/{worker_id}/poll");
    node.expect(
        404,
        &worker(A),
        &poll,
        json!({"incarnation": 2, "wait_ms": 0}),
    )
    .await;
}

#[tokio::test]
async fn a_key_without_events_sees_those_of_its_quota_that_no_other_owner_lists() {
    let node = populated().await;
    node.expect(
        200,
        ROOT,
        "PUT /v1/events/common",
        json!({"quota": "shared"}),
    )
    .await;
    let key = json!({"role": "submitter", "read": "own", "capacity_keys": ["shared"]});
    let key = node.create_key("third", key).await;
    assert_eq!(list(&node, &key, "events", "id").await, ["common"]);
    for (event, code) in [
        ("common", Value::Null),
        ("alpha-event", json!("event_missing")),
    ] {
        let request = json!({"event": event, "delay_s": 600});
        let response = node.send_as(&key, "POST /v1/jobs", request).await;
        assert_eq!(response.json()["code"], code, "{event}");
    }
}

#[tokio::test]
async fn a_key_without_targets_gets_no_events_of_a_team_without_keys() {
    let node = populated().await;
    let revoke = format!("DELETE /v1/keys/{B}-submitter");
    node.expect(204, ROOT, &revoke, json!({})).await;
    let event = format!("{B}-event");
    for (id, quotas) in [("bound", json!(["shared"])), ("unbound", json!([]))] {
        let key =
            json!({"role": "submitter", "read": "own", "capacity_keys": quotas, "targets": []});
        let key = node.create_key(id, key).await;
        assert!(list(&node, &key, "events", "id").await.is_empty());
        node.expect(404, &key, &format!("GET /v1/events/{event}"), json!({}))
            .await;
        let request = json!({"event": event, "executor": "caller"});
        let response = node.send_as(&key, "POST /v1/jobs", request).await;
        assert_eq!(response.json()["code"], "event_missing", "{id}");
    }
}

#[tokio::test]
async fn a_worker_sees_another_owners_job_only_while_it_runs_it() {
    let node = secured().await;
    let key = node
        .create_key("w", json!({"role": "worker", "read": "own"}))
        .await;
    node.expect(200, &key, "PUT /v1/servers/w1", json!({}))
        .await;
    // A worker that restarts before its first poll reads its revision.
    read(&node, &key, "servers/w1").await;
    let poll = async |mut body: Value| {
        (body["incarnation"], body["wait_ms"]) = (json!(1), json!(0));
        node.expect(200, &key, "POST /v1/servers/w1/poll", body)
            .await
    };
    poll(json!({})).await;
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "j", "targets": ["w1"]}),
    )
    .await;
    assert_eq!(poll(json!({})).await["launches"][0]["job"], "j");
    let attempts = json!([{"job": "j", "attempt": 1}]);
    let response = poll(json!({"holds": attempts, "started": attempts})).await;
    assert_eq!(response["started"][0]["state"], "active");
    read(&node, &key, "jobs/j").await;
    let response = poll(json!({"completed": [{"job": "j", "attempt": 1, "code": 0}]})).await;
    assert_eq!(response["completed"][0]["state"], "complete");
    node.expect(404, &key, "GET /v1/jobs/j", json!({})).await;
}

#[tokio::test]
async fn pool_metrics_need_a_key_once_a_team_is_isolated() {
    let mut options = required();
    options.metrics_pools = 10;
    let node = Node::configured(1, Start::Bootstrap, options).await;
    node.expect(200, ROOT, "PUT /v1/quotas/vendor", json!({"max": 1}))
        .await;
    let shows_pools = async |key: &str| {
        let response = node.try_as(key, "GET /metrics", json!({})).await;
        let text = String::from_utf8_lossy(&response.bytes);
        assert!(text.contains("fermata_build_info"), "{text}");
        assert_ne!(
            text.contains("cap:vendor"),
            text.contains("fermata_pool_metrics_hidden 1")
        );
        text.contains("cap:vendor")
    };
    assert!(shows_pools("").await);
    let all = node.create_key("all", json!({"role": "viewer"})).await;
    let own = node
        .create_key("own", json!({"role": "viewer", "read": "own"}))
        .await;
    read(&node, &all, "quotas").await;
    for (key, expected) in [("", false), ("wrong", false), (&own, false), (&all, true)] {
        assert_eq!(shows_pools(key).await, expected, "{key}");
    }
}

#[tokio::test]
async fn conditions_and_warnings_keep_teams_apart_under_a_parent() {
    let node = secured().await;
    let put = async |name, body| {
        node.expect(200, ROOT, &format!("PUT /v1/quotas/{name}"), body)
            .await
    };
    // Large enough that one take does not make it run out, even early in a month.
    let mut org = json!({"rates": [{"count": 10_000, "period": "month"}]});
    put("org", org.clone()).await;
    for name in ["mine", B] {
        put(name, json!({"parents": ["org"], "per_tenant": {"max": 9}})).await;
    }
    let key = json!({"id": "a", "role": "submitter", "read": "own", "capacity_keys": ["mine"], "tenants": ["a"]});
    let created = node.expect(201, ROOT, "POST /v1/keys", key).await;
    assert_eq!(created["warnings"][0]["code"], "unprotected_budget");
    let unprotected = org.clone();
    org["per_tenant"] = json!({"rates": [{"count": 1, "period": "month"}]});
    assert_eq!(put("org", org).await["usage"]["warnings"], Value::Null);

    for status in [200, 429] {
        node.expect(
            status,
            ROOT,
            "POST /v1/quotas/mine/take",
            json!({"tenant": B}),
        )
        .await;
    }
    until("the denied tenant in the condition", || async {
        let quota = read(&node, ROOT, "quotas/mine").await;
        (quota["usage"]["condition"]["reasons"][0]["tenant"] == B).then_some(())
    })
    .await;
    let job = json!({"quota": "mine", "tenant": B, "executor": "caller", "lease_s": 600});
    node.expect(201, ROOT, "POST /v1/jobs", job).await;
    let secret = created["secret"].as_str().expect("a secret");
    for path in [
        "quotas",
        "pools",
        "windows",
        "quotas/org/tenants/a",
        "quotas/org/spending",
        "quotas/org/tenants?search=a",
    ] {
        let body = read(&node, secret, path).await;
        assert!(!body.to_string().contains(B), "{path}: {body}");
    }
    assert_eq!(
        read(&node, secret, "quotas/mine").await["usage"]["condition"]["state"],
        "waiting"
    );
    assert_eq!(
        put("org", unprotected).await["usage"]["warnings"][0]["code"],
        "unprotected_budget"
    );
}
