//! Slow, hung, full and replaced disks.

use std::time::{Duration, Instant};

use rand::RngExt;
use rand::seq::IndexedRandom;
use serde_json::json;

use super::budget;
use super::testbed::Testbed;
use crate::disk::{DiskFault, FaultyDisk, SmallDisk};
use crate::wait::{DEADLINE, wait_for};

const SYNC_TIMES_MS: [u64; 3] = [500, 1_000, 2_000];
/// The sync returns when the fault is removed.
const HANG: Duration = Duration::from_secs(3_600);
const SLOW_LEADER_SYNC: Duration = Duration::from_millis(100);
/// With one sync for each, these writes would queue up for 30 s.
const SLOW_LEADER_WRITES: u32 = 300;
/// A write needs two syncs. The rest is for a busy machine, and still far below such a queue.
const SLOW_LEADER_PAUSE_MAX: Duration = Duration::from_secs(5);

async fn delay_syncs(testbed: &Testbed, node: u64, delay: Duration) -> FaultyDisk {
    let process = testbed.cluster.node(node).process().id();
    FaultyDisk::attach(process, DiskFault::Slow(delay)).await
}

pub(super) async fn slow(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let sync_ms = *SYNC_TIMES_MS.choose(&mut testbed.random).expect("a time");
    let (nodes, whose) = match testbed.random.random() {
        true => (testbed.node_ids(), "all nodes"),
        false => (testbed.others(leader), "both followers"),
    };
    let used = budget::define(&testbed.cluster).await;
    let api = testbed.cluster.api(leader);
    let permit = json!({"executor": "caller", "confirm": true});
    let permit = api.post("/v1/jobs", &permit).await.json;
    let permit = permit["id"].as_str().expect("a permit");
    let mut disks = Vec::new();
    for node in nodes {
        disks.push(delay_syncs(testbed, node, Duration::from_millis(sync_ms)).await);
    }
    testbed.count_fault(&format!("syncs took {sync_ms} ms on {whose}"));
    // A request gets its deadline on arrival, so the nodes must have measured a slow sync by then.
    testbed.load.wait_for_progress(1).await;
    for round in 1..=2 {
        assert_eq!(
            budget::take_everywhere(&testbed.cluster).await,
            used + 3 * round
        );
        api.must_post_job(permit, "heartbeat", &json!({})).await;
    }
    testbed
        .cluster
        .wait_for_health(&testbed.node_ids(), "healthy", "")
        .await;
    for disk in disks {
        disk.detach().await;
    }
    api.must_post_job(permit, "completed", &json!({"attempt": 1, "code": 0}))
        .await;
}

/// The followers commit without the leader's disk, until one of them dies.
pub(super) async fn slow_leader(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    let disk = delay_syncs(testbed, leader, SLOW_LEADER_SYNC).await;
    let api = testbed.cluster.api(leader);
    let quota = json!({"rates": [{"count": 1_000_000, "per_seconds": 60}]});
    api.must_put("/v1/quotas/ample", &quota).await;
    let take = async || api.post("/v1/quotas/ample/take", &json!({})).await.status;
    for _ in 0..SLOW_LEADER_WRITES {
        take().await;
    }
    let follower = testbed.cluster.follower().await;
    testbed.cluster.kill(follower).await;
    testbed.count_fault("a follower was killed while the leader's syncs took 100 ms");
    let killed_at = Instant::now();
    wait_for("a write succeeds", DEADLINE, async || {
        take().await.is_success().then_some(())
    })
    .await;
    let pause = killed_at.elapsed();
    assert!(
        pause < SLOW_LEADER_PAUSE_MAX,
        "no write succeeded for {pause:?}"
    );
    disk.detach().await;
    testbed.cluster.start_node(follower).await;
}

pub(super) async fn hung(testbed: &mut Testbed) {
    let leader = testbed.cluster.leader().await;
    hang(testbed, leader, "the leader's disk hung").await;
    let follower = testbed.cluster.follower().await;
    hang(testbed, follower, "a follower's disk hung").await;
}

async fn hang(testbed: &mut Testbed, node: u64, what: &str) {
    let disk = delay_syncs(testbed, node, HANG).await;
    testbed.count_fault(what);
    let (nodes, data) = (
        testbed.node_ids(),
        testbed.cluster.node(node).data.display(),
    );
    let problem = format!("the disk of node {node} ({data})");
    testbed.cluster.wait_for_successor(node).await;
    testbed
        .cluster
        .wait_for_health(&nodes, "degraded", &problem)
        .await;
    testbed.wait_for_progress().await;
    disk.detach().await;
    testbed.cluster.wait_for_health(&nodes, "healthy", "").await;
}

pub(super) async fn full(testbed: &mut Testbed) {
    let node = testbed.any_node();
    let leader = testbed.cluster.leader().await;
    let disk = usize::try_from(node).expect("a small id") - 1;
    testbed.disks[disk].fill();
    testbed.count_fault(if node == leader {
        "the leader's disk was full"
    } else {
        "a follower's disk was full"
    });
    let exit = testbed.cluster.wait_for_exit(node).await;
    assert!(
        !exit.status.success() && exit.output.contains("No space left on device"),
        "{}: {}",
        exit.status,
        exit.output
    );
    testbed.wait_for_progress().await;
    testbed.disks[disk].restore_size();
    testbed.cluster.start_node(node).await;
}

pub(super) async fn all_full(testbed: &mut Testbed) {
    let (nodes, api) = (
        testbed.node_ids(),
        testbed.cluster.api(testbed.cluster.leader().await),
    );
    let job =
        |id: u64| json!({"id": format!("delayed-{id}"), "executor": "caller", "delay_s": 3_600});
    let [early, late] = testbed.random.random::<[u64; 2]>();
    testbed
        .disks
        .iter()
        .for_each(|disk| disk.leave_free(28 << 20));
    testbed
        .cluster
        .wait_for_health(&nodes, "degraded", "almost full")
        .await;
    assert_eq!(
        api.post("/v1/jobs", &job(early)).await.status,
        201,
        "the warning comes first"
    );

    testbed
        .disks
        .iter()
        .for_each(|disk| disk.leave_free(6 << 20));
    testbed.count_fault("all disks were almost full");
    testbed
        .cluster
        .wait_for_health(&nodes, "degraded", "and 0 MiB")
        .await;
    let is_refused = async || {
        api.post(
            "/v1/rates/probe/take",
            &json!({"count": 1_000_000, "per_seconds": 1}),
        )
        .await
        .code()
            == "cluster_full"
    };
    wait_for("new work is refused", DEADLINE, async || {
        is_refused().await.then_some(())
    })
    .await;
    let refused = [
        api.post("/v1/jobs", &job(late)).await,
        api.post("/v1/jobs?dry_run=true", &job(late)).await,
        api.get("/v1/backup").await,
    ];
    for response in refused {
        let is_named = response.json["detail"].to_string().contains("disk");
        assert!(
            response.code() == "cluster_full" && is_named,
            "{}",
            response.json
        );
    }
    assert_eq!(
        api.post("/v1/jobs", &job(early)).await.status,
        201,
        "a repeat"
    );
    api.must_post_job(&format!("delayed-{early}"), "cancel", &json!({}))
        .await;

    // There is no room for the snapshot of a graceful stop.
    let follower = testbed.cluster.follower().await;
    let exit = testbed.cluster.stop(follower).await;
    assert!(exit.status.success(), "{}", exit.output);
    testbed.cluster.start_node(follower).await;
    testbed.disks.iter().for_each(SmallDisk::restore_size);
    testbed.cluster.wait_for_health(&nodes, "healthy", "").await;
}

/// Waits for nothing but `/readyz` between nodes, as an orchestrator does.
pub(super) async fn replace_all(testbed: &mut Testbed) {
    for old in testbed.node_ids() {
        let new = testbed.cluster.replace_disk(old).await;
        testbed.count_fault("a disk was replaced");
        let api = testbed.cluster.api(new);
        wait_for(
            &format!("node {new} passes /readyz"),
            DEADLINE,
            async || api.get("/readyz").await.status.is_success().then_some(()),
        )
        .await;
    }
}
