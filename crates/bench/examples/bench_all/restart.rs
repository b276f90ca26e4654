//! Measures the restart time and resident memory of a node with many queued jobs.

use std::path::Path;
use std::time::{Duration, Instant};

use fermata_api::bounds::BATCH_JOBS_MAX;
use fermata_e2e::{Cluster, DEADLINE, wait_for};
use http::Method;
use rustix::param::{clock_ticks_per_second, page_size};

use crate::client::Tally;
use crate::fermata::{Fermata, Pools, Submissions};
use crate::sample::Sample;

pub(crate) const METRICS: &[&str] = &[
    "restart in ms",
    "resident MiB after loading",
    "resident MiB after the restart",
];

/// A fill that makes no progress in this many attempts has failed.
const STALLED_ATTEMPTS_MAX: u32 = 5;
/// The nodes are idle if together they use less than `IDLE_CORES_MAX` for this long.
const IDLE_WINDOW: Duration = Duration::from_secs(1);
const IDLE_CORES_MAX: f64 = 0.15;
/// Three nodes may have to finish large snapshots.
const IDLE_DEADLINE: Duration = Duration::from_secs(180);

pub(crate) async fn measure(binary: &Path, jobs: u64) -> Sample {
    let mut fermata = Fermata::start(binary, Pools::One).await;
    let tally = fill(&fermata, jobs).await;
    let cluster = &mut fermata.cluster;
    wait_until_idle(cluster).await;
    let loaded = cluster
        .nodes()
        .iter()
        .map(|node| resident_mib(node.process().id()));
    let loaded_mib = loaded.fold(0.0, f64::max);

    let index = applied(cluster, cluster.leader().await)
        .await
        .expect("the leader responds");
    let node = cluster.follower().await;
    wait_until_ready(cluster, node, index).await;
    cluster.kill(node).await;
    let began = Instant::now();
    cluster.start_node(node).await;
    wait_until_ready(cluster, node, index).await;
    let restart_ms = began.elapsed().as_secs_f64() * 1e3;

    let stats = cluster.url(node, "/v1/stats?consistency=stale");
    let stats = cluster.http().get(&stats).await.json;
    assert!(
        stats["jobs"]["queued"].as_u64() >= Some(jobs),
        "the restarted node lacks jobs: {stats}"
    );
    wait_until_idle(cluster).await;
    let restarted_mib = resident_mib(cluster.node(node).process().id());
    fermata
        .finish(tally.sample(&[restart_ms, loaded_mib, restarted_mib]))
        .await
}

/// Submits batches until `jobs` are queued. After an error, asks the cluster how many are missing.
async fn fill(fermata: &Fermata, jobs: u64) -> Tally {
    let tally = Tally::default();
    let (mut queued, mut stalled) = (0, 0);
    while queued < jobs {
        let missing = jobs - queued;
        let batch = missing.min(BATCH_JOBS_MAX as u64);
        let submissions = Submissions {
            clients: 1,
            batch,
            ..Submissions::SINGLE
        };
        let mut submitter = submissions
            .connect(fermata.leader_address().await)
            .await
            .remove(0);
        for _ in 0..missing / batch {
            if tally.send(&mut submitter).await != Some(true) {
                break;
            }
        }
        let before = std::mem::replace(&mut queued, fermata.stats().await.jobs.queued);
        stalled = if queued > before { 0 } else { stalled + 1 };
        assert!(
            stalled < STALLED_ATTEMPTS_MAX,
            "cannot queue more than {queued} jobs: {}",
            tally.sample(&[])
        );
    }
    tally
}

async fn applied(cluster: &Cluster, id: u64) -> Option<u64> {
    let view = cluster.view(id).await?;
    view.nodes.iter().find(|node| node.id == id)?.applied
}

async fn wait_until_ready(cluster: &Cluster, id: u64, index: u64) {
    let url = cluster.url(id, "/readyz");
    wait_for("the node is ready and up to date", DEADLINE, async || {
        let reply = cluster.http().request(Method::GET, &url).try_send().await?;
        (reply.status.is_success() && applied(cluster, id).await? >= index).then_some(())
    })
    .await;
}

/// Waits for replication and snapshots to end, which would distort both time and memory.
async fn wait_until_idle(cluster: &Cluster) {
    let pids = || cluster.nodes().iter().map(|node| node.process().id());
    let reading = || (Instant::now(), pids().map(cpu_seconds).sum::<f64>());
    let mut last = reading();
    wait_for("the nodes are idle", IDLE_DEADLINE, async || {
        if last.0.elapsed() < IDLE_WINDOW {
            return None;
        }
        let (since, used_before) = std::mem::replace(&mut last, reading());
        let cores = (last.1 - used_before) / since.elapsed().as_secs_f64();
        (cores < IDLE_CORES_MAX).then_some(())
    })
    .await;
}

fn cpu_seconds(pid: u32) -> f64 {
    const UTIME: usize = 14;
    const STIME: usize = 15;
    (stat_field(pid, UTIME) + stat_field(pid, STIME)) / clock_ticks_per_second() as f64
}

fn resident_mib(pid: u32) -> f64 {
    const RSS: usize = 24;
    stat_field(pid, RSS) * page_size() as f64 / f64::from(1 << 20)
}

/// A field of `/proc/PID/stat`, numbered as in proc(5).
fn stat_field(pid: u32, field: usize) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("the node runs");
    // The second field is the name, which can contain spaces.
    let (_, rest) = stat.rsplit_once(") ").expect("a process name");
    let value = rest
        .split(' ')
        .nth(field - 3)
        .and_then(|text| text.parse().ok());
    value.expect("a numeric field")
}
