//! Timestamps never decrease, and do not follow a clock that jumps ahead (S36).

use super::Observations;

/// How far a timestamp may be ahead of the true time: a node's skew, plus one step that is small
/// enough to be followed at once.
const AHEAD_US_MAX: i64 = crate::faults::SKEW_US_MAX + 5_000_000 + 1_000_000;

pub(super) fn observe(observed: &mut Observations, index: u64, stamp_us: i64, true_us: i64) {
    let before = observed.timestamps.range(..index).next_back();
    if let Some((earlier, (stamp, _))) = before
        && *stamp > stamp_us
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
