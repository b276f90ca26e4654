//! Backups are current on any node, and unaffected by later snapshots.

use crate::cluster::harness::{Cluster, DEADLINE};
use fermata_pool::command::Command;
use fermata_replica::backup::{BackupError, Verifier};
use std::time::Duration;

/// Commits an entry and returns its index.
async fn write(cluster: &Cluster) -> u64 {
    loop {
        let commands = vec![Command::Cancel { job: "none".into() }];
        if let Ok(proposed) = cluster.leader().await.propose_all(commands).await {
            return proposed.index;
        }
    }
}

#[tokio::test]
async fn a_slow_backup_from_a_follower_is_current_and_complete() {
    let cluster = Cluster::with_nodes(3).await;
    let follower = cluster.follower().await;
    let mut backups = Vec::new();
    for _ in 0..2 {
        let acknowledged = write(&cluster).await;
        let backup = follower.backup(DEADLINE).await.expect("a backup");
        assert!(backup.header().last.index >= acknowledged);
        backups.push(backup);
    }
    assert!(matches!(
        follower.backup(DEADLINE).await,
        Err(BackupError::Busy)
    ));
    for mut backup in backups {
        let mut verifier = Verifier::default();
        while let Some(piece) = backup.next_piece().await.expect("a piece") {
            verifier.push(&piece).expect("a valid piece");
        }
        assert_eq!(verifier.finish(), Ok(backup.header()));
    }
    follower.backup(DEADLINE).await.expect("a free slot");
}

#[tokio::test]
async fn a_node_without_a_quorum_takes_no_backup() {
    let mut cluster = Cluster::with_nodes(2).await;
    cluster.kill(2).await;
    let backup = cluster.running[&1].backup(Duration::from_millis(500)).await;
    assert!(matches!(backup, Err(BackupError::NotCurrent)));
}
