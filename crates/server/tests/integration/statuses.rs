//! Statuses and counts that no other fact may hide.

use serde_json::{Value, json};

use crate::event_controls::{finish, submit, with_stock};
use crate::harness::{Node, single_node};

async fn event(node: &Node, id: &str) -> Value {
    let path = format!("/v1/events/{id}?status=true&condition=true");
    node.get(&path).await.json()
}

fn field_of_each(list: &Value, field: &str) -> Value {
    let items = list.as_array().into_iter().flatten();
    items.map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn backlog_of_an_event_counts_every_tenant() {
    let node = with_stock(None).await;
    node.call(200, "PUT /v1/pauses/stock", json!({})).await;
    for tenants in [0..600, 600..1_200] {
        let job = |n| json!({"id": format!("j{n}"), "event": "stock", "tenant": format!("t{n}")});
        let jobs = json!({"jobs": Vec::from_iter(tenants.map(job))});
        node.call(200, "POST /v1/jobs", jobs).await;
    }
    node.call(200, "POST /v1/jobs/j7/cancel", json!({})).await;
    assert_eq!(event(&node, "stock").await["queued"], 1_199);
    let pool = node.get("/v1/pools/event:stock").await.json();
    assert_eq!(pool["waiting"], 1_199);
}

#[tokio::test]
async fn pause_does_not_hide_a_backoff() {
    let node = with_stock(None).await;
    let hour = json!({"for_s": 3600});
    node.call(200, "POST /v1/quotas/vendor/backoff", hour).await;
    node.call(200, "PUT /v1/pauses/vendor", json!({})).await;
    let quota = node.get("/v1/quotas/vendor").await.json();
    for shown in [&quota["usage"], &event(&node, "stock").await] {
        let labels = field_of_each(&shown["condition"]["reasons"], "label");
        assert_eq!(labels, json!(["paused", "backing_off"]));
    }
}

#[tokio::test]
async fn success_does_not_hide_open_failures() {
    let node = with_stock(None).await;
    for (id, code) in [("a", 1), ("b", 1), ("c", 0)] {
        submit(&node, id, json!({"event": "stock"})).await;
        finish(&node, id, code).await;
    }
    let condition = event(&node, "stock").await["condition"].take();
    assert_eq!(condition["state"], "failing");
    assert_eq!(field_of_each(&condition["reasons"], "count"), json!([2]));
    node.call(200, "POST /v1/failures/dismiss", json!({"event": "stock"}))
        .await;
    assert_eq!(event(&node, "stock").await["condition"]["state"], "ok");
}

#[tokio::test]
async fn spent_budget_sorts_before_a_backlog() {
    let node = single_node().await;
    node.call(200, "PUT /v1/quotas/busy", json!({"max": 1}))
        .await;
    for id in ["a", "b"] {
        submit(&node, id, json!({"quota": "busy"})).await;
    }
    let budget = json!({"rates": [{"count": 1, "period": "month"}]});
    node.call(200, "PUT /v1/quotas/spent", budget).await;
    submit(&node, "c", json!({"quota": "spent"})).await;
    finish(&node, "c", 0).await;
    let page = node.get("/v1/pools?sort=status").await.json();
    assert_eq!(
        field_of_each(&page["items"], "id"),
        json!(["cap:spent", "cap:busy"])
    );
}
