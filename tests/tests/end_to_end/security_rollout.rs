//! The steps of "Secure a running cluster" in `docs/reference/security.md`, under load.

use fermata_api::jobs::Wait;
use fermata_client::Client;
use fermata_e2e::http::Http;
use fermata_e2e::{Cluster, DEADLINE, Worker, WorkerOptions, binary, sleep_job, wait_for};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

const GUIDE: &str = include_str!("../../../docs/reference/security.md");
const ALLOWED: &str = "--insecure --auth optional --peer-tls allowed --client-tls allowed";
const PREFERRED: &str = "--insecure --auth optional --peer-tls preferred --client-tls preferred";

/// Runs one job after another. Every request and every job must succeed.
struct Load {
    completed: watch::Receiver<()>,
    task: JoinHandle<()>,
}

impl Load {
    fn start(client: Client) -> Self {
        let (progress, completed) = watch::channel(());
        let task = tokio::spawn(async move {
            while progress.send(()).is_ok() {
                let request = client.submit_launch(sleep_job("sync", "0.01"));
                let job = request.wait(Wait::End).timeout(DEADLINE).send().await;
                let job = json!(job.expect("no request fails"));
                assert!(job["state"] == "complete" && job["code"] == 0, "{job}");
            }
        });
        Self { completed, task }
    }

    async fn makes_progress(&mut self) {
        for _ in 0..3 {
            let changed = timeout(DEADLINE, self.completed.changed()).await;
            changed.expect("a job completes").expect("the load runs");
        }
    }

    async fn stop(self) {
        drop(self.completed);
        self.task.await.expect("no request fails");
    }
}

async fn rolling_restart(cluster: &mut Cluster, load: &mut Load, flags: &str, scheme: &str) {
    assert!(GUIDE.contains(flags), "the guide lacks {flags}");
    let flags: Vec<_> = flags.split_whitespace().collect();
    for id in 1..=3 {
        cluster.stop(id).await;
        // The other two may be in different modes, and both are needed for a quorum.
        load.makes_progress().await;
        cluster.set_binary(id, &binary(), &flags);
        cluster.start_node(id).await;
        wait_for("the cluster is healthy", DEADLINE, async || {
            let mut health = cluster.cli();
            let output = health
                .args(["cluster", "health", "--strict"])
                .output()
                .await;
            output.unwrap().status.success().then_some(())
        })
        .await;
        load.makes_progress().await;
    }
    wait_for(&format!("all advertise {scheme}"), DEADLINE, async || {
        let nodes = cluster.view(1).await?.nodes;
        nodes
            .iter()
            .all(|node| {
                node.client_url
                    .as_ref()
                    .is_some_and(|url| url.starts_with(scheme))
            })
            .then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_turns_on_keys_and_tls_without_a_failed_request() {
    let mut cluster = Cluster::start().await;
    let limits = json!([{"type": "job", "amount": 4}, {"type": "queue", "amount": 10}]);
    cluster
        .define_event("sync", json!({"limits": limits}))
        .await;
    let plain_urls = cluster.urls();
    let options = WorkerOptions::sleeping("east", plain_urls.clone());
    let plain_worker = Worker::start(options, cluster.directory());
    let mut plain_load = Load::start(cluster.client());
    plain_load.makes_progress().await;

    cluster.enable_security();
    rolling_restart(&mut cluster, &mut plain_load, ALLOWED, "http://").await;

    let urls: Vec<_> = plain_urls
        .iter()
        .map(|url| url.replace("http:", "https:"))
        .collect();
    let (_, submitter) = cluster
        .create_key(json!({"id": "app", "role": "submitter"}))
        .await;
    let (_, worker) = cluster
        .create_key(json!({"id": "fleet", "role": "worker"}))
        .await;
    let trust = cluster.security().trust();
    let anonymous = Http::new(&trust, None);
    let client = Client::builder(&urls).api_key(&submitter).trust(trust);
    let mut load = Load::start(client.build().unwrap());
    plain_worker.stop(DEADLINE).await;
    let options = WorkerOptions {
        host: Some(cluster.client_host(&worker)),
        ..WorkerOptions::sleeping("east", urls.clone())
    };
    let _worker = Worker::start(options, cluster.directory());
    plain_load.stop().await;

    rolling_restart(&mut cluster, &mut load, PREFERRED, "https://").await;
    rolling_restart(&mut cluster, &mut load, "", "https://").await;
    load.stop().await;

    for (plain, secure) in plain_urls.iter().zip(&urls) {
        assert_eq!(anonymous.get(&format!("{plain}/v1/jobs")).await.status, 400);
        assert_eq!(
            anonymous.get(&format!("{secure}/v1/jobs")).await.status,
            401
        );
    }
}
