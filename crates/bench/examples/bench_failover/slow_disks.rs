//! Writes without retries while every sync of every member is slow. Both systems have default timers.

use std::time::{Duration, Instant};

use fermata_bench::{Etcd, EtcdClient};
use fermata_e2e::disk::{DiskFault, FaultyDisk};
use fermata_e2e::{Cluster, ClusterOptions};
use serde_json::json;

use crate::Times;
use crate::switching::Endpoint;

const SYNC_TIMES_MS: [u64; 2] = [500, 2_000];
const DURATION: Duration = Duration::from_secs(15);
const QUOTA: &str = "/v1/quotas/vendor";

pub(crate) async fn compare() {
    if std::process::Command::new("strace")
        .arg("-V")
        .output()
        .is_err()
    {
        return println!("strace is not installed: no slow disks");
    }
    let cluster = Cluster::start_with(ClusterOptions {
        flags: ["--profile", "standard"].map(str::to_owned).to_vec(),
        ..ClusterOptions::default()
    })
    .await;
    let rate = json!({"count": 1_000_000, "per_seconds": 3_600});
    cluster
        .api(1)
        .must_put(QUOTA, &json!({"rates": [rate]}))
        .await;
    let etcd = Etcd::start(&[]).await;
    println!(
        "\n{:<28} {:>9} {:>9} {:>9} {:>7}",
        "slow disks", "median ms", "worst ms", "succeeded", "failed"
    );
    for sync_ms in SYNC_TIMES_MS {
        let (api, path) = (cluster.api(cluster.leader().await), format!("{QUOTA}/take"));
        let take = async || api.post(&path, &json!({})).await.status.is_success();
        measure(
            "fermata",
            sync_ms,
            [1, 2, 3].map(|node| cluster.node(node).process().id()),
            take,
        )
        .await;
        if let Some(etcd) = &etcd {
            let leader = etcd.addresses()[etcd.wait_until_caught_up().await - 1];
            let mut client = EtcdClient::connect(leader).await.expect("a connection");
            let put = async || client.write().await;
            measure(
                "etcd",
                sync_ms,
                [1, 2, 3].map(|member| etcd.process(member).id()),
                put,
            )
            .await;
        }
    }
}

async fn measure(
    name: &str,
    sync_ms: u64,
    processes: [u32; 3],
    mut write: impl AsyncFnMut() -> bool,
) {
    let mut disks = Vec::new();
    for process in processes {
        disks.push(
            FaultyDisk::attach(process, DiskFault::Slow(Duration::from_millis(sync_ms))).await,
        );
    }
    let (began, mut times, mut failed) = (Instant::now(), Times::default(), 0);
    while began.elapsed() < DURATION {
        let sent = Instant::now();
        match write().await {
            true => times.0.push(sent.elapsed()),
            false => failed += 1,
        }
    }
    for disk in disks {
        disk.detach().await;
    }
    let [median, worst] = [times.median_ms(), times.worst_ms()]
        .map(|ms| ms.map_or("-".to_owned(), |ms| ms.to_string()));
    let name = format!("{name}, {sync_ms} ms a sync");
    println!(
        "{name:<28} {median:>9} {worst:>9} {:>9} {failed:>7}",
        times.0.len()
    );
}
