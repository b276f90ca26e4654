//! How a new leader picks its time from the nodes' wall clocks (S36).

use crate::harness::{Cluster, launch, node_of, propose};
use fermata_replica::environment::{Environment, WallClock};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The machine's clock, ahead by as much as the test says.
#[derive(Debug)]
struct Wall {
    machine: Arc<dyn WallClock>,
    ahead_us: AtomicI64,
}

impl WallClock for Wall {
    fn now_us(&self) -> i64 {
        self.machine.now_us() + self.ahead_us.load(Ordering::Relaxed)
    }
}

/// After a quiet time the last stamp is old. A takeover there would begin windows that are over as soon
/// as the clock has caught up, and take leases for silent that were renewed.
#[tokio::test(flavor = "multi_thread")]
async fn a_takeover_after_a_quiet_time_is_stamped_now() {
    stamped_now_by(false).await;
}

/// Nor does the new leader go by its own clock where that is the one that is wrong.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_clock_is_slow_goes_by_the_others() {
    stamped_now_by(true).await;
}

/// `is_slow`: the heir's clock stands where the quiet time began.
async fn stamped_now_by(is_slow: bool) {
    const QUIET_US: i64 = 3_600_000_000;
    let machine = Environment::machine();
    let mut cluster = Cluster::empty();
    let walls = [1, 2, 3].map(|node| {
        let wall = Arc::new(Wall {
            machine: Arc::clone(&machine.wall),
            ahead_us: AtomicI64::new(0),
        });
        let transport = Arc::clone(&machine.transport);
        let environment = Environment {
            transport,
            wall: Arc::clone(&wall) as Arc<dyn WallClock>,
        };
        cluster.lives_in(node, environment);
        (node, wall)
    });
    cluster.grow(3).await;
    propose(&cluster, &launch("j")).await;

    let leader = cluster.leader().await;
    let heir = node_of(&cluster.follower().await);
    for (_, wall) in walls.iter().filter(|(node, _)| !is_slow || *node != heir) {
        wall.ahead_us.store(QUIET_US, Ordering::Relaxed);
    }
    let quiet_until = machine.wall.now_us() + QUIET_US;
    assert_eq!(leader.transfer(Some(heir)).await, Ok(heir));
    let stamped = cluster.leader().await.read(|pool| pool.stamp().at);
    assert!(stamped.us() >= quiet_until, "{stamped}, an hour ago");
}
