//! An event's `max`, its results, and the event filter of a worker (S182, S184, S185).

use fermata_server::Options;
use fermata_server::member::Start;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};
use crate::metrics;

/// Submits a job that the test executes, and that needs no confirmation.
pub(crate) async fn submit(node: &Node, id: &str, mut request: Value) -> Value {
    (request["id"], request["executor"]) = (json!(id), json!("caller"));
    (request["confirm"], request["lease_s"]) = (json!(true), json!(600));
    node.call(201, "POST /v1/jobs", request).await
}

pub(crate) async fn finish(node: &Node, id: &str, code: i32) -> Value {
    let request = format!("POST /v1/jobs/{id}/completed");
    node.call(200, &request, json!({"attempt": 1, "code": code}))
        .await
}

pub(crate) async fn job(node: &Node, id: &str) -> Value {
    node.get(&format!("/v1/jobs/{id}")).await.json()
}

/// The event `stock` under the quota `vendor`.
pub(crate) async fn with_stock(max: Option<u64>) -> Node {
    let node = harness::single_node().await;
    let rates = json!([{"count": 100, "per_seconds": 3600, "style": "sliding"}]);
    node.call(
        200,
        "PUT /v1/quotas/vendor",
        json!({"max": 5, "rates": rates}),
    )
    .await;
    node.call(
        200,
        "PUT /v1/events/stock",
        json!({"quota": "vendor", "max": max}),
    )
    .await;
    node
}

#[tokio::test]
async fn max_applies_on_top_of_the_quota_and_is_explained() {
    let node = with_stock(Some(1)).await;
    for (id, state) in [("a", "active"), ("b", "queued")] {
        assert_eq!(
            submit(&node, id, json!({"event": "stock"})).await["state"],
            state
        );
    }
    let why = node.get("/v1/jobs/b/why").await;
    let (why, expected) = (why.json(), json!(["slot", "stock", 1, 1, false, true]));
    let fields = ["gate", "event", "running", "amount", "open", "waited_for"];
    assert_eq!(json!(fields.map(|it| &why["gates"][0][it])), expected);
    assert_eq!(
        why["cause"]["message"],
        "event \"stock\" is at its max of 1 running job"
    );
    assert_eq!(
        node.get("/v1/pools/cap:vendor").await.json()["waits_for"]["gate"],
        "slot"
    );
    assert_eq!(
        node.get("/v1/events/stock?status=true").await.json()["running"],
        1
    );

    let at_once = json!({"event": "stock", "executor": "caller", "queue_timeout_s": 0});
    let problem = node.call(429, "POST /v1/jobs", at_once).await;
    assert!(
        problem["detail"].to_string().contains("max of 1"),
        "{problem}"
    );

    finish(&node, "a", 0).await;
    assert_eq!(job(&node, "b").await["state"], "active");
}

#[tokio::test]
async fn invalid_max_names_the_field() {
    let node = harness::single_node().await;
    for max in [0, 100_001] {
        let problem = node
            .call(400, "PUT /v1/events/e", json!({"max": max}))
            .await;
        assert_eq!(problem["field"], "max");
    }
    assert_eq!(node.get("/v1/events/e").await.status, 404);
}

#[tokio::test]
async fn job_limit_that_a_quota_replaces_warns() {
    let node = with_stock(None).await;
    let limits = json!([{"type": "job", "amount": 1}]);
    let event = json!({"quota": "vendor", "limits": limits});
    let saved = node.call(200, "PUT /v1/events/stock", event).await;
    let warning = saved["warnings"][0].as_str().unwrap();
    assert!(
        warning.contains("is ignored") && warning.contains("max to 1"),
        "{warning}"
    );
    assert_eq!(
        node.get("/v1/events/stock").await.json().get("warnings"),
        None
    );
    let saved = node
        .call(200, "PUT /v1/events/own", json!({"limits": limits}))
        .await;
    assert_eq!(saved.get("warnings"), None);
}

#[tokio::test]
async fn results_keep_the_last_twenty_and_the_last_success() {
    let options = Options {
        metrics_pools: 10,
        ..Options::default()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    node.call(200, "PUT /v1/events/e", json!({})).await;
    assert_eq!(
        node.get("/v1/events/e/results").await.json(),
        json!({"items": []})
    );
    assert_eq!(node.get("/v1/events/other/results").await.status, 404);
    for code in 0..=21 {
        submit(&node, &format!("j{code}"), json!({"event": "e"})).await;
        finish(&node, &format!("j{code}"), code).await;
    }
    let results = node.get("/v1/events/e/results").await.json();
    let items = results["items"].as_array().unwrap();
    assert_eq!(
        (items.len(), &items[0]["code"], &items[19]["job"]),
        (20, &json!(21), &json!("j2"))
    );
    assert_eq!(results["last_success"]["job"], "j0");

    let listed = node.get("/v1/events?status=true").await.json()["items"][0].take();
    assert_eq!(listed["last_result"], items[0]);
    assert_eq!(listed["last_success"], results["last_success"]);
    node.call(200, "PUT /v1/events/e", listed).await;
    let plain = node.get("/v1/events/e").await;
    assert_eq!(plain.json().get("running"), None);

    let series = "event_last_success_timestamp_seconds{event=\"e\"}";
    assert!(metrics::value(&metrics::scrape(&node).await, series).unwrap() > 1e9);
}

#[tokio::test]
async fn worker_with_a_filter_gets_only_those_events() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/servers/s1", json!({"events": ["stock"]}))
        .await;
    node.poll(json!({})).await;
    for event in ["invoices", "stock"] {
        let queued = json!({"limits": [{"type": "queue", "amount": 9}]});
        node.call(200, &format!("PUT /v1/events/{event}"), queued)
            .await;
        node.call(201, "POST /v1/jobs", json!({"id": event, "event": event}))
            .await;
    }
    assert_eq!(job(&node, "stock").await["server"], "s1");
    let why = node.get("/v1/jobs/invoices/why").await.json();
    let cause = why["cause"]["message"].to_string();
    assert!(
        cause.contains("the online workers do not take event"),
        "{why}"
    );
    node.call(200, "PUT /v1/servers/s1", json!({"events": []}))
        .await;
    assert_eq!(job(&node, "invoices").await["server"], "s1");
}

async fn register(node: &Node, body: Value) -> Value {
    let headers = [("prefer", "ephemeral")];
    let response = node
        .json(Method::PUT, "/v1/servers/s1", &headers, body)
        .await;
    assert_eq!(response.status, 200);
    response.json()["events"].take()
}

#[tokio::test]
async fn worker_without_a_filter_clears_its_own_and_keeps_an_admins() {
    let node = harness::single_node().await;
    assert_eq!(
        register(&node, json!({"events": ["a"]})).await,
        json!(["a"])
    );
    assert_eq!(register(&node, json!({})).await, Value::Null);

    let stored = node
        .call(200, "PUT /v1/servers/s1", json!({"events": ["b"]}))
        .await;
    assert_eq!(
        node.call(200, "PUT /v1/servers/s1", stored).await["events"],
        json!(["b"])
    );
    assert_eq!(register(&node, json!({})).await, json!(["b"]));
    let disabled = node
        .call(200, "PUT /v1/servers/s1", json!({"enabled": false}))
        .await;
    assert_eq!(disabled["events"], json!(["b"]));

    let problem = node
        .call(400, "PUT /v1/servers/s1", json!({"events": ["a", "a b"]}))
        .await;
    assert_eq!(problem["field"], "events[1]");
}

#[tokio::test]
async fn put_that_omits_enabled_keeps_it() {
    let node = harness::single_node().await;
    for (body, is_enabled) in [
        (json!({}), true),
        (json!({"enabled": false}), false),
        (json!({"priority": 1}), false),
        (json!({"enabled": true}), true),
    ] {
        assert_eq!(
            node.call(200, "PUT /v1/events/e", body).await["enabled"],
            is_enabled
        );
    }
}
