//! A bulk cancellation covers the children that have no job yet (S241).

use serde_json::{Value, json};

use crate::harness::{self, Node};

/// The worker `s1` runs parents. The event `send` has a queue of 4, and no worker for its jobs.
async fn define(node: &Node) {
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 4}]);
    for (path, body) in [
        ("servers/s1", json!({})),
        ("events/all", json!({})),
        (
            "events/send",
            json!({"limits": limits, "targets": ["absent"]}),
        ),
        ("events/other", json!({})),
    ] {
        node.call(200, &format!("PUT /v1/{path}"), body).await;
    }
    node.poll(json!({})).await;
}

async fn fan_out(node: &Node, id: &str, children: Vec<Value>) {
    let post = async |status, action: &str, body| {
        node.call(status, &format!("POST /v1/jobs{action}"), body)
            .await;
    };
    post(201, "", json!({"id": id, "event": "all"})).await;
    post(200, &format!("/{id}/started"), json!({"attempt": 1})).await;
    for (at, part) in children.chunks(1_000).enumerate() {
        let body = json!({"attempt": 1, "offset": at * 1_000, "children": part});
        post(204, &format!("/{id}/children"), body).await;
    }
    let report = json!({"attempt": 1, "code": 0, "children": children.len()});
    post(200, &format!("/{id}/completed"), report).await;
}

fn delayed(event: &str, tenant: &str) -> Value {
    json!({"event": event, "tenant": tenant, "delay_s": 3600})
}

/// Sends every step. Returns the count, and the highest `newest`.
async fn cancel(node: &Node, mut request: Value) -> (u64, u64) {
    let (mut cancelled, mut newest) = (0, 0);
    loop {
        let step = node.call(200, "POST /v1/cancel", request.clone()).await;
        let count = step["cancelled"].as_u64().expect("a count");
        assert!(count <= 1_000 || request["dry_run"] == true, "{step}");
        cancelled += count;
        newest = newest.max(step["newest"].as_u64().expect("a number"));
        request["before"] = step["before"].clone();
        if step["before"].is_null() {
            return (cancelled, newest);
        }
    }
}

async fn counts(node: &Node, parent: &str) -> Value {
    node.get(&format!("/v1/jobs/{parent}")).await.json()["child_counts"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_and_pending_children_are_cancelled_counted_and_audited() {
    let node = harness::single_node().await;
    define(&node).await;
    let mut children = vec![json!({"event": "send"}); 700];
    children.extend(vec![delayed("send", "acme"); 600]);
    fan_out(&node, "p", children).await;
    let has_queue = |page: &Value| page["items"].as_array().is_some_and(|it| it.len() == 2);
    node.until("/v1/jobs?event=send", has_queue).await;
    for request in [
        json!({"event": "send", "dry_run": true}),
        json!({"event": "send"}),
    ] {
        assert_eq!(cancel(&node, request).await.0, 1_300);
    }
    let parent = node.get("/v1/jobs/p").await.json();
    assert_eq!(parent["error"], "1,300 of 1,300 children failed: cancelled");
    let records = node.get("/v1/audit").await.json();
    let records = records["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(Value::to_string);
    let records = Vec::from_iter(records.filter(|it| it.contains("cancel")));
    assert!(
        matches!(&records[..], [only] if only.contains("1300")),
        "{records:?}"
    );
    assert_eq!(cancel(&node, json!({"event": "send"})).await.0, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_and_exceptions_spare_other_children() {
    let node = harness::single_node().await;
    define(&node).await;
    let children = [
        ("send", "acme"),
        ("send", "acme"),
        ("send", "beta"),
        ("other", "acme"),
    ];
    fan_out(
        &node,
        "p",
        children
            .map(|(event, tenant)| delayed(event, tenant))
            .into(),
    )
    .await;
    let listed = node.get("/v1/jobs?parent=p").await.json();
    let id = |at: usize| listed["items"][at]["id"].clone();
    let mistaken = json!({"event": "send", "except": [id(3)]});
    let problem = node.call(400, "POST /v1/cancel", mistaken).await;
    assert_eq!(problem["field"], "except[0]");
    for (request, cancelled) in [
        (json!({"event": "send", "state": "queued"}), 0),
        (json!({"event": "send", "state": "active"}), 0),
        (
            json!({"event": "send", "tenant": "acme", "except": [id(0)]}),
            1,
        ),
        (json!({"pool": "event:other", "state": "delayed"}), 1),
        (json!({"tenant": "beta"}), 1),
    ] {
        assert_eq!(
            cancel(&node, request.clone()).await.0,
            cancelled,
            "{request}"
        );
    }
    let left = node.get("/v1/jobs?parent=p&state=delayed").await.json();
    assert_eq!(left["items"], json!([listed["items"][0]]));
    assert_eq!(
        counts(&node, "p").await,
        json!({"total": 4, "succeeded": 0, "failed": 3})
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancellation_after_a_preview_covers_what_was_counted_and_no_later_work() {
    let node = harness::single_node().await;
    define(&node).await;
    for id in ["a", "b"] {
        node.call(201, "POST /v1/jobs", json!({"id": id, "event": "send"}))
            .await;
    }
    fan_out(&node, "p", vec![json!({"event": "send"}); 3]).await;
    let (counted, newest) = cancel(&node, json!({"event": "send", "dry_run": true})).await;
    assert_eq!(counted, 5);

    // This makes room for a child, whose job is newer than the preview.
    node.call(200, "POST /v1/jobs/a/cancel", json!({})).await;
    let has_child = |page: &Value| page["items"][1]["parent"] == "p";
    node.until("/v1/jobs?event=send&state=queued", has_child)
        .await;
    fan_out(&node, "later", vec![delayed("send", "acme")]).await;
    node.call(201, "POST /v1/jobs", json!({"id": "c", "event": "send"}))
        .await;
    let request = json!({"event": "send", "before": newest + 1});
    assert_eq!(cancel(&node, request).await.0, 4);
    assert_eq!(counts(&node, "p").await["failed"], 3);
    assert_eq!(counts(&node, "later").await["failed"], 0);
    assert_eq!(node.get("/v1/jobs/c").await.json()["state"], "queued");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn held_format_cancels_the_jobs_and_says_that_children_remain() {
    let node = Node::held().await;
    define(&node).await;
    fan_out(&node, "p", vec![delayed("send", "acme")]).await;
    node.call(201, "POST /v1/jobs", json!({"id": "j", "event": "send"}))
        .await;
    let problem = node
        .call(409, "POST /v1/cancel", json!({"event": "send"}))
        .await;
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("cancel their parents")
    );
    assert_eq!(node.get("/v1/jobs/j").await.json()["result"], "cancelled");
    assert_eq!(cancel(&node, json!({"event": "other"})).await.0, 0);
}
