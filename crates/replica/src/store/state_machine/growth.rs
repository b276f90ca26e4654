//! Measures how the log and the state have changed since the last snapshot.

use super::{Machine, Shared, SnapshotSize};
use crate::store::disk_space::demand_bytes;
use fermata_pool::command::Entry;

/// Added to the growth for each further item of a batch, which is tiny but still takes time to replay.
const BATCH_ITEM_BYTES: u64 = 16;
/// Beyond this size, a command is mostly params, which a restart reads no faster from a snapshot than from the log.
const ORDINARY_ITEM_BYTES_MAX: u64 = 1 << 10;

/// Log growth since the last snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// Entry bytes applied since the last snapshot began.
    pub log_bytes: u64,
    /// The part of `log_bytes` that is large params, estimated from the sizes of the entries.
    pub bulk_bytes: u64,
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

    pub(crate) fn next_snapshot(&self) -> SnapshotSize {
        self.lock().size.size()
    }
}

impl Machine {
    /// Call this after applying an entry of this encoded size.
    pub(super) fn record_growth(&mut self, bytes: u64, entry: &Entry) {
        let items: u64 = entry.commands.iter().map(|it| it.items() as u64).sum();
        let growth = bytes + (items - entry.commands.len() as u64) * BATCH_ITEM_BYTES;
        self.growth.log_bytes += growth;
        self.growth.bulk_bytes += bytes.saturating_sub(items.max(1) * ORDINARY_ITEM_BYTES_MAX);
        self.applied_bytes += bytes;
        self.size.record_entry(growth, self.used_bytes());
    }

    pub(super) fn disk_demand(&self) -> i64 {
        demand_bytes(self.applied_bytes, self.size.now.added_bytes)
    }
}
