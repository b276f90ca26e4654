//! Estimates the size of the next snapshot from the last measurement (S177).
//!
//! The nominal size of a job includes what its retries may need, and can be 20 times what it takes on disk. It is
//! therefore only an upper bound, which tells when the state must be measured again.

/// A smaller change is not worth a measurement.
const CHANGE_BYTES_MIN: u64 = 1 << 20;
/// Nor is one below this fraction of the state, which bounds the time spent on measuring.
const CHANGE_DIVISOR: u64 = 16;
/// A row can be larger than the part of a batch that created it.
const ROW_FACTOR: u64 = 2;

/// The size of a snapshot of the current state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotSize {
    /// What was measured, and what the log has added since.
    pub(crate) known_bytes: u64,
    pub(crate) bytes_max: u64,
    /// Whether a measurement would narrow the two.
    pub(crate) is_outdated: bool,
}

/// Counters that follow each entry.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    /// The nominal size of the jobs.
    pub(super) used_bytes: u64,
    log_bytes: u64,
    /// The part of `log_bytes` that has enlarged the state. Only differences are meaningful.
    pub(super) added_bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct SizeTracker {
    pub(super) now: Position,
    measured_bytes: u64,
    measured_at: Position,
}

impl SizeTracker {
    pub(super) fn record_entry(&mut self, entry_bytes: u64, used_bytes: u64) {
        let now = &mut self.now;
        now.log_bytes += entry_bytes;
        now.added_bytes += used_bytes.saturating_sub(now.used_bytes).min(entry_bytes);
        let unmeasured = now.added_bytes.saturating_sub(self.measured_at.added_bytes);
        now.added_bytes -= now.used_bytes.saturating_sub(used_bytes).min(unmeasured);
        now.used_bytes = used_bytes;
    }

    pub(super) fn record_measurement(&mut self, bytes: u64, at: Position) {
        (self.measured_bytes, self.measured_at) = (bytes, at);
    }

    pub(super) fn size(&self) -> SnapshotSize {
        let (now, then, measured) = (self.now, self.measured_at, self.measured_bytes);
        let nominal = estimate_snapshot((measured, then.used_bytes), now.used_bytes);
        let added = now.added_bytes.saturating_sub(then.added_bytes);
        // Definitions, usage and the output of jobs grow without any rise of the nominal size.
        let of_log = (now.log_bytes - then.log_bytes) * ROW_FACTOR;
        let change = now.used_bytes.abs_diff(then.used_bytes) + of_log;
        SnapshotSize {
            known_bytes: nominal.min(measured + added),
            bytes_max: nominal + of_log,
            is_outdated: change > CHANGE_BYTES_MIN.max(measured / CHANGE_DIVISOR),
        }
    }
}

/// A job's nominal size is usually above its stored size. New jobs therefore count in full, and
/// removed ones with the share that they had in the last snapshot.
fn estimate_snapshot((snapshot_bytes, used_then): (u64, u64), used_now: u64) -> u64 {
    if used_now >= used_then {
        return snapshot_bytes + (used_now - used_then);
    }
    let of_jobs = u128::from(snapshot_bytes.min(used_then));
    let removed = of_jobs * u128::from(used_then - used_now) / u128::from(used_then);
    snapshot_bytes - removed as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_follows_the_jobs_from_the_last_snapshot() {
        assert_eq!(estimate_snapshot((0, 0), 70), 70);
        assert_eq!(estimate_snapshot((100, 400), 450), 150);
        assert_eq!(estimate_snapshot((100, 400), 100), 25);
        // Mostly definitions and history, which stay.
        assert_eq!(estimate_snapshot((100, 10), 0), 90);
    }

    #[test]
    fn only_logged_bytes_are_known_until_the_next_measurement() {
        let mut tracker = SizeTracker::default();
        // Jobs that come and go leave nothing behind.
        for used_mib in [2, 0, 2, 0, 210] {
            tracker.record_entry(5 << 20, used_mib << 20);
        }
        let size = tracker.size();
        assert_eq!((size.known_bytes >> 20, size.bytes_max >> 20), (5, 260));
        assert!(size.is_outdated);

        tracker.record_measurement(10 << 20, tracker.now);
        let size = tracker.size();
        assert_eq!((size.known_bytes >> 20, size.bytes_max >> 20), (10, 10));
        assert!(!size.is_outdated);
    }
}
