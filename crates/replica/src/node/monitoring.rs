//! Storage measurements, for metrics.

use super::replica::Replica;
use crate::store::DiskMonitor;

impl Replica {
    /// Measures the data directory. `None` on a simulated disk.
    #[must_use]
    pub fn disk_monitor(&self) -> Option<&DiskMonitor> {
        self.inner.disk_monitor.as_ref()
    }

    /// The size of the newest snapshot, or 0 if there is none.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.inner.core.state.growth().snapshot_bytes
    }
}
