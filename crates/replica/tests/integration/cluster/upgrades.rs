//! Rolling upgrades: the state format rises once every node supports it, and older binaries are
//! rejected afterwards.
//!
//! Other binaries are simulated by the format that a node claims to support.

use crate::cluster::harness::{Cluster, DEADLINE, eventually, propose, submit};
use fermata_pool::ClusterState;
use fermata_pool::format::FORMAT_SERVED_MIN;
use fermata_replica::{
    FORMAT_LATEST, FormatBlocker, Health, Replica, ReplicaError, UpgradePolicy, WarningKind,
};

const OLD: u32 = 3;
const PREVIOUS: u32 = FORMAT_SERVED_MIN;
const NEWER: u32 = FORMAT_LATEST + 1;

#[tokio::test(flavor = "multi_thread")]
async fn format_rises_after_last_node_is_upgraded() {
    let mut cluster = Cluster::with_nodes(3).await;
    for node in 1..=3 {
        propose(&cluster, &submit(&format!("before-{node}"))).await;
        for replica in cluster.running.values() {
            assert_eq!(replica.read(ClusterState::format), FORMAT_LATEST);
        }
        cluster.kill(node).await;
        cluster.set_format_max(node, NEWER);
        cluster.restart(node).await;
        if node < 3 {
            // After its next survey, the leader warns about the older nodes.
            let leader = cluster.leader().await;
            eventually("the older nodes are named", || {
                let warnings = leader.status().warnings();
                let behind = warnings
                    .iter()
                    .filter(|it| it.kind == WarningKind::FormatBehind);
                behind.map(|it| it.node).eq(node + 1..=3)
            })
            .await;
        }
    }
    eventually("all members have the newer format", || {
        let mut formats = cluster
            .running
            .values()
            .map(|it| it.read(ClusterState::format));
        formats.all(|format| format == NEWER)
    })
    .await;
    propose(&cluster, &submit("after")).await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_stops_on_unsupported_format() {
    let mut cluster = Cluster::empty();
    for node in 1..=3 {
        cluster.set_format_max(node, NEWER);
    }
    cluster.grow(3).await;
    eventually("the format has risen", || {
        let mut formats = cluster
            .running
            .values()
            .map(|it| it.read(ClusterState::format));
        formats.all(|format| format == NEWER)
    })
    .await;

    // The node finds the newer format first in its log, then in its snapshot.
    for by_snapshot in [false, true] {
        if by_snapshot {
            cluster.set_format_max(3, NEWER);
            let replica = cluster.restart(3).await;
            eventually("the node has caught up", || {
                replica.read(ClusterState::format) == NEWER
            })
            .await;
            replica
                .take_snapshot()
                .await
                .expect("the snapshot is taken");
        }
        cluster.kill(3).await;
        cluster.set_format_max(3, FORMAT_LATEST);
        let error = match cluster.try_restart(3).await {
            Ok(replica) => {
                let failed = tokio::time::timeout(DEADLINE, replica.failed()).await;
                drop(replica);
                cluster.kill(3).await;
                failed.expect("the node stops")
            }
            Err(error) => error,
        };
        assert!(
            matches!(
                error,
                ReplicaError::TooNew {
                    format: NEWER,
                    most: FORMAT_LATEST
                }
            ),
            "{error}"
        );
    }
    propose(&cluster, &submit("j")).await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_cannot_join_on_unsupported_format() {
    let mut cluster = Cluster::empty();
    cluster.set_format_max(1, NEWER);
    cluster.grow(1).await;
    eventually("the format has risen", || {
        cluster.running[&1].read(ClusterState::format) == NEWER
    })
    .await;
    let Err(refused) = cluster.join(2).await else {
        panic!("the join succeeded");
    };
    let message = refused.to_string();
    assert!(
        message.contains(&format!("has format {NEWER}")),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn one_hold_keeps_the_rollback_window_open() {
    let mut cluster = Cluster::empty();
    cluster.set_format_max(1, PREVIOUS);
    cluster.policies.insert(3, UpgradePolicy::Hold);
    cluster.grow(3).await;
    let blocked_by = async |cluster: &Cluster, expected: &[(u64, FormatBlocker)]| {
        let replica = &cluster.running[&2];
        let matches = async {
            while replica.format_blockers(FORMAT_LATEST).await.as_deref() != Ok(expected) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, matches)
            .await
            .unwrap_or_else(|_| panic!("expected {expected:?}"));
    };
    let old = (
        1,
        FormatBlocker::Unsupported {
            format_max: PREVIOUS,
        },
    );
    let held = (3, FormatBlocker::Held);
    // Node 1 is upgraded, rolled back and upgraded again.
    for (format_max, expected) in [
        (FORMAT_LATEST, &[held][..]),
        (PREVIOUS, &[old, held]),
        (FORMAT_LATEST, &[held]),
    ] {
        cluster.kill(1).await;
        cluster.set_format_max(1, format_max);
        cluster.restart(1).await;
        blocked_by(&cluster, expected).await;
        // A new leader considers a raise at once.
        for node in [1, 2] {
            let _ = cluster.leader().await.transfer(Some(node)).await;
            propose(&cluster, &submit("j")).await;
        }
        blocked_by(&cluster, expected).await;
    }
    cluster.kill(3).await;
    blocked_by(&cluster, &[(3, FormatBlocker::Unreachable)]).await;
    cluster.policies.clear();
    let replica = cluster.restart(3).await;
    eventually("the format rises", || {
        replica.read(ClusterState::format) == FORMAT_LATEST
    })
    .await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_cluster_starts_on_the_newest_format_despite_a_hold() {
    let mut cluster = Cluster::empty();
    cluster.policies.insert(1, UpgradePolicy::Hold);
    cluster.grow(1).await;
    assert_eq!(
        cluster.leader().await.read(ClusterState::format),
        FORMAT_LATEST
    );
}

/// Three nodes of an old release, which all have a job.
async fn old_cluster() -> Cluster {
    let mut cluster = Cluster::empty();
    for node in 1..=3 {
        cluster.set_format_max(node, OLD);
    }
    cluster.grow(3).await;
    propose(&cluster, &submit("old")).await;
    cluster.wait_for_same_state().await;
    cluster
}

async fn stop_and_install(cluster: &mut Cluster) {
    for node in 1..=3 {
        cluster.kill(node).await;
        cluster.set_format_max(node, FORMAT_LATEST);
    }
}

async fn wait_for_advice(replica: &Replica, cause: &str) {
    eventually("the node says what to do", || {
        let mut warnings = replica.status().warnings().into_iter();
        warnings.any(|it| it.detail.contains(cause) && it.detail.contains("stop all nodes"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn takeover_raises_an_old_state_with_a_node_missing_and_each_node_takes_a_snapshot() {
    let mut cluster = old_cluster().await;
    stop_and_install(&mut cluster).await;
    let before = cluster.restart(1).await.status().last_log;
    cluster.restart(2).await;
    assert_eq!(cluster.leader().await.read(ClusterState::format), PREVIOUS);
    propose(&cluster, &submit("new")).await;

    cluster.restart(3).await;
    for replica in cluster.running.values() {
        eventually("the node has the newest format and a snapshot", || {
            let status = replica.status();
            status.format == FORMAT_LATEST && status.snapshot > before
        })
        .await;
        assert!(replica.read(|state| state.job("old").is_some()));
    }
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_nodes_leave_an_old_state_to_the_old_node_that_runs() {
    let mut cluster = old_cluster().await;
    for node in [1, 2] {
        cluster.kill(node).await;
        cluster.set_format_max(node, FORMAT_LATEST);
        let replica = cluster.restart(node).await;
        wait_for_advice(&replica, "node 3 runs an older release").await;
        assert_eq!(replica.health().await, Health::Behind);
        cluster.wait_for_same_state().await;

        let old = cluster.leader().await;
        let term = old.status().term;
        let _ = old.transfer(Some(node)).await;
        eventually("the new node has been elected and has stepped down", || {
            replica.status().term >= term + 2
        })
        .await;
        propose(&cluster, &submit(&format!("beside-{node}"))).await;
        assert_eq!(cluster.leader().await.format_max(), OLD);
    }
    cluster.wait_for_same_state().await;
    assert_eq!(cluster.running[&1].read(ClusterState::format), OLD);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_refuses_to_hold_an_old_state_and_can_be_rolled_back() {
    let mut cluster = old_cluster().await;
    cluster.shut_down(2).await;
    cluster.set_format_max(2, FORMAT_LATEST);
    cluster.policies.insert(2, UpgradePolicy::Hold);
    let error = cluster.try_restart(2).await.err().expect("an error");
    assert!(
        error.to_string().contains("cannot hold format 3"),
        "{error}"
    );

    cluster.set_format_max(2, OLD);
    cluster.restart(2).await;
    propose(&cluster, &submit("after")).await;
    cluster.wait_for_same_state().await;
}
