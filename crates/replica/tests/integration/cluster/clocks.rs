//! How a new leader picks its time from the nodes' wall clocks (S36).

use crate::cluster::harness::{Cluster, propose, submit};
use fermata_replica::environment::{Environment, WallClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The system clock plus an offset.
#[derive(Debug)]
pub(super) struct OffsetClock {
    pub(super) machine: Arc<dyn WallClock>,
    pub(super) ahead_us: AtomicI64,
}

impl WallClock for OffsetClock {
    fn now_us(&self) -> i64 {
        self.machine.now_us() + self.ahead_us.load(Ordering::Relaxed)
    }
}

/// After a downtime the last timestamp is old. A takeover at that time would open windows that
/// expire as soon as the clock catches up, and would expire renewed leases.
#[tokio::test(flavor = "multi_thread")]
async fn takeover_after_downtime_uses_current_time() {
    assert_takeover_uses_current_time(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_slow_clock_uses_majority_time() {
    assert_takeover_uses_current_time(true).await;
}

/// With `is_slow`, the successor's clock misses the downtime.
async fn assert_takeover_uses_current_time(is_slow: bool) {
    const IDLE_US: i64 = 3_600_000_000;
    let machine = Environment::machine();
    let mut cluster = Cluster::empty();
    let walls = [1, 2, 3].map(|node| {
        let wall = Arc::new(OffsetClock {
            machine: Arc::clone(&machine.wall),
            ahead_us: AtomicI64::new(0),
        });
        let transport = Arc::clone(&machine.transport);
        let environment = Environment {
            transport,
            wall: Arc::clone(&wall) as Arc<dyn WallClock>,
        };
        cluster.set_environment(node, environment);
        (node, wall)
    });
    cluster.grow(3).await;
    propose(&cluster, &submit("j")).await;

    for (node, wall) in &walls {
        cluster.shut_down(*node).await;
        wall.ahead_us.store(
            if is_slow && *node == 3 { 0 } else { IDLE_US },
            Ordering::Relaxed,
        );
    }
    let idle_until = machine.wall.now_us() + IDLE_US;
    for node in [1, 2] {
        cluster.restart(node).await;
    }
    assert!(cluster.leader().await.read(|state| state.stamp().at).us() >= idle_until);
    cluster.restart(3).await;
    cluster.wait_for_same_state().await;
    assert_eq!(cluster.leader().await.transfer(Some(3)).await, Ok(3));
    let timestamp = cluster.leader().await.read(|state| state.stamp().at);
    assert!(timestamp.us() >= idle_until, "{timestamp}, an hour ago");
}
