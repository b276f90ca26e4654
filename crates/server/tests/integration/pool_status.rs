//! The status and flow of pools, lists that put trouble first, and override warnings (S105).

use serde_json::{Value, json};

use crate::harness::{self, Node};
use crate::stream::first;

async fn node() -> Node {
    let node = harness::single_node().await;
    put(&node, "settings", json!({"start_timeout_s": 3600})).await;
    node
}

async fn put(node: &Node, path: &str, body: Value) {
    let response = node.put(&format!("/v1/{path}"), body).await;
    assert_eq!(response.status, 200, "{path}: {}", response.json());
}

async fn get(node: &Node, path: &str) -> Value {
    let response = node.get(&format!("/v1/{path}")).await;
    assert_eq!(response.status, 200, "{path}: {}", response.json());
    response.json()
}

/// Submits `{prefix}0`, `{prefix}1` and so on, for the caller unless they have targets.
async fn submit(node: &Node, prefix: &str, count: usize, fields: Value) {
    let jobs = Vec::from_iter((0..count).map(|number| {
        let mut job = fields.clone();
        job["id"] = format!("{prefix}{number}").into();
        if job["targets"].is_null() {
            (job["executor"], job["lease_s"]) = ("caller".into(), 3600.into());
        }
        job
    }));
    let response = node.post("/v1/jobs", json!({"jobs": jobs})).await.json();
    let results = response["results"].as_array().expect("results");
    assert!(results.iter().all(|it| it["status"] == 201), "{response}");
}

fn column<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    let items = list.as_array().expect("a list").iter();
    items.map(|it| it[field].as_str().expect("text")).collect()
}

/// Reads a list in pages of two.
async fn paged(node: &Node, path: &str, field: &str) -> Vec<String> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let page = get(node, &format!("{path}&limit=2{after}")).await;
        all.extend(column(&page["items"], field).into_iter().map(str::to_owned));
        match page["after"].as_str() {
            Some(cursor) => after = format!("&after={cursor}"),
            None => return all,
        }
    }
}

fn slots(key: &str, amount: u32) -> Value {
    json!([{"type": "job", "cap_key": key, "amount": amount}, {"type": "queue", "amount": 99}])
}

/// The events `a` and `b` share `cap:llm`, whose bucket has 300 tokens left for jobs that cost 3,000.
async fn throttled() -> Node {
    let node = node().await;
    let mut limits = slots("llm", 50);
    let bucket = json!({"type": "rate", "key": "t", "count": 30_000, "per_seconds": 3600,
        "style": "sliding", "mode": "wait"});
    limits.as_array_mut().expect("a list").push(bucket);
    for event in ["a", "b", "idle"] {
        put(&node, &format!("events/{event}"), json!({"limits": limits})).await;
    }
    submit(
        &node,
        "x",
        1,
        json!({"event": "a", "cost": {"rate:t": 29_700}}),
    )
    .await;
    submit(
        &node,
        "j",
        30,
        json!({"event": "b", "cost": {"rate:t": 3_000}}),
    )
    .await;
    node
}

#[tokio::test]
async fn bucket_with_too_few_units_left_is_throttled() {
    let node = throttled().await;
    let pool = get(&node, "pools/cap:llm").await;
    assert_eq!(pool["status"], "throttled");
    let why = "the next job needs 3000 units of rate:t, which has 300 left";
    assert_eq!(pool["status_detail"], why);
    assert_eq!(pool["events"], json!(["a", "b"]));
    assert_eq!(pool["head_without_tenant"], "j0");
    assert_eq!(pool["flow"]["drain"], "draining");
    assert_eq!(get(&node, "windows/rate:t").await["status"], "throttled");
    let impact = get(&node, "pools/cap:llm/impact").await;
    assert_eq!(impact["events"], json!(["a", "b", "idle"]));

    let (head, last) = (
        get(&node, "jobs/j0/why").await,
        get(&node, "jobs/j29/why").await,
    );
    assert_eq!(pool["next_start_at"], head["earliest_at"]);
    assert!(last["earliest_at"].as_str() > head["earliest_at"].as_str());
    assert!(last["estimated_at"].as_str() >= last["earliest_at"].as_str());
    assert_eq!(last["estimated_at"], pool["flow"]["drains_at"]);

    let event = first(&node, "pools", "search=llm").await;
    assert_eq!(event["in_trouble"], 2);
    assert_eq!(event["rows"][0]["flow"]["drains_at"], last["estimated_at"]);
    let bucket = &first(&node, "pool", "pool=rate:t").await["row"];
    assert_eq!(bucket["status"], "throttled");
    assert_eq!(bucket["flow"]["drain"], "draining");
}

#[tokio::test]
async fn pools_in_trouble_come_first() {
    let node = throttled().await;
    for (key, jobs) in [("a-fine", 1), ("b-few", 2), ("c-many", 5), ("d-paused", 2)] {
        submit(&node, key, jobs, json!({"limits": slots(key, 1)})).await;
    }
    submit(&node, "own", 3, json!({})).await;
    put(&node, "overrides/cap:d-paused", json!({"amount": 0})).await;
    let nobody = json!({"limits": slots("e-nobody", 1), "targets": ["none"]});
    submit(&node, "nobody", 1, nobody).await;
    let expected = [
        ("cap:e-nobody", "no_server"),
        ("cap:d-paused", "paused"),
        ("cap:llm", "throttled"),
        ("cap:c-many", "saturated"),
        ("cap:b-few", "saturated"),
        ("cap:a-fine", "ok"),
        ("job:own0", "ok"),
        ("job:own1", "ok"),
        ("job:own2", "ok"),
    ];
    let (mut ids, statuses) = (expected.map(|it| it.0), expected.map(|it| it.1));
    assert_eq!(paged(&node, "pools?sort=status", "id").await, ids);
    assert_eq!(paged(&node, "pools?sort=status", "status").await, statuses);
    let rows = &first(&node, "pools", "sort=status&search=cap:").await["rows"];
    assert_eq!(column(rows, "id"), ids[..6]);
    assert_eq!(rows[1]["flow"]["drain"], "not_draining");
    ids.sort_unstable();
    assert_eq!(paged(&node, "pools?sort=id", "id").await, ids);
    for (query, field) in [("sort=size", "sort"), ("sort=status&after=cap:a", "after")] {
        let response = node.get(&format!("/v1/pools?{query}")).await;
        assert_eq!(response.status, 400);
        assert_eq!(response.json()["field"], field);
    }
}

#[tokio::test]
async fn pool_with_only_failures_left_is_listed() {
    let node = node().await;
    put(&node, "servers/s1", json!({})).await;
    node.poll(json!({})).await;
    let job = json!({"limits": slots("crm", 5), "targets": ["s1"]});
    submit(&node, "f", 1, job).await;
    let held = json!([{"job": "f0", "attempt": 1}]);
    node.poll(json!({"holds": held, "started": held})).await;
    let failed = json!([{"job": "f0", "attempt": 1, "code": 3}]);
    node.poll(json!({"holds": held, "completed": failed})).await;
    let pool = get(&node, "pools/cap:crm").await;
    assert_eq!(pool["status"], "failing");
    assert_eq!(pool["recent_failures"], 1);
    for list in ["pools", "pools?sort=status"] {
        assert_eq!(get(&node, list).await["items"], json!([pool]));
    }
    let event = first(&node, "pools", "").await;
    assert_eq!(event["recent_failures"], 1);
    assert_eq!(column(&event["rows"], "status"), ["failing"]);
    let detail = first(&node, "pool", "pool=cap:crm").await;
    assert_eq!(detail["row"]["recent_failures"], 1);

    // Failures need a person, so they sort above a backlog, whose reason replaces them as the status.
    submit(&node, "z", 2, json!({"limits": slots("z", 1)})).await;
    let ids = paged(&node, "pools?sort=status", "id").await;
    assert_eq!(ids, ["cap:crm", "cap:z"]);
    submit(&node, "w", 6, json!({"limits": slots("crm", 5)})).await;
    let pool = get(&node, "pools/cap:crm").await;
    assert_eq!(pool["status"], "saturated");
    let why = "all slots are taken; 1 job failed in the last 24 hours";
    assert_eq!(pool["status_detail"], why);
}

#[tokio::test]
async fn status_detail_names_the_limits_on_which_jobs_disagree() {
    let node = node().await;
    submit(&node, "a", 2, json!({"limits": slots("crm", 1)})).await;
    submit(&node, "b", 1, json!({"limits": slots("crm", 9)})).await;
    let pool = get(&node, "pools/cap:crm").await;
    let why = "all slots are taken; jobs disagree on amount (1 versus 9)";
    assert_eq!(pool["status_detail"], why);
    assert_eq!(pool["flow"]["drain"], "unknown");
}

#[tokio::test]
async fn tenants_are_sorted_by_backlog() {
    let node = node().await;
    put(&node, "quotas/q", json!({"max": 1})).await;
    submit(&node, "first", 1, json!({"quota": "q"})).await;
    for (tenant, jobs) in [("a", 1), ("b", 2), ("c", 2), ("d", 2), ("z", 7)] {
        submit(&node, tenant, jobs, json!({"quota": "q", "tenant": tenant})).await;
    }
    let largest = ["z", "b", "c", "d", "a"];
    for list in ["pools/cap:q", "quotas/q"] {
        let by_backlog = format!("{list}/tenants?sort=backlog");
        assert_eq!(paged(&node, &by_backlog, "tenant").await, largest);
        let page = get(&node, &format!("{list}/tenants")).await;
        assert_eq!(column(&page["items"], "tenant"), ["a", "b", "c", "d", "z"]);
    }
    let detail = first(&node, "pool", "pool=cap:q").await;
    assert_eq!(column(&detail["tenant_queues"], "tenant"), largest);
    let usage = &get(&node, "quotas/q").await["usage"];
    assert_eq!(usage["status"], "saturated");
    assert_eq!(usage["flow"]["drain"], "unknown");
    let turn = json!({"job": "a0", "tenant": "a"});
    assert_eq!(get(&node, "jobs/z0/why").await["turn"], turn);
    assert!(get(&node, "jobs/a0/why").await["turn"].is_null());
}

#[tokio::test]
async fn weight_that_fits_no_worker_blocks_its_pool() {
    let node = node().await;
    put(&node, "servers/s1", json!({"max_jobs": 4})).await;
    let mut limits = slots("big", 5);
    limits[0]["weight"] = 5.into();
    submit(&node, "j", 1, json!({"limits": limits, "targets": ["s1"]})).await;
    assert_eq!(get(&node, "pools/cap:big").await["status"], "blocked");
    let why = get(&node, "jobs/j0/why").await;
    assert_eq!(why["gates"][1]["oversized"], true, "{why}");
    assert!(why["estimated_at"].is_null());
}

#[tokio::test]
async fn override_warnings_are_the_same_before_and_after() {
    let node = throttled().await;
    for (id, field, value, expected) in [
        ("cap:llm", "amount", 99, Some("starts no waiting job")),
        ("cap:llm", "count", 99, Some("has no rate")),
        ("cap:lln", "amount", 0, Some("did you mean cap:llm?")),
        ("rate:t", "count", 2_000, Some("the next job costs 3000")),
        ("cap:llm", "amount", 0, None),
        ("rate:t", "count", 60_000, None),
    ] {
        let impact = format!("pools/{id}/impact?{field}={value}");
        let before = get(&node, &impact).await["warnings"].take();
        match expected {
            Some(text) => assert!(before.to_string().contains(text), "{impact}: {before}"),
            None => assert!(before.is_null(), "{impact}: {before}"),
        }
        put(&node, &format!("overrides/{id}"), json!({field: value})).await;
        assert_eq!(get(&node, &impact).await["warnings"], before, "{impact}");
        node.delete(&format!("/v1/overrides/{id}")).await;
    }
}

async fn add_worker(node: &Node, id: &str, group: &str) {
    put(node, &format!("servers/{id}"), json!({"groups": [group]})).await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    let response = node.post(&format!("/v1/servers/{id}/poll"), poll).await;
    assert_eq!(response.status, 200);
}

#[tokio::test]
async fn quota_names_the_group_without_a_worker_and_runs_the_rest() {
    let node = node().await;
    add_worker(&node, "w", "cpu").await;
    put(&node, "quotas/q", json!({"max": 10})).await;
    submit(&node, "lost", 1, json!({"quota": "q", "targets": ["gpu"]})).await;
    submit(&node, "typo", 1, json!({"quota": "q", "targets": ["cup"]})).await;
    submit(&node, "j", 5, json!({"quota": "q", "targets": ["cpu"]})).await;
    submit(&node, "permit", 1, json!({"quota": "q"})).await;

    let message = r#"job "lost0" needs a worker in "gpu", and none is available"#;
    let (pool, quota) = (
        get(&node, "pools/cap:q").await,
        get(&node, "quotas/q").await,
    );
    for shown in [&pool, &quota["usage"]] {
        let reason = &shown["condition"]["reasons"][0];
        assert_eq!(reason["message"], message, "{shown}");
        let named = json!([reason["job"], reason["targets"]]);
        assert_eq!(named, json!(["lost0", ["gpu"]]));
        assert_eq!(shown["condition"]["reasons"][1]["targets"], json!(["cup"]));
        assert!(
            shown["flow"]["starts_per_s"].as_f64() > Some(0.0),
            "{shown}"
        );
    }
    assert_eq!(json!([pool["running"], pool["waiting"]]), json!([6, 2]));
    assert_eq!(
        get(&node, "jobs/lost0/why").await["cause"]["message"],
        message
    );
}

#[tokio::test]
async fn job_limit_names_the_first_job_that_holds_up_the_others() {
    let node = node().await;
    add_worker(&node, "w", "cpu").await;
    let job = |group| json!({"limits": slots("k", 5), "targets": [group]});
    submit(&node, "lost", 1, job("gpu")).await;
    submit(&node, "j", 2, job("cpu")).await;

    let message = "job \"lost0\" needs a worker in \"gpu\", and none is available; under a job \
                   limit, later jobs wait behind it";
    let pool = get(&node, "pools/cap:k").await;
    assert_eq!(
        pool["condition"]["reasons"][0]["message"], message,
        "{pool}"
    );
    for (job, position) in [("j0", 1), ("j1", 2)] {
        let why = get(&node, &format!("jobs/{job}/why")).await;
        let shown = json!([why["behind"], why["position"], why["cause"]["message"]]);
        assert_eq!(shown, json!(["lost0", position, message]), "{why}");
    }
}

#[tokio::test]
async fn a_key_for_each_customer_is_no_disagreement() {
    let node = node().await;
    put(&node, "events/e", json!({"limits": slots("k", 5)})).await;
    for key in ["acme", "globex"] {
        let rate = json!({"type": "rate", "key": key, "count": 1, "per_seconds": 3600,
            "style": "sliding", "mode": "wait"});
        submit(&node, key, 2, json!({"event": "e", "limits": [rate]})).await;
    }
    let pool = get(&node, "pools/cap:k").await;
    assert_eq!(json!([pool["running"], pool["waiting"]]), json!([2, 2]));
    assert_eq!(column(&pool["condition"]["reasons"], "code"), ["rate"]);
}
