//! Rolling upgrades: the state format rises once every node supports it, and older binaries are
//! rejected afterwards.
//!
//! Other binaries are simulated by the format that a node claims to support.

use crate::cluster::harness::{Cluster, DEADLINE, eventually, launch, propose};
use fermata_pool::Pool;
use fermata_replica::{FORMAT_LATEST, FormatBlocker, ReplicaError, UpgradePolicy, WarningKind};

const NEWER: u32 = FORMAT_LATEST + 1;

#[tokio::test(flavor = "multi_thread")]
async fn format_rises_after_last_node_is_upgraded() {
    let mut cluster = Cluster::with_nodes(3).await;
    for node in 1..=3 {
        propose(&cluster, &launch(&format!("before-{node}"))).await;
        for replica in cluster.running.values() {
            assert_eq!(replica.read(Pool::format), FORMAT_LATEST);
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
        let mut formats = cluster.running.values().map(|it| it.read(Pool::format));
        formats.all(|format| format == NEWER)
    })
    .await;
    propose(&cluster, &launch("after")).await;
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
        let mut formats = cluster.running.values().map(|it| it.read(Pool::format));
        formats.all(|format| format == NEWER)
    })
    .await;

    // The node finds the newer format first in its log, then in its snapshot.
    for by_snapshot in [false, true] {
        if by_snapshot {
            cluster.set_format_max(3, NEWER);
            let replica = cluster.restart(3).await;
            eventually("the node has caught up", || {
                replica.read(Pool::format) == NEWER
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
    propose(&cluster, &launch("j")).await;
    cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_cannot_join_on_unsupported_format() {
    let mut cluster = Cluster::empty();
    cluster.set_format_max(1, NEWER);
    cluster.grow(1).await;
    eventually("the format has risen", || {
        cluster.running[&1].read(Pool::format) == NEWER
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
async fn mixed_cluster_rises_to_the_newest_common_format() {
    // From format 1, either through format 2 or directly.
    for intermediate in [1, 2] {
        let mut cluster = Cluster::empty();
        cluster.set_format_max(1, 1);
        cluster.set_format_max(2, intermediate);
        cluster.grow(3).await;
        assert_eq!(cluster.leader().await.read(Pool::format), 1);
        for (node, expected) in [(1, intermediate), (2, FORMAT_LATEST)] {
            cluster.kill(node).await;
            cluster.set_format_max(node, FORMAT_LATEST);
            cluster.restart(node).await;
            propose(&cluster, &launch(&format!("j{node}"))).await;
            eventually("all nodes have the common format", || {
                let mut formats = cluster.running.values().map(|it| it.read(Pool::format));
                formats.all(|format| format == expected)
            })
            .await;
        }
        cluster.wait_for_same_state().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_hold_keeps_the_rollback_window_open() {
    let mut cluster = Cluster::empty();
    cluster.set_format_max(1, 1);
    cluster.policies.insert(3, UpgradePolicy::Hold);
    cluster.grow(3).await;
    let blocked_by = async |cluster: &Cluster, expected: &[(u64, FormatBlocker)]| {
        let replica = &cluster.running[&2];
        let matches = async {
            while replica.format_blockers(2).await.as_deref() != Ok(expected) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(DEADLINE, matches)
            .await
            .unwrap_or_else(|_| panic!("expected {expected:?}"));
    };
    let old = (1, FormatBlocker::Unsupported { format_max: 1 });
    let held = (3, FormatBlocker::Held);
    // Node 1 is upgraded, rolled back and upgraded again.
    for (format_max, expected) in [(2, &[held][..]), (1, &[old, held]), (2, &[held])] {
        cluster.kill(1).await;
        cluster.set_format_max(1, format_max);
        cluster.restart(1).await;
        blocked_by(&cluster, expected).await;
        // A new leader considers a raise at once.
        for node in [1, 2] {
            let _ = cluster.leader().await.transfer(Some(node)).await;
            propose(&cluster, &launch("j")).await;
        }
        blocked_by(&cluster, expected).await;
    }
    cluster.kill(3).await;
    blocked_by(&cluster, &[(3, FormatBlocker::Unreachable)]).await;
    cluster.policies.clear();
    let replica = cluster.restart(3).await;
    eventually("the format rises", || replica.read(Pool::format) == 2).await;
    cluster.wait_for_same_state().await;
}
