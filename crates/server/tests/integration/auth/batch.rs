//! Sends the same requests alone to one cluster and in a batch to another, and compares them.

use http::Method;

use super::*;
use crate::batch::{item, keyed_item};

/// The fields that depend on the time, the log position or later items of the batch.
const VARYING: [&str; 9] = [
    "active_at",
    "at",
    "ended_at",
    "launched_at",
    "remaining",
    "retry_after_ms",
    "start_index",
    "started_at",
    "usage",
];

fn mask(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(mask),
        Value::Object(fields) => {
            for (name, value) in fields {
                match VARYING.contains(&name.as_str()) {
                    true => *value = Value::Null,
                    false => mask(value),
                }
            }
        }
        _ => {}
    }
}

async fn populated() -> Node {
    let node = secured().await;
    let rates = json!([{"unit": "tokens", "count": 1000, "per_seconds": 3600}]);
    let flow = json!({"type": "workflow", "nodes": [{"id": "n", "event": "mine"}]});
    for (path, body) in [
        ("quotas/open", json!({})),
        ("quotas/other", json!({})),
        ("quotas/spent", json!({"rates": rates})),
        (
            "events/mine",
            json!({"priority": 5, "limits": [{"type": "queue", "amount": 0}]}),
        ),
        ("events/other", json!({})),
        ("events/flow", flow),
    ] {
        node.expect(200, ROOT, &format!("PUT /v1/{path}"), body)
            .await;
    }
    let spend = json!({"cost": {"tokens": 1000}});
    node.expect(200, ROOT, "POST /v1/quotas/spent/charge", spend)
        .await;
    let foreign = json!({"id": "foreign", "executor": "caller", "lease_s": 600, "confirm": true});
    node.expect(201, ROOT, "POST /v1/jobs", foreign).await;
    let isolated = json!({
        "role": "submitter", "read": "own", "limits": true, "tenants": ["t"], "priority_max": 1,
        "events": ["mine", "flow"], "capacity_keys": ["open", "spent", "r"],
    });
    node.create_key("isolated", isolated).await;
    for role in ["submitter", "worker", "admin"] {
        node.create_key(role, json!({"role": role})).await;
    }
    node
}

fn requests(sender: &str) -> Vec<Value> {
    let submit = |mut body: Value| {
        (body["executor"], body["confirm"]) = (json!("caller"), json!(true));
        body
    };
    let [own, flow, step] = ["own", "flow", "step"].map(|id| format!("{sender}-{id}"));
    let job = |id: &str, event: &str| item("jobs", submit(json!({"id": id, "event": event})));
    let to_own = |action: &str, body| item(&format!("jobs/{own}/{action}"), body);
    let (done, rate) = (
        json!({"attempt": 1, "code": 0}),
        json!({"count": 99, "per_seconds": 3600, "style": "sliding"}),
    );
    let child = json!({"id": step, "workflow": {"job": flow, "node": "n"}});
    vec![
        keyed_item(
            "quotas/spent/take",
            "denied",
            json!({"cost": {"tokens": 1}}),
        ),
        item("quotas/spent/take", json!({"cost": {"tokens": 1}})),
        item("quotas/spent/take", json!({"cost": {"tokens": 1001}})),
        keyed_item("quotas/open/take", " take", Value::Null),
        keyed_item("quotas/open/take", "\"take\"", json!({})),
        keyed_item("quotas/open/charge", "take", Value::Null),
        keyed_item("quotas/open/take?timeout_s=5", "patient", Value::Null),
        keyed_item("quotas/open/take?timeout_s=x", "k", Value::Null),
        keyed_item("quotas/open/take", "", Value::Null),
        item("quotas/%6Fpen/charge", json!({"tenant": "u"})),
        item("quotas/open/take", json!({"priority": 9})),
        item("quotas/open/take", json!([])),
        item("quotas/other/take", Value::Null),
        item("quotas/opne/take", Value::Null),
        item("quotas/opne/take", Value::Null),
        item("quotas/%FF/take", Value::Null),
        item("rates/r/take", rate.clone()),
        item("rates/s/take", rate),
        item("rates/r/take", Value::Null),
        keyed_item("jobs", "launch", submit(json!({"event": "mine"}))),
        keyed_item("jobs", "launch", submit(json!({"event": "mine"}))),
        keyed_item("jobs", "launch", submit(json!({"event": "flow"}))),
        item("jobs", json!({"limits": [{"type": "job", "amount": -1}]})),
        item(
            "jobs",
            json!({"id": format!("{own}-aborted"), "event": "mine"}),
        ),
        job(&format!("{own}-other"), "other"),
        job(&format!("{own}-absent"), "absent"),
        job("foreign", "mine"),
        job(&flow, "flow"),
        item("jobs", submit(child)),
        job(&own, "mine"),
        to_own("heartbeat", Value::Null),
        to_own("heartbeat", json!({"attempt": 2})),
        to_own("completed", json!({"attempt": 2, "code": 0})),
        to_own("cancel", Value::Null),
        to_own("heartbeat", json!({"attempt": 1})),
        to_own(
            "completed",
            json!({"attempt": 1, "code": 0, "cost": {"x": 1}}),
        ),
        to_own("completed", done.clone()),
        to_own("heartbeat", Value::Null),
        to_own("cancel", json!({"force": true})),
        to_own("cancel", Value::Null),
        item("jobs/absent/heartbeat", Value::Null),
        item("jobs/absent/completed", done),
        item("jobs/a%20b/cancel", Value::Null),
        item("jobs/foreign/heartbeat", Value::Null),
        item("jobs/foreign/cancel", Value::Null),
    ]
}

async fn send_alone(node: &Node, key: &str, item: &Value) -> Value {
    let bearer = format!("Bearer {key}");
    let mut headers = vec![("authorization", &*bearer), crate::harness::JSON];
    headers.extend(
        item["idempotency_key"]
            .as_str()
            .map(|it| ("idempotency-key", it)),
    );
    let body = item.get("body").map_or_default(Value::to_string);
    let path = item["path"].as_str().expect("a path");
    let response = node.send(Method::POST, path, &headers, body).await;
    json!({"status": response.status, "body": response.json()})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn items_are_answered_as_if_sent_alone() {
    let (alone, batched) = tokio::join!(populated(), populated());
    let mut statuses = std::collections::BTreeSet::new();
    for sender in ["isolated", "submitter", "worker", "admin"] {
        let (key, requests) = (secret(sender), requests(sender));
        let body = json!({"requests": requests});
        let mut batch = batched.expect(200, &key, "POST /v1/batch", body).await;
        mask(&mut batch);
        for (place, item) in requests.iter().enumerate() {
            let mut expected = send_alone(&alone, &key, item).await;
            mask(&mut expected);
            // A request that is sent alone has its rate in headers.
            let mut response = batch["responses"][place].clone();
            response.as_object_mut().expect("an item").remove("rate");
            assert_eq!(response, expected, "{sender}: {item}");
            statuses.extend(expected["status"].as_u64());
        }
    }
    assert_eq!(statuses, [200, 201, 400, 403, 404, 409, 429, 503].into());
}

#[tokio::test]
async fn listed_take_for_a_forbidden_tenant_fails_alone() {
    let (node, key) = (populated().await, secret("isolated"));
    let body = json!({"tenants": ["other", "t", null]});
    let results = node
        .expect(200, &key, "POST /v1/quotas/open/take", body.clone())
        .await;
    assert_eq!(results["granted"], 2);
    assert_eq!(
        [
            &results["failures"][0]["index"],
            &results["failures"][0]["status"]
        ],
        [0, 403]
    );
    let refusal = node
        .expect(403, &key, "POST /v1/quotas/other/take", body)
        .await;
    assert!(refusal["rates"].is_null(), "{refusal}");
}
