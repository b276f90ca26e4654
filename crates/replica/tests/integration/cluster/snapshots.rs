//! The log is purged behind a snapshot, and lagging followers receive that snapshot.

use crate::cluster::harness::{
    Cluster, PARAMS_BYTES, eventually, large_submission, propose, submit,
};

/// Enough log to trigger a snapshot, besides the params that the state keeps.
const LOG_BYTES: usize = 80 << 20;
/// Later submissions repeat these jobs, and so grow only the log.
const KEPT_JOBS: usize = (10 << 20) / PARAMS_BYTES;

#[tokio::test(flavor = "multi_thread")]
async fn new_node_catches_up_from_snapshot() {
    let mut cluster = Cluster::with_nodes(1).await;
    let leader = cluster.leader().await;
    let jobs = LOG_BYTES / PARAMS_BYTES;
    for from in (0..jobs).step_by(25) {
        let batch = (from..jobs.min(from + 25))
            .map(|number| large_submission(&format!("j{}", number % KEPT_JOBS)));
        leader
            .propose_all(batch.collect())
            .await
            .expect("the node leads");
    }
    eventually("the log is purged", || leader.status().purged.is_some()).await;
    assert!(leader.status().snapshot >= leader.status().purged);

    cluster.join(2).await.expect("the node joins");
    eventually("the new member votes", || {
        let status = leader.status();
        status.members.iter().filter(|member| member.voter).count() == 2 && !status.changing
    })
    .await;
    propose(&cluster, &submit("last")).await;
    cluster.wait_for_same_state().await;
    let late = cluster.running[&2].status();
    assert!(late.snapshot.is_some(), "the new node installed a snapshot");
    assert!(cluster.running[&2].read(|state| state.job("j0").is_some()));

    drop(leader);
    cluster.kill(2).await;
    cluster.restart(2).await;
    cluster.leader().await;
    cluster.wait_for_same_state().await;
}
