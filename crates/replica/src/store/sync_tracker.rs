//! Tells how long a node's syncs take, and whether they still complete.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// A disk that completes no sync for this long is stalled. Anything faster is merely slow.
pub(crate) const STALL_TIME: Duration = Duration::from_secs(3);

/// Times the syncs of one disk. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SyncTracker(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    pending: usize,
    /// When a sync last completed, or began on an idle disk.
    progress_at: Option<Instant>,
    last: Duration,
}

/// A sync that counts as in progress until this is dropped.
#[derive(Debug)]
pub struct PendingSync {
    tracker: SyncTracker,
    started: Instant,
}

impl SyncTracker {
    /// Records that a sync was requested.
    #[must_use]
    pub fn start(&self) -> PendingSync {
        let (mut state, started) = (self.lock(), Instant::now());
        if state.pending == 0 {
            state.progress_at = Some(started);
        }
        state.pending += 1;
        let tracker = self.clone();
        PendingSync { tracker, started }
    }

    /// For how long syncs have been pending without one completing.
    pub(crate) fn waiting(&self) -> Duration {
        let state = self.lock();
        let since = state.progress_at.filter(|_| state.pending > 0);
        since.map_or(Duration::ZERO, |at| at.elapsed())
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.waiting() >= STALL_TIME
    }

    /// How long the next sync is likely to take.
    pub(crate) fn sync_time(&self) -> Duration {
        let last = self.lock().last;
        last.max(self.waiting()).min(STALL_TIME)
    }

    /// For how long no sync has been in progress.
    pub(crate) fn idle_time(&self) -> Duration {
        let state = self.lock();
        if state.pending > 0 {
            return Duration::ZERO;
        }
        state.progress_at.map_or(Duration::MAX, |at| at.elapsed())
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for PendingSync {
    fn drop(&mut self) {
        let (mut state, now) = (self.tracker.lock(), Instant::now());
        state.pending -= 1;
        (state.progress_at, state.last) = (Some(now), now - self.started);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_queue_of_slow_syncs_is_no_stall() {
        let (tracker, slow) = (SyncTracker::default(), Duration::from_secs(2));
        for sync in [tracker.start(), tracker.start()] {
            advance(slow).await;
            assert_eq!((tracker.sync_time(), tracker.is_stalled()), (slow, false));
            drop(sync);
        }
        advance(STALL_TIME).await;
        let hung = tracker.start();
        assert!(!tracker.is_stalled(), "idle time does not count");
        advance(STALL_TIME).await;
        let _later = tracker.start();
        assert!(tracker.is_stalled());
        drop(hung);
        assert!(!tracker.is_stalled());
    }
}
