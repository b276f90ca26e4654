//! `POST /v1/batch`. `auth/batch.rs` compares its items with the same requests sent alone.

use fermata_api::batch::JobSummary;
use fermata_api::jobs::Job;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

const BATCH: &str = "/v1/batch";

pub(crate) fn item(path: &str, body: Value) -> Value {
    let mut item = json!({"path": format!("/v1/{path}")});
    if !body.is_null() {
        item["body"] = body;
    }
    item
}

pub(crate) fn keyed_item(path: &str, key: &str, body: Value) -> Value {
    let mut item = item(path, body);
    item["idempotency_key"] = json!(key);
    item
}

/// Returns the items' responses in the minimal form.
pub(crate) async fn send(node: &Node, items: impl IntoIterator<Item = Value>) -> Vec<Value> {
    let body = json!({"requests": Vec::from_iter(items)});
    let minimal = [("prefer", "return=minimal")];
    let response = node.json(Method::POST, BATCH, &minimal, body).await;
    assert_eq!(response.status, 200, "{}", response.json());
    assert_eq!(response.header("preference-applied"), Some(minimal[0].1));
    serde_json::from_value(response.json()["responses"].take()).expect("a list")
}

pub(crate) fn statuses(responses: &[Value]) -> Value {
    responses.iter().map(|it| it["status"].clone()).collect()
}

pub(crate) fn log_index(node: &Node) -> u64 {
    *node.replica.applied().borrow()
}

fn permit(id: &str) -> Value {
    let request = json!({"id": id, "executor": "caller", "confirm": true, "lease_s": 600});
    item("jobs", request)
}

#[tokio::test]
async fn independent_items_share_one_log_entry() {
    let node = harness::single_node().await;
    node.put("/v1/quotas/q", json!({})).await;
    let each = |item: &dyn Fn(&str) -> Value| Vec::from_iter((0..50).map(|n| item(&n.to_string())));
    let of_job =
        |action: &str, body: Value| each(&|id| item(&format!("jobs/{id}/{action}"), body.clone()));
    let takes = each(&|key| keyed_item("quotas/q/take", key, Value::Null));
    let before = log_index(&node);
    // Only a lease's first renewal under a leader is logged.
    for (items, status, entries) in [
        (each(&permit), 201, 1),
        (of_job("heartbeat", Value::Null), 200, 2),
        (each(&permit), 201, 3),
        (of_job("heartbeat", json!({"attempt": 1})), 200, 3),
        (
            of_job("completed", json!({"attempt": 1, "code": 0})),
            200,
            4,
        ),
        (takes, 200, 5),
    ] {
        assert_eq!(statuses(&send(&node, items).await), json!(vec![status; 50]));
        assert!(log_index(&node) <= before + entries);
    }
}

#[tokio::test]
async fn minimal_bodies_are_summaries_of_the_jobs() {
    let node = harness::single_node().await;
    let rates = json!([{"unit": "tokens", "count": 9, "per_seconds": 3600}]);
    node.put("/v1/quotas/q", json!({"max": 1, "rates": rates}))
        .await;
    node.put("/v1/events/e", json!({})).await;
    let costly = json!({"id": "a", "quota": "q", "executor": "caller", "confirm": true,
                        "cost": {"tokens": 2}});
    let delayed = |id: &str| {
        let body = json!({"id": id, "event": "e", "delay_s": 600, "dedup_key": "k"});
        item("jobs", body)
    };
    let failure = json!({"attempt": 1, "code": 3, "description": "no"});
    for (item, id, has_joined) in [
        (item("jobs", costly), "a", false),
        (delayed("b"), "b", false),
        (delayed("c"), "b", true),
        (item("jobs/a/completed", failure), "a", false),
        (item("jobs/b/cancel", Value::Null), "b", false),
    ] {
        let body = send(&node, [item]).await[0]["body"].take();
        let job = node.get(&format!("/v1/jobs/{id}")).await;
        let mut job: Job = serde_json::from_slice(&job.bytes).unwrap();
        job.deduplicated = has_joined;
        assert_eq!(body, json!(JobSummary::from(job)));
    }
    let uses = [
        item("quotas/q/take", Value::Null),
        item("quotas/q/charge", Value::Null),
        item("rates/r/take", json!({"count": 1, "per_seconds": 60})),
    ];
    let granted = json!({"status": 200, "body": {}});
    let mut responses = send(&node, uses).await;
    let rate = responses[0].as_object_mut().unwrap().remove("rate");
    assert_eq!(rate.unwrap()["unit"], "tokens");
    assert_eq!(responses, vec![granted; 3]);
}

#[tokio::test]
async fn take_reports_the_rate_that_would_run_out_first() {
    let node = harness::single_node().await;
    let rate = |unit: &str, count: u64| json!({"unit": unit, "count": count, "per_seconds": 3600, "style": "sliding"});
    let rates = [rate("requests", 10), rate("tokens", 1_000)];
    let per_tenant = json!({"rates": [rate("requests", 2)]});
    node.put(
        "/v1/quotas/q",
        json!({"rates": rates, "per_tenant": per_tenant}),
    )
    .await;
    for (body, status, expected) in [
        (json!({}), 200, json!(["requests", 10, 9])),
        (
            json!({"cost": {"tokens": 599}}),
            200,
            json!(["tokens", 1_000, 400]),
        ),
        (
            json!({"cost": {"tokens": 599}}),
            429,
            json!(["tokens", 1_000, 400]),
        ),
        (json!({"tenant": "a"}), 200, json!(["requests", 2, 1])),
    ] {
        let response = &send(&node, [item("quotas/q/take", body)]).await[0];
        let rate = &response["rate"];
        assert_eq!(response["status"], status);
        assert_eq!(
            json!([rate["unit"], rate["limit"], rate["remaining"]]),
            expected
        );
        let resets_in_ms = rate["resets_in_ms"].as_u64().unwrap();
        assert!((3_300_000..=3_600_000).contains(&resets_in_ms), "{rate}");
    }
}

#[tokio::test]
async fn a_bad_item_fails_alone_and_a_bad_envelope_fails_the_batch() {
    let node = harness::single_node().await;
    let items = [
        (item("events/e", json!({})), 404, json!("path")),
        (item("batch", json!({})), 404, json!("path")),
        (item("jobs?wait=end", json!({})), 400, json!("path")),
        (item("jobs", json!({"jobs": []})), 400, json!("jobs")),
        (
            item("quotas/q/take?timeout_s=1&redirect=true", json!({})),
            400,
            json!("path"),
        ),
        (
            item("quotas/q/take?timeout_s=1", json!({})),
            400,
            json!("idempotency_key"),
        ),
        (
            json!({"path": "/v1/jobs/a/cancel", "body": null}),
            400,
            Value::Null,
        ),
        (permit("a"), 201, Value::Null),
    ];
    let responses = send(&node, items.iter().map(|it| it.0.clone())).await;
    for ((item, status, field), response) in items.iter().zip(&responses) {
        let given = (&response["status"], &response["body"]["field"]);
        assert_eq!(given, (&json!(status), field), "{item}");
    }
    let huge = item("jobs", json!({"event": "e".repeat(2 << 20)}));
    let responses = send(&node, [permit("b"), huge, permit("c")]).await;
    assert_eq!(statuses(&responses), json!([201, 400, 201]));

    for (requests, field) in [
        (json!([]), "requests"),
        (json!(vec![json!({"path": ""}); 1_001]), "requests"),
        (json!([permit("d"), {"body": {}}]), "requests[1].path"),
        (json!([{"path": "/v1/jobs", "key": "k"}]), "requests[0].key"),
    ] {
        let problem = node.post(BATCH, json!({"requests": requests})).await.json();
        assert_eq!(
            (&problem["status"], &problem["field"]),
            (&json!(400), &json!(field))
        );
    }
    assert_eq!(node.get("/v1/jobs/d").await.status, 404);

    let metrics = node.get("/metrics").await;
    for (code, route, count) in [(201, "/v1/jobs", 3), (404, "unmatched", 2), (200, BATCH, 2)] {
        let line = format!("total{{code=\"{code}\",method=\"POST\",route=\"{route}\"}} {count}\n");
        let text = String::from_utf8_lossy(&metrics.bytes);
        assert!(text.contains(&line), "{line} is not in {text}");
    }
}

#[tokio::test]
async fn each_submission_keeps_its_own_trace_context() {
    let node = harness::single_node().await;
    let context = |digit: &str| format!("00-{}-0123456789abcdef-01", digit.repeat(32));
    let mut traced = permit("a");
    traced["traceparent"] = json!(context("1"));
    let body = json!({"requests": [traced, permit("b")]});
    node.json(Method::POST, BATCH, &[("traceparent", &context("2"))], body)
        .await;
    let stored = |id| {
        node.replica
            .read(|it| it.trace_context(id).map(|it| it.to_string()))
    };
    assert_eq!(
        [stored("a"), stored("b")],
        ["1", "2"].map(|it| Some(context(it)))
    );
}

#[tokio::test]
async fn an_idempotency_key_for_the_whole_batch_is_rejected() {
    let node = harness::single_node().await;
    let (headers, body) = (
        [("idempotency-key", "k")],
        json!({"requests": [permit("a")]}),
    );
    let response = node.json(Method::POST, BATCH, &headers, body).await;
    assert_eq!(response.status, 400);
    assert_eq!(response.json()["field"], "idempotency-key");
    assert!(node.replica.read(|state| state.job("a").is_none()));
}

/// Each body follows a valid one like it, so that the batch does not parse it in full.
#[tokio::test]
async fn permit_in_a_batch_gets_the_response_of_its_own_route() {
    let node = harness::single_node().await;
    let rate = |unit| json!({"unit": unit, "count": 1_000_000, "per_seconds": 60});
    let quota = json!({"rates": [rate("a"), rate("b")]});
    node.call(200, "PUT /v1/quotas/q", quota).await;
    let headers = [("content-type", "application/json")];
    let post = |path, text: String| node.send(Method::POST, path, &headers, text);
    let body = |id: &str, [tenant, cost, max]: [&str; 3]| {
        format!(
            r#"{{"executor":"caller","confirm":true,"id":"{id}","cost": {cost},"quota":"q","tenant":{tenant},"cost_max":{max}}}"#
        )
    };
    let first = [r#""t""#, r#"{"a":1,"b":2}"#, r#"{"a":9}"#];
    let tenants = [
        r#""u""#,
        r#""é""#,
        r#""\u0075""#,
        r#""a\"b""#,
        r#""""#,
        "null",
        "7",
        r#"["t"]"#,
    ];
    let costs = [
        r#"{"a":3,"b":0}"#,
        r#"{ "b": 4, "a": 5 }"#,
        r#"{"a":3}"#,
        r#"{"a":3,"a":4}"#,
        r#"{"a":3,"b":4,"c":5}"#,
        r#"{"a":3,"b":-0}"#,
        r#"{"a":3,"b":4.0}"#,
        r#"{"a":3,"b":"4"}"#,
        r#"{"a":3,"b":{"a":1}}"#,
        r#"{"a":1000000000001,"b":4}"#,
        r#"{"\u0061":3,"b":4}"#,
        r#"{"a}":3,"b":4}"#,
        "{}",
        "null",
    ];
    let mut cases = Vec::from(tenants.map(|it| [it, first[1], first[2]]));
    cases.extend(
        costs
            .iter()
            .flat_map(|it| [[first[0], it, first[2]], [first[0], first[1], it]]),
    );
    cases.push([r#""u""#, r#"{"a":7,"b":8}"#, r#"{"a":70}"#]);
    for (number, case) in cases.into_iter().enumerate() {
        let (id, other) = (format!("p{number}"), format!("first{number}"));
        let items = [body(&other, first), body(&id, case)]
            .map(|body| format!(r#"{{"path":"/v1/jobs","body":{body}}}"#));
        let batch = format!(r#"{{"requests":[{}]}}"#, items.join(","));
        let responses = post(BATCH, batch).await.json()["responses"].take();
        assert_eq!(responses[0]["status"], 201, "{responses}");
        // A repeat is accepted only if it has the stored fingerprint.
        let repeat = post("/v1/jobs", body(&id, case)).await;
        assert_eq!(responses[1]["status"], repeat.status, "{case:?}");
        let alone = body(&format!("alone{number}"), case);
        let alone = post("/v1/jobs", alone).await.json();
        for field in ["tenant", "cost", "cost_max", "code", "field"] {
            assert_eq!(responses[1]["body"][field], alone[field], "{case:?}");
        }
    }
}

#[tokio::test]
async fn permits_that_look_alike_keep_their_own_fields() {
    let node = harness::single_node().await;
    let submit = |id: &str, tenant: &str| json!({"id": id, "tenant": tenant, "executor": "caller", "confirm": true});
    let submissions = [
        ("p1", "p1"),
        ("p2", "p1"),
        ("p3", "p1"),
        ("p 4", "p1"),
        ("p5", "p6"),
    ];
    let responses = send(
        &node,
        submissions.map(|(id, tenant)| item("jobs", submit(id, tenant))),
    )
    .await;
    assert_eq!(statuses(&responses), json!([201, 201, 201, 400, 201]));
    for (id, tenant) in [submissions[1], submissions[2], submissions[4]] {
        // A repeat is accepted only if it has the stored fingerprint.
        let job = node.post("/v1/jobs", submit(id, tenant)).await.json();
        assert_eq!(
            [&job["id"], &job["tenant"], &job["state"]],
            [id, tenant, "active"]
        );
    }
}
