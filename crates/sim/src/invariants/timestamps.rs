//! Timestamps decrease only when the time is set, and do not follow a clock that jumps ahead (S36,
//! S139).

use super::Observations;
use std::ops::RangeInclusive;

/// How far a timestamp may be ahead of the true time: a node's skew, plus one step that is small
/// enough to be followed at once.
const AHEAD_US_MAX: i64 = crate::faults::SKEW_US_MAX + 5_000_000 + 1_000_000;

pub(super) fn observe(observed: &mut Observations, index: u64, stamp_us: i64, true_us: i64) {
    let before = observed.timestamps.range(..index).next_back();
    if let Some((earlier, (stamp, _))) = before
        && *stamp > stamp_us
        && !is_time_set(observed, earlier + 1..=index)
    {
        let (earlier, stamp) = (*earlier, *stamp);
        observed.violate(format!(
            "entry {index} has timestamp {stamp_us}, earlier than {stamp} in entry {earlier}"
        ));
    }
    observed
        .timestamps
        .entry(index)
        .or_insert((stamp_us, true_us));
    if stamp_us - true_us > AHEAD_US_MAX {
        let ahead_ms = (stamp_us - true_us) / 1_000;
        observed.violate(format!(
            "entry {index} has a timestamp {ahead_ms} ms in the future"
        ));
    }
}

fn is_time_set(observed: &Observations, entries: RangeInclusive<u64>) -> bool {
    let replay = observed.replay.as_ref();
    replay.is_some_and(|it| it.time_changes.range(entries).next().is_some())
}
