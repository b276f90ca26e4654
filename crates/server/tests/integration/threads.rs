//! The HTTP server on its own runtime, as in the binary, and many concurrent long polls.

use crate::harness::{self, JSON};
use axum::body::Body;
use http::Method;
use serde_json::json;
use tokio::task::JoinSet;

/// The number of concurrent idle polls.
const IDLE_POLLS: usize = 200;

#[test]
fn replica_and_server_run_on_separate_runtimes() {
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime")
    };
    let (replica_runtime, server_runtime) = (runtime(), runtime());
    let node = server_runtime.block_on(harness::Node::start_on(replica_runtime.handle().clone()));
    server_runtime.block_on(async {
        node.until_ready().await;
        let job = json!({"id": "j", "executor": "caller"});
        let response = node.post("/v1/jobs?wait=start&timeout_s=9", job).await;
        assert_eq!(
            (response.status, &response.json()["state"]),
            (201, &json!("starting"))
        );
        assert_eq!(node.get("/v1/jobs/j").await.status, 200);
        let beat = node
            .send(Method::POST, "/v1/jobs/j/heartbeat", &[], Body::empty())
            .await;
        assert_eq!(beat.status, 200);
    });
    drop(node);
    server_runtime.shutdown_background();
    replica_runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submission_wakes_only_the_target_workers_poll() {
    let node = harness::single_node().await;
    // Long enough that all polls are pending before the first returns.
    node.put("/v1/settings", json!({"server_timeout_s": 90}))
        .await;
    let names: Vec<String> = (0..IDLE_POLLS).map(|number| format!("s{number}")).collect();
    for name in &names {
        assert_eq!(
            node.put(&format!("/v1/servers/{name}"), json!({}))
                .await
                .status,
            200
        );
    }
    let mut polls = JoinSet::new();
    for name in names {
        let url = format!("{}/v1/servers/{name}/poll", node.url);
        polls.spawn(async move {
            let client = harness::client();
            let body = r#"{"incarnation": 1, "wait_ms": 30000}"#;
            let response = harness::request(&client, Method::POST, &url, &[JSON], body).await;
            (name, response)
        });
    }
    node.until_long_polls(IDLE_POLLS).await;
    let response = node
        .post("/v1/jobs", json!({"id": "j", "targets": ["s7"]}))
        .await;
    assert_eq!(response.json()["server"], "s7");
    let (worker, response) = polls
        .join_next()
        .await
        .expect("a poll")
        .expect("a response");
    assert_eq!(
        (worker.as_str(), &response.json()["launches"][0]["job"]),
        ("s7", &json!("j"))
    );
    node.until_long_polls(IDLE_POLLS - 1).await;
}
