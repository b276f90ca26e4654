//! The restrictions of a submitter key, on every path that uses them (S106, S107, S109).

use super::bindings::{cap, check, rate};
use super::*;

const SUBMIT: &str = "POST /v1/jobs";

fn queued() -> Value {
    json!([{"type": "job", "amount": 99}, {"type": "queue", "amount": 99}])
}

async fn put(node: &Node, path: &str, body: Value) {
    let response = node.send_as(ROOT, &format!("PUT /v1/{path}"), body).await;
    assert!(response.status < 300, "{path}: {response:?}");
}

async fn submitter(node: &Node, id: &str, mut body: Value) -> String {
    body["role"] = json!("submitter");
    node.create_key(id, body).await
}

/// Starts a worker in one group, and returns the ids of the jobs that it is offered.
async fn offered(node: &Node, group: &str) -> Vec<String> {
    put(
        node,
        &format!("servers/{group}1"),
        json!({"groups": [group]}),
    )
    .await;
    let request = format!("POST /v1/servers/{group}1/poll");
    let poll = node
        .expect(200, ROOT, &request, json!({"incarnation": 1, "wait_ms": 0}))
        .await;
    let offers = poll["launches"].as_array().into_iter().flatten();
    let mut jobs = Vec::from_iter(
        offers
            .filter_map(|it| it["job"].as_str())
            .map(str::to_owned),
    );
    jobs.sort();
    jobs
}

#[tokio::test]
async fn restrictions_are_validated_listed_and_audited() {
    let node = secured().await;
    let fields = json!({"read": "own", "targets": [], "tenants": ["t"], "priority_max": -1,
        "unfinished_max": 5, "backoff_max_s": 0});
    let key = submitter(&node, "k", fields.clone()).await;
    submitter(&node, "k", fields.clone()).await;
    let weaker = json!({"id": "k", "role": "submitter", "secret": key});
    node.expect(409, ROOT, "POST /v1/keys", weaker).await;
    let listed = node.expect(200, ROOT, "GET /v1/keys", json!({})).await;
    let session = node.expect(200, &key, "GET /v1/session", json!({})).await;
    let audit = node
        .expect(200, ROOT, "GET /v1/audit?values=true", json!({}))
        .await;
    let mut records = audit["items"].as_array().unwrap().iter();
    let record = records.find(|it| it["target"] == "key:k").unwrap();
    for view in [&listed["items"][0], &session, &record["after"]] {
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(view[name], *value, "{name} in {view}");
        }
    }
    for (role, field, value) in [
        ("admin", "read", json!("own")),
        ("viewer", "read", json!("mine")),
        ("admin", "events", json!(["e"])),
        ("worker", "targets", json!([])),
        ("submitter", "targets", json!(vec!["t"; 33])),
        ("submitter", "groups", json!([])),
        ("submitter", "tenants", json!(vec!["t"; 65])),
        ("submitter", "priority_max", json!(101)),
        ("submitter", "unfinished_max", json!(0)),
        ("viewer", "backoff_max_s", json!(1)),
        ("worker", "backoff_max_s", json!(40 * 86_400)),
    ] {
        let body = json!({"id": "bad", "role": role, field: value});
        assert_eq!(
            node.expect(400, ROOT, "POST /v1/keys", body).await["field"],
            field
        );
    }
    node.expect(204, ROOT, "DELETE /v1/keys/k", json!({})).await;
    let again = node
        .expect(
            201,
            ROOT,
            "POST /v1/keys",
            json!({"id": "k", "role": "viewer"}),
        )
        .await;
    assert_eq!(
        again.get("read"),
        None,
        "a revoked key leaves nothing behind"
    );
}

#[tokio::test]
async fn own_limits_cannot_leave_an_overridden_pool() {
    let node = secured().await;
    let nodes = json!([{"id": "bare", "limits": [cap("ours")]}]);
    put(
        &node,
        "events/e",
        json!({"limits": [cap("ours"), rate("shared")]}),
    )
    .await;
    put(
        &node,
        "events/flow",
        json!({"type": "workflow", "nodes": nodes}),
    )
    .await;
    let bindings = json!({"read": "all", "limits": true, "capacity_keys": ["ours", "spare"], "events": ["flow"]});
    let bound = submitter(&node, "bound", bindings).await;
    let unbound = submitter(&node, "unbound", json!({"limits": true})).await;
    node.expect(201, &bound, SUBMIT, json!({"id": "w", "event": "flow"}))
        .await;
    let own = json!([{"type": "job", "amount": 50}]);
    let leaves = json!({"event": "e", "limits": own});
    let step = json!({"workflow": {"job": "w", "node": "bare"}, "limits": own});
    let moves = json!({"event": "e", "limits": [cap("spare")]});
    let drops = json!({"event": "e", "inherit_rates": false});
    check(&node, &bound, leaves.clone(), Some("limits")).await;
    check(&node, &bound, step, Some("limits")).await;
    for (key, request) in [(&bound, &moves), (&bound, &drops), (&unbound, &leaves)] {
        check(&node, key, request.clone(), None).await;
    }
    put(&node, "overrides/rate:shared", json!({"count": 0})).await;
    check(&node, &bound, drops, Some("inherit_rates")).await;
    put(&node, "overrides/cap:ours", json!({"amount": 0})).await;
    check(&node, &bound, moves, Some("limits")).await;
    check(&node, &unbound, leaves, Some("limits")).await;
    node.expect(
        429,
        &bound,
        SUBMIT,
        json!({"event": "e", "executor": "caller", "limits": [cap("ours")]}),
    )
    .await;
}

#[tokio::test]
async fn submission_escapes_no_pause_or_override_above_its_pool() {
    let node = secured().await;
    let (child, max) = (json!({"parents": ["org"]}), json!({"amount": 0}));
    for (path, body) in [
        ("quotas/org", json!({})),
        ("quotas/ours", child.clone()),
        ("quotas/sibling", child),
        ("quotas/spare", json!({})),
        (
            "events/e",
            json!({"quota": "ours", "limits": [rate("shared")]}),
        ),
        ("events/bare", json!({})),
    ] {
        put(&node, path, body).await;
    }
    let free = submitter(&node, "free", json!({"limits": true})).await;
    let plain = submitter(&node, "plain", json!({})).await;
    let into = |quota: &str| json!({"event": "e", "quota": quota, "tenant": "acme"});
    let keyed = json!({"event": "e", "limits": [cap("other")]});
    let drops = json!({"event": "e", "inherit_rates": false});
    let bare = json!({"event": "bare", "quota": "spare"});
    for (path, key, request, field) in [
        ("pauses/cap:ours", &free, into("spare"), Some("limits")),
        ("pauses/cap:ours", &free, keyed, Some("limits")),
        ("pauses/cap:org", &free, into("spare"), Some("limits")),
        ("overrides/cap:org", &free, into("spare"), Some("limits")),
        (
            "pauses/quota:ours%2F*%2F*%2Facme",
            &free,
            into("sibling"),
            Some("limits"),
        ),
        ("pauses/rate:shared", &free, drops, Some("inherit_rates")),
        ("overrides/event:bare", &plain, bare.clone(), Some("limits")),
        // These pauses still stop the job.
        ("pauses/cap:org", &free, into("sibling"), None),
        ("pauses/event:bare", &plain, bare, None),
    ] {
        let dry_run = async |status| {
            node.expect(status, key, "POST /v1/jobs?dry_run=true", request.clone())
                .await
        };
        dry_run(200).await;
        put(
            &node,
            path,
            if path.starts_with("pauses") {
                json!({})
            } else {
                max.clone()
            },
        )
        .await;
        let response = node
            .expect(field.map_or(201, |_| 403), key, SUBMIT, request.clone())
            .await;
        assert_eq!(response["field"], json!(field), "{path}");
        node.send_as(ROOT, &format!("DELETE /v1/{path}"), json!({}))
            .await;
    }
}

#[tokio::test]
async fn replacing_a_waiting_job_needs_no_room_under_unfinished_max() {
    let node = secured().await;
    put(&node, "events/e", json!({"limits": queued()})).await;
    let key = submitter(&node, "k", json!({"unfinished_max": 1})).await;
    let replace = |key: &str| json!({"event": "e", "dedup_key": key, "replace": true});
    let dry_run = "POST /v1/jobs?dry_run=true";
    for (status, request, dedup_key) in [
        (201, SUBMIT, "a"),
        (200, dry_run, "a"),
        (201, SUBMIT, "a"),
        (429, dry_run, "b"),
        (429, SUBMIT, "b"),
    ] {
        node.expect(status, &key, request, replace(dedup_key)).await;
    }
    let batch = json!({"jobs": [replace("a"), replace("a"), replace("b")]});
    for request in [dry_run, SUBMIT] {
        let response = node.expect(200, &key, request, batch.clone()).await;
        let refused =
            [0, 1, 2].map(|item| response["results"][item].to_string().contains("queue_full"));
        assert_eq!(refused, [false, false, true], "{response}");
    }
}

#[tokio::test]
async fn workflow_steps_inherit_targets() {
    let node = secured().await;
    put(&node, "events/anywhere", json!({"limits": queued()})).await;
    put(
        &node,
        "events/on-b",
        json!({"limits": queued(), "targets": ["b"]}),
    )
    .await;
    let nodes = json!([{"id": "bare", "limits": queued()}, {"id": "anywhere", "event": "anywhere"},
        {"id": "on-b", "event": "on-b"}]);
    put(
        &node,
        "events/flow",
        json!({"type": "workflow", "nodes": nodes, "targets": ["a"]}),
    )
    .await;
    node.expect(201, ROOT, SUBMIT, json!({"id": "w", "event": "flow"}))
        .await;
    for step in ["anywhere", "bare", "on-b"] {
        node.expect(
            201,
            ROOT,
            SUBMIT,
            json!({"id": step, "workflow": {"job": "w", "node": step}}),
        )
        .await;
    }
    assert_eq!(offered(&node, "b").await, ["on-b"]);
    assert_eq!(offered(&node, "a").await, ["anywhere", "bare"]);
}

#[tokio::test]
async fn jobs_run_only_on_the_keys_targets() {
    let node = secured().await;
    for (id, targets) in [
        ("any", json!([])),
        ("both", json!(["b", "a"])),
        ("on-b", json!(["b"])),
    ] {
        put(
            &node,
            &format!("events/{id}"),
            json!({"limits": queued(), "targets": targets}),
        )
        .await;
    }
    let nodes = json!([{"id": "n", "limits": queued()}]);
    put(
        &node,
        "events/flow",
        json!({"type": "workflow", "nodes": nodes}),
    )
    .await;
    let key = submitter(
        &node,
        "k",
        json!({"targets": ["a"], "events": ["any", "both", "on-b", "flow"]}),
    )
    .await;
    let permits = submitter(&node, "permits", json!({"targets": []})).await;
    for (key, request, field) in [
        (
            &key,
            json!({"event": "any", "targets": ["a", "b"]}),
            "targets",
        ),
        (&key, json!({"event": "on-b", "targets": []}), "targets"),
        (&permits, json!({"event": "any", "targets": []}), "executor"),
    ] {
        check(&node, key, request, Some(field)).await;
    }
    let problem = node
        .expect(403, &key, SUBMIT, json!({"event": "on-b"}))
        .await;
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains("the event's target \"b\""), "{detail}");
    check(&node, &permits, json!({}), None).await;
    node.expect(201, &key, SUBMIT, json!({"id": "any", "event": "any"}))
        .await;
    let jobs = json!([{"id": "both", "event": "both"}, {"id": "chosen", "event": "any", "targets": ["a"]},
        {"id": "w", "event": "flow"}, {"id": "step", "workflow": {"job": "w", "node": "n"}}]);
    node.expect(200, &key, SUBMIT, json!({"jobs": jobs})).await;
    assert!(offered(&node, "b").await.is_empty());
    assert_eq!(offered(&node, "a").await, ["any", "both", "chosen", "step"]);
}

#[tokio::test]
async fn tenants_and_priorities_are_checked_or_filled_in() {
    let node = secured().await;
    let rates = json!([{"count": 1, "per_seconds": 3_600, "style": "sliding"}]);
    put(&node, "quotas/q", json!({"per_tenant": {"rates": rates}})).await;
    put(&node, "events/urgent", json!({"priority": 50})).await;
    let key = submitter(
        &node,
        "k",
        json!({"tenants": ["a", "a2"], "priority_max": -1}),
    )
    .await;
    let none = submitter(&node, "none", json!({"tenants": []})).await;
    check(&node, &key, json!({"tenant": "a2", "priority": -5}), None).await;
    check(&node, &key, json!({"tenant": "b"}), Some("tenant")).await;
    check(&node, &none, json!({"tenant": "a"}), Some("tenant")).await;
    check(&node, &key, json!({"priority": 0}), Some("priority")).await;
    let job = node
        .expect(
            201,
            &key,
            SUBMIT,
            json!({"event": "urgent", "executor": "caller"}),
        )
        .await;
    assert_eq!(
        (&job["tenant"], &job["priority"], &job["owner"]),
        (&json!("a"), &json!(-1), &json!("k"))
    );
    let (take, charge) = ("POST /v1/quotas/q/take", "POST /v1/quotas/q/charge");
    for (request, field, value) in [
        (take, "tenant", json!("b")),
        (take, "priority", json!(0)),
        (charge, "tenant", json!("b")),
    ] {
        assert_eq!(
            node.expect(403, &key, request, json!({field: value})).await["field"],
            field
        );
    }
    node.expect(200, &key, charge, json!({})).await;
    node.expect(429, &key, take, json!({})).await;
    node.expect(429, ROOT, take, json!({"tenant": "a"})).await;
    node.expect(200, &key, take, json!({"tenant": "a2"})).await;
}

#[tokio::test]
async fn unfinished_max_counts_all_jobs_of_the_owner() {
    let node = secured().await;
    put(&node, "quotas/free", json!({})).await;
    put(
        &node,
        "quotas/spent",
        json!({"rates": [{"count": 1, "per_seconds": 3_600, "style": "sliding"}]}),
    )
    .await;
    node.expect(200, ROOT, "POST /v1/quotas/spent/take", json!({}))
        .await;
    let key = submitter(&node, "k", json!({"unfinished_max": 2})).await;
    let sibling = submitter(&node, "sibling", json!({"owner": "k"})).await;
    let other = submitter(&node, "other", json!({"unfinished_max": 2})).await;
    let delayed = |id: &str| json!({"id": id, "delay_s": 3_600});
    node.expect(201, &sibling, SUBMIT, delayed("1")).await;
    for request in ["POST /v1/jobs?dry_run=true", SUBMIT] {
        let batch = json!({"jobs": [delayed("2"), delayed("3"), delayed("2")]});
        let batch = node.expect(200, &key, request, batch).await;
        let codes = [0, 1, 2].map(|at| batch["results"][at]["problem"]["code"].as_str());
        assert_eq!(codes, [None, Some("queue_full"), None], "{request}");
    }
    for (request, body) in [
        ("POST /v1/jobs?dry_run=true", delayed("3")),
        (SUBMIT, delayed("3")),
        ("POST /v1/quotas/spent/take?timeout_s=60", json!({})),
    ] {
        let problem = node.expect(429, &key, request, body).await;
        assert!(
            problem["detail"]
                .as_str()
                .unwrap()
                .contains("unfinished_max"),
            "{problem}"
        );
        assert_eq!(problem["retry_after_ms"], 1_000);
    }
    node.expect(
        200,
        &key,
        "POST /v1/quotas/free/take?timeout_s=60",
        json!({}),
    )
    .await;
    node.expect(201, &other, SUBMIT, delayed("others")).await;
    node.expect(200, &key, "POST /v1/jobs/1/cancel", json!({}))
        .await;
    node.expect(201, &key, SUBMIT, delayed("3")).await;
}

#[tokio::test]
async fn backoffs_are_shortened_and_name_their_key() {
    let node = secured().await;
    let short = submitter(
        &node,
        "short",
        json!({"limits": true, "backoff_max_s": 100}),
    )
    .await;
    let never = submitter(&node, "never", json!({"limits": true, "backoff_max_s": 0})).await;
    let worker = node
        .create_key("w", json!({"role": "worker", "backoff_max_s": 200}))
        .await;
    let day = json!({"for_s": 86_400});
    node.expect(
        200,
        &short,
        "POST /v1/windows/cap:explicit/backoff",
        day.clone(),
    )
    .await;
    node.expect(403, &never, "POST /v1/windows/cap:never/backoff", day)
        .await;
    let throttled = json!({"retry_after_s": 86_400});
    for (key, id) in [(&short, "caller"), (&never, "never")] {
        let request = json!({"id": id, "executor": "caller", "confirm": true, "limits": [cap(id)]});
        node.expect(201, key, SUBMIT, request).await;
        let report = json!({"attempt": 1, "code": 1, "throttled": throttled});
        node.expect(200, key, &format!("POST /v1/jobs/{id}/completed"), report)
            .await;
    }
    let poll = "POST /v1/servers/s/poll";
    node.expect(200, &worker, "PUT /v1/servers/s", json!({}))
        .await;
    node.expect(200, &worker, poll, json!({"incarnation": 1, "wait_ms": 0}))
        .await;
    for (key, id) in [(&*short, "launcher"), (ROOT, "worker")] {
        node.expect(201, key, SUBMIT, json!({"id": id, "limits": [cap(id)]}))
            .await;
        let started = json!([{"job": id, "attempt": 1}]);
        let completed = json!([{"job": id, "attempt": 1, "code": 1, "throttled": throttled}]);
        let reports =
            json!({"incarnation": 1, "wait_ms": 0, "started": started, "completed": completed});
        node.expect(200, &worker, poll, reports).await;
    }
    let backoffs = node.expect(200, ROOT, "GET /v1/backoffs", json!({})).await;
    let shown = backoffs["items"].as_array().unwrap().iter().map(|it| {
        let hundreds = it["remaining_ms"].as_u64().unwrap().div_ceil(100_000);
        (
            it["id"].as_str().unwrap(),
            it["key"].as_str().unwrap(),
            hundreds * 100,
        )
    });
    let expected = [
        ("cap:caller", "short", 100),
        ("cap:explicit", "short", 100),
        ("cap:launcher", "w", 100),
        ("cap:worker", "w", 200),
    ];
    assert_eq!(Vec::from_iter(shown), expected);
}

#[tokio::test]
async fn a_key_with_a_backoff_limit_backs_off_only_its_quotas() {
    let node = secured().await;
    for quota in ["quotas/ours", "quotas/theirs"] {
        put(&node, quota, json!({})).await;
    }
    let capped = json!({"capacity_keys": ["ours"], "backoff_max_s": 60, "read": "own"});
    let capped = submitter(&node, "capped", capped).await;
    let uncapped = submitter(&node, "uncapped", json!({"capacity_keys": ["ours"]})).await;
    let unbound = submitter(&node, "unbound", json!({"backoff_max_s": 60})).await;
    let back_off = async |status: u16, key: &str, scope: &str| {
        let request = format!("POST /v1/windows/{scope}/backoff");
        node.expect(status, key, &request, json!({"for_s": 3_600}))
            .await
    };
    for (key, scope) in [
        (&capped, "cap:theirs"),
        (&capped, "rate:ours"),
        (&uncapped, "cap:ours"),
        (&unbound, "cap:ours"),
    ] {
        back_off(403, key, scope).await;
    }
    let backoff = back_off(200, &capped, "cap:ours").await;
    let remaining_ms = backoff["remaining_ms"].as_u64().unwrap();
    assert!((1..=60_000).contains(&remaining_ms), "{backoff}");
}

#[tokio::test]
async fn a_malformed_restriction_gets_its_field_and_what_is_allowed() {
    let node = secured().await;
    for (field, value, allowed) in [
        ("read", json!(5), "`all`, `bound` or `own`"),
        ("unfinished_max", json!(-1), "from 1 to 10000000"),
        ("backoff_max_s", json!(-1), "from 0 to 2764800"),
        ("targets", json!("x"), "at most 32"),
    ] {
        let body = json!({"id": "bad", "role": "submitter", field: value});
        let problem = node.expect(400, ROOT, "POST /v1/keys", body).await;
        assert_eq!(problem["field"], field);
        assert!(
            problem["detail"].as_str().unwrap().contains(allowed),
            "{problem}"
        );
    }
    let key = submitter(&node, "k", json!({"read": null, "unfinished_max": null})).await;
    node.expect(200, &key, "GET /v1/stats", json!({})).await;
}
