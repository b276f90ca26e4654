//! Feeds the [`Clock`] with this node's and its peers' readings.

use super::Core;
use super::clock::{self, Clock, Readings};
use crate::format::raft::NodeId;
use crate::format::wire::ClusterTime;
use fermata_pool::time::{Instant, Stamp};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};

/// How long a sample of a peer's clock stays valid.
const OTHERS_CLOCK_AGE_US_MAX: i64 = 10_000_000;

/// The local clock and samples of the peers' clocks.
#[derive(Default)]
pub(super) struct ClockState {
    own: Clock,
    /// Each peer's offset from local monotonic time, and when it was sampled.
    others: BTreeMap<NodeId, (i64, i64)>,
}

impl Core {
    fn clock_state(&self) -> MutexGuard<'_, ClockState> {
        self.clock_state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the timestamp clock, in Unix microseconds.
    pub(crate) fn clock_us(&self) -> i64 {
        let (now_us, new_downtime) = self.with_clock(|clock, readings| {
            let known = clock.downtime(readings);
            let now_us = clock.read(readings);
            (
                now_us,
                clock.downtime(readings).filter(|it| Some(*it) != known),
            )
        });
        if let Some((from_us, to_us)) = new_downtime {
            tracing::warn!(
                node = self.node,
                "{}",
                clock::describe_downtime(from_us, to_us)
            );
        }
        now_us
    }

    /// See [`Clock::downtime`].
    pub(crate) fn downtime(&self) -> Option<(i64, i64)> {
        self.with_clock(|clock, readings| clock.downtime(readings))
    }

    pub(crate) fn with_readings<R>(&self, read: impl FnOnce(&Readings<'_>) -> R) -> R {
        self.with_clock(|_, readings| read(readings))
    }

    fn with_clock<R>(&self, act: impl FnOnce(&mut Clock, &Readings<'_>) -> R) -> R {
        // `voter_ids` would build a set, and most requests read the clock.
        let members = self.members();
        let is_voter = |node: &NodeId| {
            members
                .get_joint_config()
                .iter()
                .any(|it| it.contains(node))
        };
        let mut clock_state = self.clock_state();
        // Read under the lock, so that the clock never sees an older state after a newer one.
        let summary = self.state.summary();
        let monotonic_us = self.time.monotonic_us();
        clock_state.others.retain(|node, (_, asked_us)| {
            is_voter(node) && monotonic_us - *asked_us <= OTHERS_CLOCK_AGE_US_MAX
        });
        let ahead = clock_state.others.values().map(|(ahead_us, _)| *ahead_us);
        let others_us: Vec<i64> = ahead.map(|us| us.saturating_add(monotonic_us)).collect();
        let readings = Readings {
            wall_us: self.time.wall_us(),
            monotonic_us,
            last_stamp_us: summary.stamp.us(),
            time_changes: summary.time_changes,
            step_us_max: i64::from(summary.clock_step_s_max) * 1_000_000,
            others_us: &others_us,
            voters: members.nodes().filter(|(node, _)| is_voter(node)).count(),
        };
        act(&mut clock_state.own, &readings)
    }

    /// Records a peer's wall clock as sampled at the local `monotonic_us`.
    pub(crate) fn record_clock(&self, node: NodeId, wall_us: i64, monotonic_us: i64) {
        let ahead_us = wall_us.saturating_sub(monotonic_us);
        self.clock_state()
            .others
            .insert(node, (ahead_us, monotonic_us));
    }

    pub(crate) fn forget_clocks(&self) {
        self.clock_state().others.clear();
    }

    /// Cluster time as this node knows it.
    pub(crate) fn cluster_time(&self) -> Option<ClusterTime> {
        self.with_clock(|clock, readings| clock.estimate(readings))
    }

    /// Records cluster time as a peer has just reported it.
    pub(crate) fn record_cluster_time(&self, node: NodeId, time: ClusterTime) {
        let is_leader = self.other_leader().is_some_and(|it| it.node == node);
        self.with_clock(|clock, readings| clock.learn(readings, time, is_leader));
    }

    /// The timestamp for a new entry.
    pub(crate) fn stamp(&self) -> Stamp {
        clock::stamp(&self.zone, self.clock_us())
    }

    /// The current time for reads: cluster time if it is known, or else the wall clock. Never earlier
    /// than the last applied entry.
    pub(crate) fn now(&self) -> Instant {
        if self.is_serving() {
            return Instant::from_us(self.clock_us());
        }
        Instant::from_us(self.with_clock(|clock, readings| {
            let wall_us = readings.wall_us.max(readings.last_stamp_us);
            clock.estimate(readings).map_or(wall_us, |time| time.us)
        }))
    }
}
