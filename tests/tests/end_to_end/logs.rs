//! Secrets stay out of logs.

use fermata_e2e::{
    Cluster, ClusterOptions, DEADLINE, Process, Slot, Worker, WorkerOptions, wait_for,
};
use http::Method;
use serde_json::json;

/// A substring of every secret in the test.
const SECRET: &str = "s3cr3t";

/// F39: secrets appeared in logs.
///
/// Nodes at debug level get params, an authorization header and invalid bodies, through the leader
/// and a follower, and a worker runs the job.
#[tokio::test(flavor = "multi_thread")]
async fn f39_logs_contain_no_secrets() {
    let _slot = Slot::exclusive().await;
    let cluster = Cluster::start_with(ClusterOptions {
        nodes: 3,
        // Logging every heartbeat of the fast profile overloads a debug build.
        flags: vec!["--log=debug".to_owned(), "--profile=wan".to_owned()],
        ..ClusterOptions::default()
    })
    .await;
    cluster.define_event("send", json!({})).await;
    let options = WorkerOptions {
        command: ["sh", "-c", "cat > /dev/null"].map(str::to_owned).to_vec(),
        ..WorkerOptions::sleeping("w", cluster.urls())
    };
    let worker = Worker::start(options, cluster.directory());
    for node in [cluster.leader().await, cluster.follower().await] {
        let api = cluster.api(node);
        wait_for("the worker is online", DEADLINE, async || {
            let worker_id = api.get("/v1/servers/w").await;
            (worker_id.json["online"] == true).then_some(())
        })
        .await;
        let id = format!("job-{node}");
        let job_request = json!({"id": id, "event": "send", "params": {"token": SECRET}});
        let url = cluster.url(node, "/v1/jobs");
        let request = cluster
            .http()
            .request(Method::POST, &url)
            .json(&job_request);
        let bearer = format!("Bearer {SECRET}");
        let submitted = request.header("authorization", &bearer).send().await;
        assert_eq!(submitted.status, 201, "{}", submitted.json);
        for refused in [
            format!("{{\"params\": \"{SECRET}\""),
            format!("{{\"params\": {{\"token\": \"{SECRET}\"}}, \"priority\": \"high\"}}"),
            format!("{{\"id\": \"{id}\", \"params\": \"{SECRET}\"}}"),
        ] {
            let request = cluster.http().request(Method::POST, &url);
            let response = request.bytes(refused.into_bytes()).send().await;
            assert!(response.status.is_client_error(), "{}", response.json);
        }
        wait_for("the job is complete", DEADLINE, async || {
            (api.job_status(&id).await == "complete:0").then_some(())
        })
        .await;
    }
    let nodes = cluster.nodes().iter().map(|node| node.process());
    let processes: Vec<&Process> = nodes.chain([worker.process()]).collect();
    for process in processes {
        let output = process.output();
        assert!(!output.is_empty(), "the log is empty");
        let line = output.lines().find(|line| line.contains(SECRET));
        assert_eq!(line, None);
    }
}
