//! Peer status reports and operator warnings (S24).

use crate::cluster::harness::{self, Cluster, DEADLINE, propose, submit};
use fermata_pool::time::Instant;
use fermata_replica::environment::Environment;
use fermata_replica::{CLOCK_SKEW_MS_MAX, NodeId, Replica, Start, Status, WarningKind, Zone};

const ZONES: [&str; 3] = ["Europe/Berlin", "Asia/Kolkata", "Europe/Berlin"];

/// Three voters, each with its zone.
async fn start_in_zones() -> Cluster {
    let mut cluster = Cluster::empty();
    for (node, zone) in (1..).zip(ZONES) {
        let start = match node {
            1 => Start::Bootstrap,
            _ => Start::Join {
                peers: cluster.peers(),
            },
        };
        let mut config = cluster.config(node, start);
        config.time_zone = Zone::built_in(zone).expect("a zone");
        let replica = Replica::open(config, Environment::machine())
            .await
            .expect("the node starts");
        cluster.running.insert(node, replica);
    }
    cluster.wait_for_voters().await;
    cluster
}

/// Polls a node's status until it meets the condition.
async fn survey(replica: &Replica, is_met: impl Fn(&Status) -> bool) -> Status {
    let until = tokio::time::Instant::now() + DEADLINE;
    loop {
        let status = replica.survey().await;
        if is_met(&status) {
            return status;
        }
        assert!(
            tokio::time::Instant::now() < until,
            "timed out: {status:#?}"
        );
        tokio::task::yield_now().await;
    }
}

fn all_report(status: &Status) -> bool {
    status.members.len() == ZONES.len() && status.members.iter().all(|it| it.report.is_some())
}

fn nodes_with_other_zone(status: &Status) -> Vec<NodeId> {
    let warnings = status.warnings();
    let zones = warnings
        .iter()
        .filter(|it| it.kind == WarningKind::TimeZoneDiffers);
    zones.map(|it| it.node).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_reports_status_of_all_nodes() {
    let mut cluster = start_in_zones().await;
    propose(&cluster, &submit("j")).await;
    let leader = cluster.leader().await;
    let leader_id = harness::node_id(&leader);
    let expected: Vec<NodeId> = (1..)
        .zip(ZONES)
        .filter(|(_, zone)| *zone != ZONES[leader_id as usize - 1])
        .map(|(node, _)| node)
        .collect();
    for replica in cluster.running.values() {
        let status = survey(replica, |status| {
            let applied = status.applied;
            status.leader == Some(leader_id)
                && all_report(status)
                && status.members.iter().all(|member| {
                    let report = member.report.as_ref();
                    report.is_some_and(|it| it.applied == applied && it.last_log.is_some())
                })
        })
        .await;
        for (member, zone) in status.members.iter().zip(ZONES) {
            let report = member.report.as_ref().expect("a report");
            assert_eq!(report.time_zone, zone);
            assert!(report.tzdb.starts_with("built-in "), "{report:?}");
            assert_eq!(report.term, status.term);
            assert!(report.clock_ahead_us.abs() < CLOCK_SKEW_MS_MAX * 1_000);
        }
        assert_eq!(
            nodes_with_other_zone(&status),
            expected,
            "as member {} sees it",
            status.node
        );
        assert_eq!(status.warnings().len(), expected.len());
    }

    let dead = harness::node_id(&cluster.follower().await);
    drop(leader);
    cluster.kill(dead).await;
    let left = cluster.leader().await;
    let status = survey(&left, |status| !all_report(status)).await;
    let silent: Vec<NodeId> = status
        .members
        .iter()
        .filter(|it| it.report.is_none())
        .map(|it| it.member.node)
        .collect();
    assert_eq!(silent, [dead], "only the dead node has no report");
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamp_carries_boundaries_of_its_instant() {
    let cluster = start_in_zones().await;
    let at = Instant::from_us(1_772_452_817_250_000);
    let in_kolkata = cluster.running[&2].boundaries_after(at);
    let shown = |instant: Instant| instant.to_string();
    assert_eq!(shown(at), "2026-03-02T12:00:17.250Z");
    assert_eq!(shown(in_kolkata.second), "2026-03-02T12:00:18.000Z");
    assert_eq!(shown(in_kolkata.minute), "2026-03-02T12:01:00.000Z");
    assert_eq!(shown(in_kolkata.hour), "2026-03-02T12:30:00.000Z");
    assert_eq!(shown(in_kolkata.day), "2026-03-02T18:30:00.000Z");

    propose(&cluster, &submit("j")).await;
    let leader = cluster.leader().await;
    let stamp = leader.read(|state| state.stamp());
    assert_eq!(stamp.boundaries, leader.boundaries_after(stamp.at));
}

#[tokio::test]
async fn a_survey_ignores_the_cached_report_of_a_dead_node() {
    let mut cluster = Cluster::with_nodes(3).await;
    let observer = cluster.running[&1].clone();
    survey(&observer, all_report).await;
    cluster.kill(3).await;
    survey(&observer, |status| status.members[2].report.is_none()).await;
    assert!(
        observer.status().members[2].report.is_some(),
        "the cache expired first"
    );
}
