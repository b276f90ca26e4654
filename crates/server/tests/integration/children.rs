//! Values, children and the results of steps over HTTP (S239–S245).

use serde_json::{Value, json};

use crate::harness::{self, Node};

/// The worker `s1` runs the events `all` and `sync`.
async fn node() -> Node {
    let node = harness::single_node().await;
    for path in ["servers/s1", "events/all", "events/sync"] {
        node.call(200, &format!("PUT /v1/{path}"), json!({})).await;
    }
    node.poll(json!({})).await;
    node
}

async fn confirm(node: &Node, id: &str) {
    node.call(
        200,
        &format!("POST /v1/jobs/{id}/started"),
        json!({"attempt": 1}),
    )
    .await;
}

async fn complete(node: &Node, id: &str, mut report: Value) -> Value {
    confirm(node, id).await;
    report["attempt"] = json!(1);
    node.call(200, &format!("POST /v1/jobs/{id}/completed"), report)
        .await
}

async fn spawn(node: &Node, id: &str, children: Value) -> harness::Response {
    confirm(node, id).await;
    let body = json!({"attempt": 1, "offset": 0, "children": children});
    node.post(&format!("/v1/jobs/{id}/children"), body).await
}

/// The IDs of the jobs under a parent or run, once this many are starting.
async fn starting_under(node: &Node, parent: &str, count: usize) -> Vec<String> {
    let path = format!("/v1/jobs?parent={parent}&state=starting");
    let has_all = |page: &Value| page["items"].as_array().is_some_and(|it| it.len() == count);
    let page = node.until(&path, has_all).await;
    let jobs = page["items"].as_array().expect("a list").iter();
    jobs.map(|job| job["id"].as_str().expect("an ID").to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_that_cannot_be_stored_does_not_fail_its_job() {
    let node = node().await;
    let deep = (0..70).fold(json!(1), |inner, _| json!([inner]));
    let values = [
        (json!({"rows": 12}), None),
        (json!("x".repeat(65_535)), Some("65537 bytes")),
        (deep, Some("levels deep")),
    ];
    for (at, (value, error)) in values.into_iter().enumerate() {
        let id = format!("j{at}");
        node.call(201, "POST /v1/jobs", json!({"id": id, "event": "sync"}))
            .await;
        confirm(&node, &id).await;
        node.poll(json!({"completed": [{"job": id, "attempt": 1, "code": 0, "value": value}]}))
            .await;
        let job = node.get(&format!("/v1/jobs/{id}")).await.json();
        assert_eq!(job["result"], "succeeded");
        match error {
            None => assert_eq!(job["value"], value),
            Some(error) => assert!(
                job["value_error"].as_str().unwrap().contains(error),
                "{job}"
            ),
        }
    }
    assert!(
        !node
            .get("/v1/jobs")
            .await
            .json()
            .to_string()
            .contains("rows")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_child_rejects_its_request_with_the_cause() {
    let node = node().await;
    node.call(201, "POST /v1/jobs", json!({"id": "p", "event": "all"}))
        .await;
    for (child, cause) in [
        (json!({"event": "missing"}), "child 2: event \"missing\""),
        (json!({"event": "sync", "dedup_key": "k"}), "dedup_key"),
        (
            json!({"event": "sync", "params": "x".repeat(20_000)}),
            "child 2: invalid params",
        ),
        (
            json!({"event": "sync", "cost": {"tokens": 1}}),
            "child 2: invalid cost",
        ),
    ] {
        let problem = spawn(&node, "p", json!([{"event": "sync"}, child]))
            .await
            .json();
        assert!(
            problem["detail"].as_str().unwrap().contains(cause),
            "{problem}"
        );
    }
    assert_eq!(
        complete(&node, "p", json!({"code": 0})).await["result"],
        "succeeded"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_step_reads_children_and_rerunning_one_reruns_its_run() {
    let node = node().await;
    let nodes = json!([{"id": "fan", "event": "all"}, {"id": "other", "event": "all", "after": ["sum"]},
        {"id": "sum", "event": "all", "after": ["fan"], "always": true}]);
    let workflow = json!({"type": "workflow", "run": "cluster", "nodes": nodes});
    let stored = node.call(200, "PUT /v1/events/nightly", workflow).await;
    assert_eq!(stored["nodes"][2]["always"], true);
    let run = json!({"id": "run", "event": "nightly", "tenant": "acme", "priority": 3});
    node.call(201, "POST /v1/jobs", run).await;
    let fan = starting_under(&node, "run", 1).await.remove(0);
    let children =
        json!([{"event": "sync", "params": 1}, {"event": "sync", "tenant": "b", "priority": 0}]);
    assert_eq!(spawn(&node, &fan, children).await.status, 204);
    let parent = complete(&node, &fan, json!({"code": 0, "children": 2})).await;
    assert_eq!(parent["state"], "active");
    let ids = starting_under(&node, &fan, 2).await;
    complete(&node, &ids[0], json!({"code": 0, "value": 12})).await;
    complete(&node, &ids[1], json!({"code": 1, "description": "down"})).await;
    let parent = node.get(&format!("/v1/jobs/{fan}")).await.json();
    assert_eq!(
        parent["child_failures"],
        json!([{"error": "down", "example": ids[1], "jobs": 1}])
    );

    let sum = starting_under(&node, "run", 1).await.remove(0);
    let steps = node.get(&format!("/v1/jobs/{sum}/steps")).await.json();
    let counts = json!({"total": 2, "succeeded": 1, "failed": 1});
    let error = "1 of 2 children failed: down";
    let expected = json!({"result": "failed", "job": fan, "error": error, "child_counts": counts});
    assert_eq!(steps, json!({"steps": {"fan": expected}}));
    let mut path = format!("/v1/jobs/{sum}/children?step=fan&limit=1");
    for expected in [json!(["acme", 3, 1, 12]), json!(["b", 0, null, null])] {
        let page = node.get(&path).await.json();
        let child = &page["items"][0];
        assert_eq!(
            json!([
                child["tenant"],
                child["priority"],
                child["params"],
                child["value"]
            ]),
            expected
        );
        path = format!(
            "{path}&after={}",
            page["after"].as_str().unwrap_or_default()
        );
    }
    assert_eq!(
        node.get(&format!("/v1/jobs/{sum}/children?step=other"))
            .await
            .status,
        400
    );

    complete(&node, &sum, json!({"code": 1})).await;
    let rerun = node
        .call(201, &format!("POST /v1/jobs/{}/retry", ids[1]), json!({}))
        .await;
    assert_eq!(rerun["retry_of"], "run");
    let offer = async || node.poll(json!({})).await["launches"].get(0).cloned();
    assert_eq!(harness::until("an offer", offer).await["tenant"], "b");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_tenant_and_priority_come_before_the_parents() {
    let node = node().await;
    let own = json!({"tenant": "billing", "priority": -4});
    node.call(200, "PUT /v1/events/own", own).await;
    let parent = json!({"id": "p", "event": "all", "tenant": "acme", "priority": 3});
    node.call(201, "POST /v1/jobs", parent).await;
    let children = json!([{"event": "own"}, {"event": "own", "tenant": "b", "priority": 0}, {"event": "sync"}]);
    assert_eq!(spawn(&node, "p", children).await.status, 204);
    complete(&node, "p", json!({"code": 0, "children": 3})).await;
    starting_under(&node, "p", 3).await;
    let from_inside = json!({"event": "own", "tenant": "acme", "tenant_inherited": true});
    let submitted = node.call(201, "POST /v1/jobs", from_inside).await;
    let page = node.get("/v1/jobs?parent=p").await.json();
    let jobs = page["items"].as_array().unwrap().iter().chain([&submitted]);
    assert_eq!(
        Value::from_iter(jobs.map(|job| json!([job["tenant"], job["priority"]]))),
        json!([["billing", -4], ["b", 0], ["acme", 3], ["billing", -4]])
    );
}
