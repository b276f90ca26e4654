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

#[tokio::test]
async fn reruns_keep_their_order_and_share_one_log_entry() {
    let node = harness::single_node().await;
    let ids = ["c", "a", "b"];
    let of_each = |action: &str| ids.map(|id| item(&format!("jobs/{id}/{action}"), Value::Null));
    send(&node, ids.map(|id| item("jobs", json!({"id": id})))).await;
    send(&node, of_each("cancel")).await;
    let before = log_index(&node);
    let others = ["c", "unknown"].map(|id| item(&format!("jobs/{id}/retry"), Value::Null));
    let responses = send(&node, of_each("retry").into_iter().chain(others)).await;
    assert_eq!(statuses(&responses), json!([201, 201, 201, 200, 404]));
    assert_eq!(responses[3]["body"]["id"], responses[0]["body"]["id"]);
    assert_eq!(log_index(&node), before + 1);

    let number = |response: &Value| {
        let id = response["body"]["id"].as_str().expect("an id");
        node.replica
            .read(|state| state.job(id).expect("a rerun").number)
    };
    assert!(responses[..3].iter().map(number).is_sorted());
}
