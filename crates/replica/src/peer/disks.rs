//! How slow the voters' disks are. Timeouts that include a write grow with it.

use crate::platform::time::{from_us, to_us};
use crate::store::SyncTracker;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Disks {
    pub(crate) own: SyncTracker,
    slowest_peer_us: Arc<AtomicI64>,
}

impl Disks {
    pub(crate) fn new(own: SyncTracker) -> Disks {
        let slowest_peer_us = Arc::default();
        Disks {
            own,
            slowest_peer_us,
        }
    }

    /// The longest sync time among the other voters whose disks are not stalled.
    pub(crate) fn slowest_peer(&self) -> Duration {
        from_us(self.slowest_peer_us.load(Ordering::Relaxed))
    }

    pub(crate) fn set_slowest_peer(&self, sync_time: Duration) {
        self.slowest_peer_us
            .store(to_us(sync_time), Ordering::Relaxed);
    }

    /// How long a write may wait for the disks: for the sync in progress, and then for its own.
    pub(crate) fn write_time(&self) -> Duration {
        let own = match self.own.is_stalled() {
            true => Duration::ZERO,
            false => self.own.sync_time(),
        };
        own.max(self.slowest_peer()) * 2
    }
}
