//! The leader's clock, the only source of entry timestamps (S36).
//!
//! A timestamp decides which window a start falls into, so a clock step must neither grant a second
//! quota nor stall the pool. [`Clock`] therefore runs on monotonic time and tracks the wall clock.
//! It does no IO: the caller passes in the [`Readings`].
//!
//! - A forward step of up to `max_clock_step` is followed at once.
//! - After a larger step, the time is what a quorum of wall clocks agrees on, with or without the
//!   local one. Failing that, the clock stays on monotonic time if enough peers confirm it, or else
//!   advances to the slowest known clock. A single node follows a step after one minute.
//! - If the reference is behind, the clock runs at half speed. It never goes backward, so every
//!   deadline is still reached.
//!
//! A new leader samples a quorum's clocks before its takeover ([`Clock::resume`]), because after an
//! idle period the last timestamp is old and the local clock may be wrong. A window opened with too
//! early a timestamp would expire and reopen as soon as the time was corrected.
//!
//! # Limitations
//!
//! - A single node trusts its wall clock at startup.
//! - Any number of small steps are followed.
//! - If two clocks disagree after an idle period and the third node is down, the slower one wins
//!   until that node returns.
//! - Monotonic time stops during suspend, so waking up is a step. If all nodes were suspended, it
//!   is followed after the next status poll, within two seconds.

use fermata_calendar::Zone;
use fermata_pool::time::{Boundaries, Instant, Stamp};

/// How long a step must persist before a single node follows it.
pub(crate) const SINGLE_NODE_STEP_DELAY_US: i64 = 60_000_000;

/// All clock readings at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Readings<'a> {
    /// Local wall clock, Unix time.
    pub wall_us: i64,
    /// Local monotonic time, from an arbitrary origin.
    pub monotonic_us: i64,
    /// Latest known entry timestamp, Unix time.
    pub last_stamp_us: i64,
    /// Largest step that is followed at once (`max_clock_step`).
    pub step_us_max: i64,
    /// Current wall clocks of the other voters, extrapolated from recent samples.
    pub others_us: &'a [i64],
    /// Number of voters, including this node.
    pub voters: usize,
}

/// The time that the clock should track.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reference {
    /// The local wall clock or a quorum's time; followed at once.
    Trusted(i64),
    /// The local wall clock after a large step that no peer confirms.
    Unconfirmed(i64),
}

impl Readings<'_> {
    /// Picks the reference for a clock that monotonic time would advance to `expected_us`.
    pub(crate) fn reference(&self, expected_us: i64) -> Reference {
        if self.agree(self.wall_us, expected_us) {
            return Reference::Trusted(self.wall_us);
        }
        if let Some(agreed_us) = self.agreed_us() {
            return Reference::Trusted(agreed_us);
        }
        let others_us = self.others_us.iter();
        let backers = others_us.filter(|us| self.agree(**us, expected_us));
        if backers.count() >= self.majority() - 1 && self.voters > 1 {
            return Reference::Trusted(expected_us);
        }
        Reference::Unconfirmed(self.wall_us)
    }

    /// The time that a quorum agrees on: the local clock if it is in that quorum, otherwise the
    /// quorum's slowest. `None` without agreement or on a single node.
    fn agreed_us(&self) -> Option<i64> {
        if self.voters <= 1 {
            return None;
        }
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

    /// The slowest known clock at or after `earliest_us`. `None` without a quorum of readings or on
    /// a single node.
    fn reached_us(&self, earliest_us: i64) -> Option<i64> {
        let clocks_us = self.others_us.iter().chain([&self.wall_us]).copied();
        let slowest_us = clocks_us.filter(|us| *us >= earliest_us).min();
        slowest_us.filter(|_| self.voters > 1 && self.has_quorum())
    }

    /// Whether a quorum agrees on the time.
    pub(crate) fn is_agreed(&self) -> bool {
        self.voters <= 1 || self.agreed_us().is_some()
    }

    /// Whether a quorum of clocks has been sampled, counting the local one.
    pub(crate) fn has_quorum(&self) -> bool {
        1 + self.others_us.len() >= self.majority()
    }

    fn majority(&self) -> usize {
        self.voters / 2 + 1
    }

    fn agree(&self, one_us: i64, other_us: i64) -> bool {
        one_us.saturating_sub(other_us).saturating_abs() <= self.step_us_max
    }
}

/// A wall clock step that has not been followed yet.
#[derive(Clone, Copy, Debug)]
struct Step {
    seen_at_monotonic_us: i64,
    ahead_us: i64,
}

/// A clock that runs on monotonic time and follows the wall clock.
#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// The last reading and its monotonic time.
    last: Option<(i64, i64)>,
    step: Option<Step>,
    /// Set from a takeover until the time is confirmed.
    is_resumed: bool,
}

impl Clock {
    /// Restarts a new leader's clock from the quorum's time, or else from the last timestamp. Does
    /// nothing on a single node or before the first entry.
    pub(crate) fn resume(&mut self, readings: &Readings<'_>) {
        if readings.last_stamp_us > 0 && readings.voters > 1 {
            let begin_us = readings.agreed_us().unwrap_or(readings.last_stamp_us);
            self.last = Some((begin_us, readings.monotonic_us));
            self.step = None;
            self.is_resumed = true;
        }
    }

    /// Returns Unix microseconds, never less than the last timestamp or the previous reading.
    pub(crate) fn read(&mut self, readings: &Readings<'_>) -> i64 {
        let now_us = match self.last {
            None => readings.wall_us,
            Some((before_us, at_us)) => {
                self.advance(readings, before_us, readings.monotonic_us - at_us)
            }
        };
        let now_us = now_us.max(readings.last_stamp_us);
        self.last = Some((now_us, readings.monotonic_us));
        now_us
    }

    fn advance(&mut self, readings: &Readings<'_>, before_us: i64, elapsed_us: i64) -> i64 {
        let elapsed_us = elapsed_us.max(0);
        let expected_us = before_us.saturating_add(elapsed_us);
        let (time_us, is_followed) = match readings.reference(expected_us) {
            Reference::Trusted(time_us) => (time_us, true),
            Reference::Unconfirmed(time_us) => (time_us, false),
        };
        self.is_resumed &= !is_followed;
        // After a takeover the last timestamp may be old, so a clock behind it must be wrong. For
        // an established leader the timestamp itself may be wrong, so no clock is excluded.
        let earliest_us = match self.is_resumed {
            true => readings.last_stamp_us.saturating_sub(readings.step_us_max),
            false => i64::MIN,
        };
        let reached_us = readings.reached_us(earliest_us).filter(|_| !is_followed);
        if let Some(reached_us) = reached_us.filter(|us| *us > expected_us) {
            return reached_us;
        }
        if time_us < expected_us {
            self.step = None;
            return time_us.max(before_us.saturating_add(elapsed_us / 2));
        }
        if is_followed
            || (readings.voters <= 1 && self.step_has_persisted(readings, time_us - expected_us))
        {
            self.step = None;
            return time_us;
        }
        expected_us
    }

    /// Whether the step has lasted long enough. A further step restarts the wait.
    fn step_has_persisted(&mut self, readings: &Readings<'_>, ahead_us: i64) -> bool {
        match self.step {
            Some(step)
                if step.ahead_us.abs_diff(ahead_us) <= readings.step_us_max.unsigned_abs() =>
            {
                readings.monotonic_us - step.seen_at_monotonic_us >= SINGLE_NODE_STEP_DELAY_US
            }
            _ => {
                self.step = Some(Step {
                    seen_at_monotonic_us: readings.monotonic_us,
                    ahead_us,
                });
                false
            }
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    /// Input readings and the expected output.
    struct Sample {
        wall_s: i64,
        monotonic_s: i64,
        last_stamp_s: i64,
        others_s: &'static [i64],
        expected_us: i64,
    }

    fn sample(wall_s: i64, monotonic_s: i64, expected_us: i64) -> Sample {
        Sample {
            wall_s,
            monotonic_s,
            last_stamp_s: 0,
            others_s: &[],
            expected_us,
        }
    }

    fn check(name: &str, voters: usize, samples: &[Sample]) {
        check_from(name, voters, &mut Clock::default(), samples);
    }

    fn check_from(name: &str, voters: usize, clock: &mut Clock, samples: &[Sample]) {
        for (at, sample) in samples.iter().enumerate() {
            let others_us: Vec<i64> = sample.others_s.iter().map(|s| s * SECOND).collect();
            let actual_us = clock.read(&Readings {
                wall_us: sample.wall_s * SECOND,
                monotonic_us: sample.monotonic_s * SECOND,
                last_stamp_us: sample.last_stamp_s * SECOND,
                step_us_max: 5 * SECOND,
                others_us: &others_us,
                voters,
            });
            assert_eq!(actual_us, sample.expected_us, "{name}: sample {at}");
        }
    }

    #[test]
    fn follows_wall_clock_and_small_steps() {
        let samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(1_010, 10, 1_010 * SECOND),
            sample(1_016, 11, 1_016 * SECOND),
        ];
        check("five seconds ahead", 3, &samples);
    }

    #[test]
    fn a_step_is_not_followed_without_a_majority() {
        let mut samples = vec![
            sample(1_000, 0, 1_000 * SECOND),
            sample(4_601, 1, 1_001 * SECOND),
            sample(4_700, 100, 1_100 * SECOND),
        ];
        check("no peer readings", 3, &samples);
        samples[1].others_s = &[1_001];
        samples[2].others_s = &[1_100, 1_100];
        check("the others show the old time", 3, &samples);
        samples[2].others_s = &[4_698, 1_100];
        samples[2].expected_us = 4_700 * SECOND;
        check("two of three", 3, &samples);
        samples[2].expected_us = 1_100 * SECOND;
        check("two of five", 5, &samples);
    }

    #[test]
    fn single_node_follows_step_after_a_minute() {
        let samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(4_601, 1, 1_001 * SECOND),
            sample(4_660, 60, 1_060 * SECOND),
            sample(4_661, 61, 4_661 * SECOND),
        ];
        check("the step persists", 1, &samples);
        let moved = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(4_601, 1, 1_001 * SECOND),
            sample(9_660, 60, 1_060 * SECOND),
            sample(9_661, 61, 1_061 * SECOND),
            sample(9_720, 120, 9_720 * SECOND),
        ];
        check("a second step", 1, &moved);
        let back = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(4_601, 1, 1_001 * SECOND),
            sample(1_030, 30, 1_030 * SECOND),
            sample(4_661, 61, 1_061 * SECOND),
        ];
        check("the step is undone in between", 1, &back);
    }

    #[test]
    fn runs_at_half_speed_after_backward_step() {
        let samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(901, 1, 1_000 * SECOND + SECOND / 2),
            sample(1_000, 100, 1_050 * SECOND),
            sample(1_100, 200, 1_100 * SECOND),
            sample(1_101, 201, 1_101 * SECOND),
        ];
        check("a 100 s backward step is absorbed in 200 s", 3, &samples);
    }

    #[test]
    fn follows_peers_after_local_step() {
        let mut samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(400, 1, 1_001 * SECOND),
            sample(410, 11, 1_011 * SECOND),
            sample(420, 21, 1_021 * SECOND),
        ];
        samples[1].others_s = &[1_001, 1_001];
        samples[2].others_s = &[1_011];
        samples[3].others_s = &[1_021, 1_021];
        check(
            "a backward step, with one peer briefly unreachable",
            3,
            &samples,
        );
    }

    #[test]
    fn ignores_peer_steps_while_local_clock_is_steady() {
        let mut samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(1_010, 10, 1_010 * SECOND),
            sample(1_020, 20, 1_020 * SECOND),
        ];
        samples[1].others_s = &[8_210, 8_210];
        samples[2].others_s = &[420, 420];
        check("two others step forward, and then back", 3, &samples);
    }

    #[test]
    fn never_precedes_last_timestamp() {
        let mut samples = [
            sample(1_000, 0, 2_000 * SECOND),
            sample(1_010, 10, 2_005 * SECOND),
            sample(1_010, 10, 2_005 * SECOND),
        ];
        samples[0].last_stamp_s = 2_000;
        check("another leader was ahead", 3, &samples);
    }

    #[test]
    fn new_leader_continues_from_last_timestamp_until_majority_agrees() {
        let readings = Readings {
            wall_us: 9_000 * SECOND,
            monotonic_us: 100 * SECOND,
            last_stamp_us: 1_000 * SECOND,
            step_us_max: 5 * SECOND,
            others_us: &[],
            voters: 3,
        };
        let mut clock = Clock::default();
        clock.resume(&readings);
        let mut samples = [
            sample(9_000, 100, 1_000 * SECOND),
            sample(9_001, 101, 1_001 * SECOND),
            sample(9_002, 102, 9_002 * SECOND),
        ];
        samples[2].others_s = &[9_001];
        check_from("the cluster was idle", 3, &mut clock, &samples);

        // The local clock is ten seconds fast and one peer is unreachable.
        let mut wrong = Clock::default();
        wrong.resume(&readings);
        let mut samples = [
            sample(9_010, 100, 9_000 * SECOND),
            sample(9_012, 102, 9_002 * SECOND),
        ];
        samples[0].others_s = &[9_000];
        samples[1].others_s = &[9_002];
        check_from("its own clock is wrong", 3, &mut wrong, &samples);

        // The local clock is hours slow: windows opened by it would expire once it is corrected.
        let mut slow = Clock::default();
        slow.resume(&Readings {
            wall_us: 1_002 * SECOND,
            others_us: &[9_000 * SECOND, 9_001 * SECOND],
            ..readings
        });
        let mut samples = [sample(1_002, 100, 9_000 * SECOND)];
        samples[0].others_s = &[9_000, 9_001];
        check_from("its own clock is slow", 3, &mut slow, &samples);

        // After a minute's outage, with one node still down, a clock behind the log is ignored.
        for (wall_s, other_s) in [(2_000, &[1_060][..]), (1_060, &[200])] {
            let mut alone = Clock::default();
            alone.resume(&readings);
            let mut samples = [sample(wall_s, 100, 1_060 * SECOND)];
            (samples[0].last_stamp_s, samples[0].others_s) = (1_000, other_s);
            check_from("two that differ", 3, &mut alone, &samples);
        }

        // One peer is slow, the other is down, and the local clock steps forward.
        let mut stepped = Clock::default();
        let mut samples = [
            sample(1_000, 0, 1_000 * SECOND),
            sample(4_601, 1, 1_001 * SECOND),
        ];
        (samples[1].last_stamp_s, samples[1].others_s) = (1_000, &[994]);
        check_from("one slow, one steps", 3, &mut stepped, &samples);

        // All three disagree, so there is no telling which is right.
        let mut wrong = Clock::default();
        wrong.resume(&readings);
        let mut samples = [sample(9_000, 100, 1_000 * SECOND)];
        samples[0].others_s = &[99_000, 900];
        check_from("no two agree", 3, &mut wrong, &samples);

        let mut alone = Clock::default();
        alone.resume(&Readings {
            voters: 1,
            ..readings
        });
        check_from(
            "alone",
            1,
            &mut alone,
            &[sample(9_000, 100, 9_000 * SECOND)],
        );
    }

    #[test]
    fn extreme_readings_do_not_overflow() {
        let mut clock = Clock::default();
        for wall_us in [i64::MIN, i64::MAX, 0, i64::MIN, i64::MAX] {
            let last = clock.read(&Readings {
                wall_us,
                monotonic_us: 0,
                last_stamp_us: 0,
                step_us_max: 5 * SECOND,
                others_us: &[0],
                voters: 3,
            });
            assert!(last >= 0);
        }
    }
}
