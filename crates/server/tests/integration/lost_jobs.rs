//! What a poll says about jobs that are lost, decline a retry or finish late (S188, S248–S250).

use crate::harness::{self, Node};
use serde_json::{Value, json};

fn held() -> Value {
    json!([{"job": "j", "attempt": 1}])
}

/// The job `j` is active on `s1`, whose polls have this `requeue`.
async fn start_job(node: &Node, requeue: bool) {
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.poll(json!({"requeue": requeue})).await;
    node.call(201, "POST /v1/jobs", json!({"id": "j"})).await;
    node.poll(json!({"requeue": requeue, "holds": held(), "started": held()}))
        .await;
}

#[tokio::test]
async fn restart_requeues_unless_the_worker_or_the_attempt_forbids_it() {
    for (requeue, no_retry, state) in [
        (true, json!([]), "starting"),
        (true, held(), "aborted"),
        (false, json!([]), "aborted"),
    ] {
        let node = harness::single_node().await;
        start_job(&node, requeue).await;
        node.poll(json!({"requeue": requeue, "holds": held(), "no_retry": no_retry}))
            .await;
        node.poll(json!({"incarnation": 2})).await;
        let job = node.get("/v1/jobs/j").await.json();
        assert_eq!(job["state"], state, "{job}");
        let is_logged = job["meta"].to_string().contains("its worker was lost");
        assert_eq!(is_logged, state == "starting");
    }
}

#[tokio::test]
async fn first_poll_of_a_restarted_worker_stores_its_own_request() {
    let node = harness::single_node().await;
    start_job(&node, true).await;
    for (incarnation, requeue) in [(2, true), (3, false)] {
        node.poll(json!({"incarnation": incarnation, "requeue": requeue}))
            .await;
        let is_stored = node.replica.read(|state| state.requeues_if_lost("s1"));
        assert_eq!(is_stored, requeue);
    }
}

#[tokio::test]
async fn each_declined_retry_gets_a_result() {
    for node in [harness::single_node().await, Node::held().await] {
        start_job(&node, true).await;
        let no_retry =
            json!([{"job": "j", "attempt": 2}, held()[0], {"job": "gone", "attempt": 1}]);
        for _ in 0..2 {
            let response = node
                .poll(json!({"holds": held(), "no_retry": no_retry}))
                .await;
            let errors = [0, 1, 2].map(|at| response["no_retry"][at]["error"].as_str());
            assert_eq!(errors, [Some("stale_attempt"), None, Some("stale_attempt")]);
            assert_eq!(response["no_retry"][1]["state"], "active");
        }
    }
}

#[tokio::test]
async fn finished_handler_succeeds_once_the_cluster_has_the_format() {
    for (node, finished, state) in [
        (harness::single_node().await, true, "complete"),
        (harness::single_node().await, false, "aborted"),
        (Node::held().await, true, "aborted"),
    ] {
        start_job(&node, true).await;
        node.post("/v1/jobs/j/cancel", json!({})).await;
        let end = json!([{"job": "j", "attempt": 1, "code": 0, "finished": finished}]);
        let response = node.poll(json!({"holds": held(), "completed": end})).await;
        assert_eq!(response["completed"][0]["state"], state, "{response}");
    }
}

#[tokio::test]
async fn always_step_runs_after_the_time_limit() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.call(200, "PUT /v1/events/step", json!({})).await;
    let workflow = json!({"type": "workflow", "run": "cluster",
        "limits": [{"type": "time", "duration": 1}],
        "nodes": [{"id": "load", "event": "step"}, {"id": "send", "event": "step", "after": ["load"]},
            {"id": "unlock", "event": "step", "after": ["send"], "always": true}]});
    node.call(200, "PUT /v1/events/night", workflow).await;
    node.call(201, "POST /v1/jobs", json!({"id": "run", "event": "night"}))
        .await;
    let states = |run: &Value| json!([0, 1, 2].map(|at| &run["steps"][at]["state"]));
    let expected = json!(["cancelled", "skipped", "waiting"]);
    node.until("/v1/jobs/run", |run| states(run) == expected)
        .await;

    let offer = &node.poll(json!({})).await["launches"][0];
    let held = json!([{"job": offer["job"], "attempt": 1}]);
    let end = json!([{"job": offer["job"], "attempt": 1, "code": 0}]);
    node.poll(json!({"holds": held, "started": held, "completed": end}))
        .await;
    let run = node.get("/v1/jobs/run").await.json();
    assert_eq!(states(&run), json!(["cancelled", "skipped", "succeeded"]));
    assert_eq!(run["reason"], "time_limit");
}
