//! Decides whether a node's disk has room for a snapshot, and for new work (S177).
//!
//! Only a snapshot lets a node delete its log and the jobs that have ended. New work must therefore
//! stop while one still fits.
//!
//! Work is refused only for the known size of the state. A snapshot begins only if it fits at the upper bound.
//!
//! Nodes report their headroom to each other, and the leader's HTTP server refuses work before it is
//! proposed.

use super::monitor::DiskUsage;
use super::state_machine::{Shared, SnapshotSize};

/// sled stores a snapshot in about twice its size.
const STORED_FACTOR: u64 = 2;
/// Free space that snapshots leave to the log, since a failed append stops the node.
const LOG_RESERVE_BYTES: u64 = 8 << 20;
/// Space for the entries that finish and cancel work, besides half the size of a snapshot.
const DRAIN_BYTES_MIN: u64 = 8 << 20;
/// A disk is almost full once its headroom is below this plus the size of a snapshot.
const WARNING_BYTES_MIN: u64 = 16 << 20;

/// By how much a log and a state of these sizes lower the headroom. Only differences are meaningful.
pub(super) fn demand_bytes(log_bytes: u64, state_bytes: u64) -> i64 {
    signed(log_bytes + state_bytes * STORED_FACTOR + state_bytes / 2)
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// A measurement of the disk, set against the size of the state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskSpace {
    pub(crate) available_bytes: u64,
    /// The space that the next snapshot has taken so far.
    draft_bytes: u64,
    /// The space of the last snapshot, which the next one frees.
    replaced_bytes: u64,
    snapshot_bytes: u64,
    snapshot_bytes_max: u64,
}

impl DiskSpace {
    /// `None` if the file system does not report its size.
    pub(crate) fn of(usage: DiskUsage, state: &Shared) -> Option<Self> {
        Self::new(usage, state.next_snapshot())
    }

    fn new(usage: DiskUsage, next: SnapshotSize) -> Option<Self> {
        usage.has_size().then_some(Self {
            available_bytes: usage.available_bytes,
            draft_bytes: usage.draft_bytes,
            replaced_bytes: usage.state_bytes.saturating_sub(usage.draft_bytes),
            snapshot_bytes: next.known_bytes,
            snapshot_bytes_max: next.bytes_max,
        })
    }

    /// The same disk, if the state is as large as it may be.
    pub(crate) fn at_worst(self) -> Self {
        Self {
            snapshot_bytes: self.snapshot_bytes_max,
            ..self
        }
    }

    /// The same disk after the next snapshot has replaced the last.
    pub(crate) fn after_snapshot(self) -> Self {
        let available_bytes = self.available_bytes + self.replaced_bytes;
        Self {
            available_bytes: available_bytes.saturating_sub(self.needed_bytes()),
            draft_bytes: 0,
            replaced_bytes: self.snapshot_bytes * STORED_FACTOR,
            ..self
        }
    }

    /// What the next snapshot has yet to take from the file system.
    fn needed_bytes(self) -> u64 {
        (self.snapshot_bytes * STORED_FACTOR).saturating_sub(self.draft_bytes)
    }

    /// The free space that a snapshot may need. One that runs out of space stops the node.
    pub(crate) fn snapshot_needs_bytes(self) -> u64 {
        self.at_worst().needed_bytes() + LOG_RESERVE_BYTES
    }

    pub(crate) fn fits_snapshot(self) -> bool {
        self.available_bytes >= self.snapshot_needs_bytes()
    }

    /// The space that new work may still use. Negative if it has used too much.
    pub(crate) fn headroom_bytes(self) -> i64 {
        let kept =
            self.needed_bytes() + LOG_RESERVE_BYTES + DRAIN_BYTES_MIN + self.snapshot_bytes / 2;
        signed(self.available_bytes) - signed(kept)
    }

    pub(crate) fn is_almost_full(self) -> bool {
        self.headroom_bytes() < signed(WARNING_BYTES_MIN + self.snapshot_bytes)
            || self.after_snapshot().headroom_bytes() < signed(WARNING_BYTES_MIN)
    }

    /// Whether a snapshot would free more than it takes, by replacing this much log.
    pub(crate) fn gains_from_snapshot(self, log_bytes: u64) -> bool {
        log_bytes > self.snapshot_bytes * STORED_FACTOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn usage(available: u64, [last, draft]: [u64; 2]) -> DiskUsage {
        DiskUsage {
            log_bytes: 0,
            state_bytes: (last + draft) * MIB,
            draft_bytes: draft * MIB,
            available_bytes: available * MIB,
            capacity_bytes: (available + last + draft) * MIB,
        }
    }

    fn size(known: u64, max: u64) -> SnapshotSize {
        SnapshotSize {
            known_bytes: known * MIB,
            bytes_max: max * MIB,
            is_outdated: known != max,
        }
    }

    fn space(available: u64, stored: [u64; 2], next: u64) -> DiskSpace {
        DiskSpace::new(usage(available, stored), size(next, next)).unwrap()
    }

    #[test]
    fn file_system_without_a_size_is_unknown() {
        assert!(DiskSpace::new(usage(0, [0, 0]), size(1, 1)).is_none());
    }

    #[test]
    fn upper_bound_postpones_a_snapshot_and_refuses_no_work() {
        let space = DiskSpace::new(usage(700, [0, 0]), size(20, 420)).unwrap();
        assert!(!space.is_almost_full() && !space.fits_snapshot());
    }

    #[test]
    fn no_snapshot_takes_a_healthy_disk_to_full() {
        for available in 1..1_000 {
            let healthy = Some(space(available, [0, 0], 100)).filter(|it| !it.is_almost_full());
            assert!(healthy.is_none_or(|it| it.after_snapshot().headroom_bytes() > 0));
        }
        let after = space(600, [0, 0], 100).after_snapshot().headroom_bytes();
        assert_eq!(after, space(400, [200, 0], 100).headroom_bytes());
    }

    #[test]
    fn growing_backlog_warns_then_stops_while_a_snapshot_fits() {
        let backlog = |size| space(1_000 - size, [0, 0], size);
        let first = |is: fn(DiskSpace) -> bool| (0..1_000).find(|size| is(backlog(*size)));
        assert_eq!(first(DiskSpace::is_almost_full), Some(177));
        assert_eq!(first(|it| it.headroom_bytes() <= 0), Some(282));
        assert_eq!(first(|it| !it.fits_snapshot()), Some(331));
    }

    #[test]
    fn headroom_stays_the_same_while_a_snapshot_is_written() {
        let [before, during] = [0, 150].map(|it| space(500 - it, [200, it], 100));
        assert_eq!(before.headroom_bytes(), during.headroom_bytes());
    }

    #[test]
    fn snapshot_of_the_same_size_leaves_the_headroom() {
        let before = space(500, [200, 0], 100);
        let after = before.after_snapshot();
        assert_eq!(before.headroom_bytes(), after.headroom_bytes());
    }

    #[test]
    fn documented_disk_size_raises_no_warning() {
        for size in [1, 100, 2_000] {
            let (disk, state, log) = (7 * size + 512, 2 * size, 200 + size * 3 / 2);
            assert!(!space(disk - state - log, [state, 0], size).is_almost_full());
        }
    }
}
