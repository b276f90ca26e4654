//! The leader supplies the boundaries of calendar periods, and keeps them current (S83).

use crate::cluster::clocks::OffsetClock;
use crate::cluster::harness::{Cluster, eventually, node_id, propose};
use fermata_pool::command::Command;
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, QuotaUse, ZoneCalendar};
use fermata_pool::outcome::Outcome;
use fermata_pool::time::Instant;
use fermata_replica::environment::{Environment, WallClock};
use fermata_replica::{FORMAT_LATEST, Replica};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const ZONE: &str = "America/Los_Angeles";
const HOUR_S: u64 = 3_600;
const DAY_S: u64 = 24 * HOUR_S;
/// 2027-03-14T08:00:00Z, midnight before the clocks go forward.
const MIDNIGHT: Instant = Instant::from_ms(1_805_011_200_000);

fn rate(period: Period, zone: &str) -> QuotaRate {
    let time_zone = zone.into();
    QuotaRate::new("requests", 1, Length::Period { period, time_zone })
}

fn daily_quota() -> Quota {
    let mut quota = Quota::new("vendor");
    quota.rates.push(rate(Period::Day, ZONE));
    quota
}

/// Nodes that share a wall clock.
struct Nodes {
    cluster: Cluster,
    wall: Arc<OffsetClock>,
}

impl Nodes {
    /// Starts them an hour after [`MIDNIGHT`].
    async fn start(size: u64) -> Nodes {
        let machine = Environment::machine();
        let wall = Arc::new(OffsetClock {
            machine: machine.wall,
            ahead_us: AtomicI64::new(0),
        });
        let cluster = Cluster::empty();
        let mut nodes = Nodes { cluster, wall };
        nodes.set_clock(MIDNIGHT.plus_s(HOUR_S));
        for node in 1..=size {
            let environment = Environment {
                transport: Arc::clone(&machine.transport),
                wall: Arc::clone(&nodes.wall) as Arc<dyn WallClock>,
            };
            nodes.cluster.set_environment(node, environment);
        }
        nodes.cluster.grow(size).await;
        let leader = nodes.cluster.leader().await;
        eventually("the format has risen", || {
            leader.read(|state| state.format()) == FORMAT_LATEST
        })
        .await;
        nodes
    }

    fn set_clock(&self, to: Instant) {
        let ahead_us = to.us() - self.wall.machine.now_us();
        self.wall.ahead_us.store(ahead_us, Ordering::Relaxed);
    }

    async fn put(&self, calendars: Vec<ZoneCalendar>) {
        let command = Command::PutQuota {
            quota: Box::new(daily_quota()),
            if_revision: None,
            calendars,
        };
        let outcome = propose(&self.cluster, &command).await;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    async fn take(&self) -> bool {
        let command = Command::UseQuota(Box::new(QuotaUse::new("vendor")));
        matches!(propose(&self.cluster, &command).await, Outcome::Done)
    }

    /// Stops three nodes until this time, and returns the new leader.
    async fn restart_at(&mut self, time: Instant) -> Replica {
        for node in 1..=3 {
            self.cluster.shut_down(node).await;
        }
        self.set_clock(time);
        for node in 1..=3 {
            self.cluster.restart(node).await;
        }
        self.cluster.leader().await
    }

    /// Returns the new leader.
    async fn change_leader(&self) -> Replica {
        let successor = self.cluster.follower().await;
        let (leader, to) = (self.cluster.leader().await, node_id(&successor));
        assert_eq!(leader.transfer(Some(to)).await, Ok(to));
        self.cluster.leader().await
    }
}

async fn wait_for_reset_at(node: &Replica, expected: Instant) {
    eventually("the window ends at midnight", || {
        let usage = node.read(|state| state.quota_usage("vendor", None, state.stamp().at));
        usage.is_some_and(|usage| usage.rates[0].resets_at == Some(expected))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn period_holds_across_failovers_and_an_exhausted_calendar() {
    let mut nodes = Nodes::start(3).await;
    let calendars = nodes
        .cluster
        .leader()
        .await
        .calendars_for(&daily_quota())
        .unwrap();
    nodes.put(calendars.clone()).await;
    assert!(nodes.take().await);

    // This day has 23 hours.
    let next_midnight = MIDNIGHT.plus_s(23 * HOUR_S);
    let leader = nodes.restart_at(MIDNIGHT.plus_s(22 * HOUR_S)).await;
    assert!(!nodes.take().await);
    wait_for_reset_at(&leader, next_midnight).await;
    assert!(leader.read(|state| state.calendars().eq(&calendars)));
    drop(leader);

    // No leader has run for longer than the calendar reaches.
    let much_later = next_midnight.plus_s(150 * DAY_S);
    let leader = nodes.restart_at(much_later.plus_s(HOUR_S)).await;
    assert!(nodes.take().await);
    wait_for_reset_at(&leader, much_later.plus_s(DAY_S)).await;
    assert!(!nodes.take().await);
    nodes.cluster.wait_for_same_state().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_corrects_boundaries_from_other_zone_rules() {
    let nodes = Nodes::start(2).await;
    let without_dst = (1..=100).map(|day| MIDNIGHT.plus_s(day * DAY_S));
    let calendar = ZoneCalendar::new(ZONE, Period::Day, without_dst.collect());
    nodes.put(vec![calendar]).await;
    assert!(nodes.take().await);

    let leader = nodes.change_leader().await;
    wait_for_reset_at(&leader, MIDNIGHT.plus_s(23 * HOUR_S)).await;
    assert!(!nodes.take().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_zone_names_its_field() {
    let cluster = Cluster::with_nodes(1).await;
    let leader = cluster.leader().await;
    let mut quota = daily_quota();
    quota.per_tenant.rates = vec![rate(Period::Day, ZONE), rate(Period::Month, "UTC")];
    // The days and months of both zones.
    assert_eq!(leader.calendars_for(&quota).unwrap().len(), 4);
    for zone in ["Mars/Olympus", "../UTC", "localtime", "zone.tab", "Europe"] {
        quota.per_tenant.rates[1] = rate(Period::Week, zone);
        let error = leader.calendars_for(&quota).unwrap_err();
        assert_eq!(error.field, "per_tenant.rates[1].time_zone", "{zone}");
    }
}

/// Large batches are normally proposed while the entry before them is still in flight.
#[tokio::test(flavor = "multi_thread")]
async fn time_that_is_set_back_under_load_stays_back() {
    let nodes = Nodes::start(3).await;
    let leader = nodes.cluster.leader().await;
    nodes
        .put(leader.calendars_for(&daily_quota()).unwrap())
        .await;
    assert!(nodes.take().await);

    let midnight = MIDNIGHT.plus_us(-30 * 86_400_000_000);
    nodes.set_clock(midnight.plus_s(HOUR_S));
    let mut commands = vec![
        Command::Cancel {
            job: "absent".into()
        };
        2_000
    ];
    commands[0] = Command::SetTime(Box::new(leader.time_change().await.unwrap()));
    leader.propose_all(commands).await.unwrap();
    let leader = nodes.change_leader().await;
    assert!(!nodes.take().await);
    wait_for_reset_at(&leader, midnight.plus_s(DAY_S)).await;
    nodes.cluster.wait_for_same_state().await;
}
