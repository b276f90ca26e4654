//! Cluster time, the only source of entry timestamps (S36).
//!
//! A jump forward ends budgets and expires history, which cannot be undone. [`Clock`] therefore runs
//! on monotonic time, and only corrects itself by the wall clocks. It does no IO.
//!
//! - It follows a step of up to `max_clock_step` at once.
//! - A larger step forward must be shared by a majority, and last a minute for each of its hours. It
//!   may be real, because monotonic time stops while a machine is suspended.
//! - It never goes back. It loses a lead of up to a minute by running 2% slower, and keeps a larger one
//!   until an operator sets the time (S139).
//!
//! Followers learn the time from their leader, so it continues across elections. Only when all nodes
//! have restarted must the wall clocks tell how much has passed since the last entry.
//!
//! Limitation: any number of small steps are followed.

#[cfg(test)]
mod tests;

use crate::format::wire::ClusterTime;
use fermata_calendar::Zone;
use fermata_pool::time::{Boundaries, Instant, Stamp};

/// A step must last this fraction of its size, and at least the minimum.
const STEP_WAIT_DIVISOR: i64 = 60;
const STEP_WAIT_US_MIN: i64 = 60_000_000;
/// A lead of up to the maximum shrinks by this fraction of the elapsed time.
const SLEW_DIVISOR: i64 = 50;
const SLEWED_US_MAX: i64 = 60_000_000;
/// A longer gap since the last entry is more likely a wrong date, and counts as a step.
const DOWNTIME_US_MAX: i64 = 180 * DAY_US;
/// A shorter gap is believed, but reported from this length on, and for this long.
const DOWNTIME_REPORTED_US: i64 = DAY_US;
const DAY_US: i64 = 86_400_000_000;

/// All clock readings at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Readings<'a> {
    /// Local wall clock, Unix time.
    pub wall_us: i64,
    /// Local monotonic time, from an arbitrary origin.
    pub monotonic_us: i64,
    /// Latest known entry timestamp, Unix time.
    pub last_stamp_us: i64,
    /// How often the cluster's time was set, as of that entry.
    pub time_changes: u64,
    /// Largest step that is followed at once (`max_clock_step`).
    pub step_us_max: i64,
    /// Current wall clocks of the other voters, extrapolated from recent samples.
    pub others_us: &'a [i64],
    /// Number of voters, including this node.
    pub voters: usize,
}

impl Readings<'_> {
    /// The time that a quorum agrees on: the local clock if it is in that quorum, otherwise the
    /// quorum's slowest. `None` without agreement.
    pub(crate) fn agreed_us(&self) -> Option<i64> {
        let mut clocks_us = self.others_us.to_vec();
        clocks_us.push(self.wall_us);
        clocks_us.sort_unstable();
        let mut majorities = clocks_us.windows(self.majority()).rev();
        let first_us = majorities.find_map(|clocks| {
            let (first, last) = (clocks.first()?, clocks.last()?);
            self.agree(*first, *last).then_some(*first)
        })?;
        let is_one = self.agree(self.wall_us, first_us);
        Some(if is_one { self.wall_us } else { first_us })
    }

    /// The slowest clock that is not behind the log. `None` without a quorum of readings.
    fn slowest_us(&self) -> Option<i64> {
        let earliest_us = self.last_stamp_us.saturating_sub(self.step_us_max);
        let clocks_us = self.others_us.iter().chain([&self.wall_us]).copied();
        let slowest_us = clocks_us.filter(|us| *us >= earliest_us).min();
        slowest_us.filter(|_| self.has_quorum())
    }

    /// Whether a quorum of clocks has been sampled, counting the local one.
    pub(crate) fn has_quorum(&self) -> bool {
        1 + self.others_us.len() >= self.majority()
    }

    fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    pub(crate) fn agree(&self, one_us: i64, other_us: i64) -> bool {
        one_us.saturating_sub(other_us).saturating_abs() <= self.step_us_max
    }
}

/// A wall clock step that has not been followed yet.
#[derive(Clone, Copy, Debug)]
struct Step {
    seen_at_monotonic_us: i64,
    ahead_us: i64,
}

/// One node's knowledge of cluster time.
#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// The last reading and its monotonic time.
    last: Option<(ClusterTime, i64)>,
    step: Option<Step>,
    /// The last long gap that was taken for downtime: its start, and the reading after it.
    downtime: Option<(i64, ClusterTime)>,
}

impl Clock {
    /// The last reading plus the elapsed time. `None` if there is none since the time was last set.
    pub(crate) fn estimate(&self, readings: &Readings<'_>) -> Option<ClusterTime> {
        let (mut time, at_us) = self.last?;
        time.us = time
            .us
            .saturating_add(readings.monotonic_us - at_us)
            .max(readings.last_stamp_us);
        (time.changes == readings.time_changes).then_some(time)
    }

    /// Takes the time of the leader, or of a peer that knows it better than this node.
    pub(crate) fn learn(&mut self, readings: &Readings<'_>, time: ClusterTime, is_leader: bool) {
        let is_behind = |own: ClusterTime| time.us.saturating_sub(own.us) > readings.step_us_max;
        let is_better = time.is_confirmed && self.estimate(readings).is_none_or(is_behind);
        if time.changes == readings.time_changes && (is_leader || is_better) {
            (self.last, self.step) = (Some((time, readings.monotonic_us)), None);
        }
    }

    /// Leader only: returns Unix microseconds, never less than the last timestamp or the previous reading.
    pub(crate) fn read(&mut self, readings: &Readings<'_>) -> i64 {
        let mut time = self.estimate(readings).unwrap_or(ClusterTime {
            us: match readings.last_stamp_us {
                0 => readings.wall_us,
                last_us => last_us,
            },
            changes: readings.time_changes,
            is_confirmed: false,
        });
        let agreed_us = readings.agreed_us();
        if !time.is_confirmed
            && let Some(clocks_us) = agreed_us.or_else(|| readings.slowest_us())
            && (0..=DOWNTIME_US_MAX).contains(&clocks_us.saturating_sub(time.us))
        {
            let from_us = std::mem::replace(&mut time.us, clocks_us);
            if clocks_us - from_us >= DOWNTIME_REPORTED_US {
                self.downtime = Some((from_us, time));
            }
        }
        time.us = self
            .corrected_us(readings, agreed_us, time.us)
            .max(readings.last_stamp_us);
        time.is_confirmed |= agreed_us.is_some_and(|us| readings.agree(us, time.us));
        self.last = Some((time, readings.monotonic_us));
        time.us
    }

    /// The ends of a long gap that was recently taken for downtime, unless the time has been set since.
    pub(crate) fn downtime(&self, readings: &Readings<'_>) -> Option<(i64, i64)> {
        let (from_us, to) = self.downtime?;
        let now = self.estimate(readings)?;
        let is_recent = now.changes == to.changes && now.us - to.us < DOWNTIME_REPORTED_US;
        is_recent.then_some((from_us, to.us))
    }

    fn corrected_us(
        &mut self,
        readings: &Readings<'_>,
        agreed_us: Option<i64>,
        now_us: i64,
    ) -> i64 {
        let own_us = Some(readings.wall_us).filter(|us| readings.agree(*us, now_us));
        let target_us = agreed_us.or(own_us).unwrap_or(now_us);
        let ahead_us = target_us.saturating_sub(now_us);
        if ahead_us > readings.step_us_max && !self.step_has_lasted(readings, ahead_us) {
            return now_us;
        }
        self.step = None;
        if ahead_us < -SLEWED_US_MAX {
            return now_us;
        }
        // Subtracting first would round the time between frequent readings to nothing.
        let before_us = self.last.map_or(readings.monotonic_us, |(_, at_us)| at_us);
        let slew_us = readings.monotonic_us / SLEW_DIVISOR - before_us / SLEW_DIVISOR;
        target_us.max(now_us - slew_us)
    }

    /// A further step restarts the wait.
    fn step_has_lasted(&mut self, readings: &Readings<'_>, ahead_us: i64) -> bool {
        self.step
            .take_if(|step| !readings.agree(step.ahead_us, ahead_us));
        let step = self.step.get_or_insert(Step {
            seen_at_monotonic_us: readings.monotonic_us,
            ahead_us,
        });
        readings.monotonic_us - step.seen_at_monotonic_us
            >= STEP_WAIT_US_MIN.max(ahead_us / STEP_WAIT_DIVISOR)
    }
}

/// Tells an operator about a gap that may be a wrong date instead of downtime.
pub(crate) fn describe_downtime(from_us: i64, to_us: i64) -> String {
    let [from, to] = [from_us, to_us].map(Instant::from_us);
    let days = to_us.saturating_sub(from_us) as f64 / DAY_US as f64;
    format!(
        "cluster time advanced by {days:.1} days at startup, from the last write at {from} to the \
         nodes' clocks at {to}: if that date is wrong, correct the clocks and run `fermata cluster set-time`"
    )
}

/// Builds a timestamp with the local boundaries of that same instant (S24).
pub(crate) fn stamp(zone: &Zone, at_us: i64) -> Stamp {
    let at = Instant::from_us(at_us);
    let after = zone.boundaries_after(at.us());
    Stamp {
        at,
        boundaries: Boundaries {
            second: Instant::from_us(after.second_us),
            minute: Instant::from_us(after.minute_us),
            hour: Instant::from_us(after.hour_us),
            day: Instant::from_us(after.day_us),
        },
    }
}
