//! Disk space returns once jobs are gone, without a restart or any further request (S47), and a backlog
//! cannot use it all (S177).

use fermata_api::params::Params;
use fermata_client::ClientOptions;
use fermata_e2e::disk::SmallDisk;
use fermata_e2e::{Cluster, ClusterOptions, DEADLINE, wait_for};
use serde_json::json;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const PARAMS_BYTES: usize = 60 << 10;
const BATCH_JOBS: usize = 30;
/// About 42 MiB in all, which is too little for log growth to trigger a snapshot.
const BATCHES: usize = 24;
/// One log file, with room for the entry that overfills it.
const LOG_BYTES_MAX: u64 = 19 << 20;
const STATE_BYTES_MAX: u64 = 9 << 20;

/// The space that a directory's files take. Any of them may vanish meanwhile.
fn size(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let size_of = |entry: fs::DirEntry| match entry.metadata() {
        Ok(found) if found.is_dir() => size(&entry.path()),
        found => found.map_or(0, |found| found.blocks() * 512),
    };
    entries.map(size_of).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_jobs_free_the_disk_of_every_idle_node() {
    let mut cluster = Cluster::start().await;
    let api = cluster.api(cluster.leader().await);
    let settings = json!({"retention_s": 1, "params_bytes_max": 64 << 10});
    api.must_put("/v1/settings", &settings).await;
    let retention = json!({"failed_retention_s": 1});
    api.must_put("/v1/settings/retention", &retention).await;
    cluster.define_event("big", json!({})).await;
    cluster.define_event("small", json!({})).await;
    let kept = json!({"id": "kept", "event": "small", "delay_s": 3_600});
    assert!(api.post("/v1/jobs", &kept).await.status.is_success());

    let client = cluster.client_with(ClientOptions {
        deadline: DEADLINE,
        answer_timeout: DEADLINE,
        ..ClientOptions::default()
    });
    let params = Params::from_json(&format!("\"{}\"", "x".repeat(PARAMS_BYTES)));
    let mut request = client
        .submit("big")
        .params(params.expect("a string"))
        .into_launch();
    request.delay_s = Some(3_600);
    for _ in 0..BATCHES {
        let batch = client.submit_batch(vec![request.clone(); BATCH_JOBS]);
        batch.send().await.expect("a batch");
    }
    // A backup takes a snapshot, so this node has the jobs in both stores.
    let follower = cluster.follower().await;
    assert_eq!(cluster.api(follower).get("/v1/backup").await.status, 200);
    let state = cluster.node(follower).data.join("state");
    assert!(size(&state) > 4 * STATE_BYTES_MAX);

    let cancelled = api.post("/v1/cancel", &json!({"event": "big"})).await;
    assert_eq!(cancelled.json["cancelled"], BATCHES * BATCH_JOBS);
    for node in cluster.nodes() {
        let what = format!("node {} has freed its disk", node.id);
        wait_for(&what, 2 * DEADLINE, async || {
            let log = size(&node.data.join("log"));
            let rest = size(&node.data).saturating_sub(log);
            (log < LOG_BYTES_MAX && rest < STATE_BYTES_MAX).then_some(())
        })
        .await;
    }

    // The disks may be small enough while the leader still logs the expiry of the last jobs.
    wait_for("every cancelled job has expired", DEADLINE, async || {
        let stats = client.stats().await.ok()?;
        (stats.jobs.finished == 0).then_some(())
    })
    .await;
    cluster.assert_same_state().await;
    for node in 1..=3 {
        cluster.kill(node).await;
    }
    for node in 1..=3 {
        cluster.start_node(node).await;
    }
    let api = cluster.api(cluster.leader().await);
    assert_eq!(api.job_status("kept").await, "delayed");
}

/// A snapshot of the backlog would run out of space and stop each node, also after a restart.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and mount"]
async fn backlog_on_equal_disks_is_refused_and_can_be_cancelled() {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = |node| SmallDisk::mount(&directory.path().join(format!("node-{node}")), 140 << 20);
    let disks = Vec::from_iter((1..=3).map(disk));
    let mut cluster = Cluster::start_in(directory, ClusterOptions::default()).await;
    let api = cluster.api(cluster.leader().await);
    // Jobs with chosen IDs outlast the retention times.
    let settings = json!({"retention_s": 1, "finished_max": 10, "params_bytes_max": 64 << 10});
    api.must_put("/v1/settings", &settings).await;
    let retention = json!({"failed_retention_s": 1});
    api.must_put("/v1/settings/retention", &retention).await;
    cluster.define_event("big", json!({})).await;
    let params = "x".repeat(PARAMS_BYTES);
    let job = |id: u64| json!({"id": format!("j{id}"), "event": "big", "delay_s": 3_600, "params": params});

    let mut accepted = 0;
    while api.post("/v1/jobs", &job(accepted)).await.code() != "cluster_full" {
        accepted += 1;
        assert!(accepted < 1_000, "nothing is refused");
    }
    assert!(accepted > 400, "only {accepted} jobs fit");
    let metrics = api.get("/metrics").await.body;
    assert!(String::from_utf8_lossy(&metrics).contains("\nfermata_cluster_full_total 1\n"));
    let nodes = [1, 2, 3];
    cluster
        .wait_for_health(&nodes, "degraded", "almost full")
        .await;
    assert_eq!(api.post("/v1/jobs", &job(0)).await.status, 201, "a repeat");

    for node in nodes {
        let exit = cluster.stop(node).await;
        assert!(exit.status.success(), "{}", exit.output);
        cluster.start_node(node).await;
    }
    let api = cluster.api(cluster.leader().await);
    let cancelled = api.post("/v1/cancel", &json!({"event": "big"})).await;
    assert!(
        cancelled.json["cancelled"].as_u64() >= Some(accepted),
        "{}",
        cancelled.json
    );
    cluster.wait_for_health(&nodes, "healthy", "").await;
    assert_eq!(api.post("/v1/jobs", &job(accepted + 1)).await.status, 201);
    drop(cluster);
    drop(disks);
}

/// The memory budget reserves room for the retries, so it counts these jobs at many times their size on disk.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and mount"]
async fn backlog_of_small_jobs_leaves_a_small_disk_healthy() {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = |node| SmallDisk::mount(&directory.path().join(format!("node-{node}")), 100 << 20);
    let disks = Vec::from_iter((1..=3).map(disk));
    let mut cluster = Cluster::start_in(directory, ClusterOptions::default()).await;
    let retries = json!({"limits": [{"type": "retry", "amount": 10, "duration": 5}]});
    cluster.define_event("small", retries).await;
    let client = cluster.client_with(ClientOptions {
        deadline: DEADLINE,
        answer_timeout: DEADLINE,
        ..ClientOptions::default()
    });
    let mut request = client.submit("small").into_launch();
    request.delay_s = Some(3_600);
    for _ in 0..20 {
        let batch = client.submit_batch(vec![request.clone(); 1_000]);
        batch.send().await.expect("a batch");
    }
    assert_eq!(client.stats().await.expect("stats").jobs.delayed, 20_000);
    let nodes = [1, 2, 3];
    cluster.wait_for_health(&nodes, "healthy", "").await;

    // A backup needs a snapshot, which fits only at its measured size.
    assert_eq!(cluster.api(1).get("/v1/backup").await.status, 200);
    cluster.stop(1).await;
    cluster.start_node(1).await;
    cluster.wait_for_health(&nodes, "healthy", "").await;
    let metrics = cluster.api(1).get("/metrics").await.body;
    assert!(
        String::from_utf8_lossy(&metrics).contains("\nfermata_last_backup_timestamp_seconds 1")
    );
    drop(cluster);
    drop(disks);
}
