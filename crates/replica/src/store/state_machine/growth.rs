//! Measures how the log and the state have changed since the last snapshot.

use super::Shared;

/// Log growth since the last snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// Entry bytes applied since the last snapshot began.
    pub log_bytes: u64,
    /// Size of the last snapshot, or 0 if there is none.
    pub snapshot_bytes: u64,
}

/// How far the jobs have shrunk, in the nominal sizes of the memory budget.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shrinkage {
    pub(crate) used_bytes: u64,
    /// The drop from the peak since the last snapshot began. These bytes are still on disk.
    pub(crate) freed_bytes: u64,
}

impl Shared {
    /// Log growth since the last snapshot.
    #[must_use]
    pub fn growth(&self) -> Growth {
        self.lock().growth
    }

    pub(crate) fn shrinkage(&self) -> Shrinkage {
        let machine = self.lock();
        let used_bytes = machine.used_bytes();
        Shrinkage {
            used_bytes,
            freed_bytes: machine.peak_bytes.saturating_sub(used_bytes),
        }
    }

    /// The estimated size of a snapshot of the current state.
    pub(crate) fn next_snapshot_bytes(&self) -> u64 {
        let machine = self.lock();
        let last = (machine.growth.snapshot_bytes, machine.snapshot_used_bytes);
        estimate_snapshot(last, machine.used_bytes())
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
}
