//! A key may run a workflow only if it may submit each of its steps (S211).

use super::*;

async fn define(node: &Node) {
    let nodes =
        json!([{"id": "a", "event": "stock"}, {"id": "b", "event": "report", "after": ["a"]}]);
    let workflow = json!({"type": "workflow", "run": "cluster", "priority": 9, "nodes": nodes});
    node.expect(200, ROOT, "PUT /v1/events/nightly", workflow)
        .await;
    let stock = json!({"targets": ["eu", "us"]});
    node.expect(200, ROOT, "PUT /v1/events/stock", stock).await;
}

/// The job of a run's first step.
async fn first_step(node: &Node, run: &Value) -> Value {
    let read = format!("GET /v1/jobs/{}", run["id"].as_str().expect("an ID"));
    let step = async || {
        let run = node.expect(200, ROOT, &read, json!({})).await;
        Some(format!("GET /v1/jobs/{}", run["steps"][0]["job"].as_str()?))
    };
    let step = crate::harness::until("the first step", step).await;
    node.expect(200, ROOT, &step, json!({})).await
}

#[tokio::test]
async fn run_is_refused_unless_its_key_may_submit_every_step() {
    let node = secured().await;
    define(&node).await;
    let bound = json!({"role": "submitter", "events": ["nightly", "stock"]});
    let bound = node.create_key("bound", bound).await;
    let elsewhere = json!({"role": "submitter", "targets": ["asia"]});
    let elsewhere = node.create_key("elsewhere", elsewhere).await;
    let request = json!({"event": "nightly"});
    // The second step's event is missing at first, and could be created during the run.
    for _ in 0..2 {
        for (key, field) in [(&bound, "nodes[1].event"), (&elsewhere, "nodes[0].targets")] {
            let problem = node
                .expect(403, key, "POST /v1/jobs", request.clone())
                .await;
            assert_eq!(problem["field"], field);
        }
        node.expect(200, ROOT, "PUT /v1/events/report", json!({}))
            .await;
    }
}

#[tokio::test]
async fn steps_keep_the_narrowed_targets_and_priority_through_a_rerun() {
    let node = secured().await;
    define(&node).await;
    node.expect(200, ROOT, "PUT /v1/events/report", json!({}))
        .await;
    let key = json!({"role": "submitter", "owner": "sales", "targets": ["eu"], "priority_max": 2});
    let key = node.create_key("sales-1", key).await;
    let run = node
        .expect(
            201,
            &key,
            "POST /v1/jobs",
            json!({"event": "nightly", "delay_s": 600}),
        )
        .await;
    let path = format!("/v1/jobs/{}", run["id"].as_str().unwrap());
    node.expect(200, &key, &format!("POST {path}/cancel"), json!({}))
        .await;
    let rerun = node
        .expect(201, ROOT, &format!("POST {path}/retry"), json!({}))
        .await;
    let step = first_step(&node, &rerun).await;
    assert_eq!(
        json!([step["owner"], step["priority"]]),
        json!(["sales", 2])
    );
    let targets = |state: &fermata_pool::ClusterState| {
        Some(state.job(step["id"].as_str()?)?.spec.targets.clone())
    };
    assert_eq!(node.replica.read(targets), Some(vec!["eu".into()]));
}
