//! Work that begins on the release and is repeated after the upgrade: a failed job, and a submission
//! with an idempotency key.

use std::path::Path;

use fermata_client::Client;
use fermata_e2e::{
    BOOTSTRAP_KEY, Cluster, DEADLINE, Security, Worker, WorkerOptions, fleet, job_status, wait_for,
};
use http::Method;
use serde_json::{Value, json};

use crate::nodes::NODES;
use crate::requests;
use crate::version::Version::{Current, Released};

const FAILED_JOB: &str = "failed-before-upgrade";
const EVENT: &str = "orders";

/// The flags of a node that checks keys, but requires none.
pub(crate) fn key_flags(directory: &Path) -> Vec<String> {
    let file = Security::create(directory).key_file().display().to_string();
    let flags = ["--auth", "optional", "--bootstrap-key-file", &file];
    flags.map(str::to_owned).to_vec()
}

pub(crate) async fn fail_job(cluster: &Cluster) {
    let options = WorkerOptions {
        command: vec!["false".to_owned()],
        ..WorkerOptions::sleeping("failing", cluster.urls())
    };
    let worker = Worker::start_binary(&Released.binary(), options, cluster.directory());
    fleet::wait_until_online(&cluster.client(), "failing").await;
    let limits = json!([{"type": "job", "amount": 1}, {"type": "queue", "amount": 1}]);
    let request = json!({"id": FAILED_JOB, "params": {"account": 42}, "limits": limits});
    let path = "/v1/jobs?wait=end";
    let job = requests::send(cluster, 1, Method::POST, path, Some(&request)).await;
    assert_eq!(job_status(&job), "complete:1");
    worker.stop(DEADLINE).await;
}

pub(crate) async fn rerun_failed_job(cluster: &Cluster) {
    let urls = cluster.urls();
    let failed = Current.run(&urls, &["job", "list", "--failed"]).await;
    let failed = failed.expect("the filter works");
    assert!(failed.contains(FAILED_JOB), "{failed}");
    let path = format!("/v1/jobs/{FAILED_JOB}/retry");
    let rerun = requests::send(cluster, 1, Method::POST, &path, None).await;
    assert_eq!(rerun["retry_of"], FAILED_JOB, "{rerun}");
    assert_eq!(rerun["params"], json!({"account": 42}), "{rerun}");
    let repeated = requests::send(cluster, 2, Method::POST, &path, None).await;
    assert_eq!(repeated["id"], rerun["id"]);
}

/// A submission with an `Idempotency-Key`. It has an API key if the release has keys, because format 3
/// derives the job's id from the key's owner too.
pub(crate) struct KeyedSubmission {
    authorization: String,
    job: Value,
}

impl KeyedSubmission {
    pub(crate) async fn send(cluster: &Cluster) -> Self {
        cluster.define_event(EVENT, json!({})).await;
        let admin = Client::builder(cluster.urls()).api_key(BOOTSTRAP_KEY);
        let request = serde_json::from_value(json!({"id": "shop", "role": "submitter"}));
        let admin = admin.build().expect("valid URLs and key");
        let created = admin.create_key(request.expect("a key request")).await;
        let secret = created.expect("a new key").secret;
        let authorization = format!("Bearer {}", secret.expose());
        let job = submit(cluster, 1, &authorization).await;
        Self { authorization, job }
    }

    /// Repeats it through every node.
    pub(crate) async fn repeat(&self, cluster: &Cluster) {
        for id in NODES {
            let job = submit(cluster, id, &self.authorization).await;
            assert_eq!(job, self.job, "node {id} launched another job");
        }
        let path = format!("/v1/jobs?event={EVENT}");
        let page = requests::send(cluster, 1, Method::GET, &path, None).await;
        assert_eq!(page["items"].as_array().map(Vec::len), Some(1), "{page}");
    }
}

/// Returns the job's id. The job is delayed, so it needs no worker.
async fn submit(cluster: &Cluster, id: u64, authorization: &str) -> Value {
    let url = cluster.url(id, "/v1/jobs");
    let body = json!({"event": EVENT, "delay_s": 3_600});
    let mut response = wait_for("the launch has an outcome", DEADLINE, async || {
        let request = cluster.http().request(Method::POST, &url).json(&body);
        let mut request = request.header("idempotency-key", "order-1001");
        request = request.header("authorization", authorization);
        let response = request.send().await;
        (!response.status.is_server_error()).then_some(response)
    })
    .await;
    assert!(response.status.is_success(), "{}", response.json);
    response.json["id"].take()
}
