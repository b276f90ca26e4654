//! Keeps one sync of the log in flight, and lets the next cover every write that waits.
//!
//! The log's own writer syncs once for each request. On a slow disk, requests would then queue up
//! much faster than they complete.

use super::monitor::SyncTimer;
use super::sync_tracker::PendingSync;
use crate::format::raft::TypeConfig;
use openraft::storage::IOFlushed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, io, mem};
use tokio::sync::{Notify, oneshot};

/// Who learns the result of a sync.
pub(super) enum Recipient {
    Raft(IOFlushed<TypeConfig>, Option<SyncTimer>),
    Call(oneshot::Sender<io::Result<()>>),
    Nobody,
}

/// A request for a sync. It gets exactly one result, which is an error if it is dropped first.
pub(super) struct SyncRequest {
    recipient: Recipient,
    pending: Option<PendingSync>,
}

impl SyncRequest {
    pub(super) fn new(recipient: Recipient, pending: PendingSync) -> Self {
        let pending = Some(pending);
        Self { recipient, pending }
    }

    fn respond(&mut self, result: impl FnOnce() -> io::Result<()>) {
        self.pending = None;
        match mem::replace(&mut self.recipient, Recipient::Nobody) {
            Recipient::Raft(callback, timer) => {
                if let Some(timer) = timer {
                    timer.finish();
                }
                callback.io_completed(result());
            }
            // The receiver may have been dropped.
            Recipient::Call(sender) => drop(sender.send(result())),
            Recipient::Nobody => {}
        }
    }
}

impl Drop for SyncRequest {
    fn drop(&mut self) {
        self.respond(|| Err(stopped()));
    }
}

pub(super) fn stopped() -> io::Error {
    io::Error::other("the log writer stopped after a disk failure")
}

#[derive(Default)]
pub(super) struct GroupSync {
    state: Mutex<State>,
    finished: Notify,
}

#[derive(Default)]
struct State {
    is_syncing: bool,
    /// In the order of their writes.
    waiting: Vec<SyncRequest>,
}

impl GroupSync {
    /// Adds a request whose writes are in the log. If no sync is in flight, the caller must start the
    /// returned one. Otherwise it must await [`Self::next`].
    pub(super) fn join(self: &Arc<Self>, request: SyncRequest) -> Option<Flushed> {
        let mut state = self.lock();
        state.waiting.push(request);
        self.begin(&mut state)
    }

    /// The sync to start after the one in flight. `None` if another caller has started it.
    pub(super) async fn next(self: &Arc<Self>) -> Option<Flushed> {
        let finished = self.finished.notified();
        if self.lock().is_syncing {
            finished.await;
        }
        self.begin(&mut self.lock())
    }

    fn begin(self: &Arc<Self>, state: &mut State) -> Option<Flushed> {
        if state.is_syncing || state.waiting.is_empty() {
            return None;
        }
        state.is_syncing = true;
        Some(Flushed {
            requests: mem::take(&mut state.waiting),
            group: Some(Arc::clone(self)),
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for GroupSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupSync").finish_non_exhaustive()
    }
}

/// A flush callback that fires exactly once; with an error if the writer thread dies first.
#[derive(Default)]
pub struct Flushed {
    requests: Vec<SyncRequest>,
    group: Option<Arc<GroupSync>>,
}

impl Flushed {
    fn end_sync(&mut self) {
        if let Some(group) = self.group.take() {
            group.lock().is_syncing = false;
            group.finished.notify_waiters();
        }
    }
}

impl raft_log::Callback for Flushed {
    fn send(mut self, result: io::Result<()>) {
        // The next sync completes on this same thread, so its results cannot overtake these.
        self.end_sync();
        for request in &mut self.requests {
            request.respond(|| match &result {
                Ok(()) => Ok(()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
            });
        }
    }
}

impl Drop for Flushed {
    fn drop(&mut self) {
        self.end_sync();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::SyncTracker;
    use futures_util::FutureExt;
    use raft_log::Callback;
    use std::pin::pin;

    fn join(group: &Arc<GroupSync>) -> (Option<Flushed>, oneshot::Receiver<io::Result<()>>) {
        let (sender, result) = oneshot::channel();
        let request = SyncRequest::new(Recipient::Call(sender), SyncTracker::default().start());
        (group.join(request), result)
    }

    #[tokio::test]
    async fn one_sync_covers_all_requests_that_waited() {
        let group = Arc::default();
        let (first, first_result) = join(&group);
        let (started, mut results): (Vec<_>, Vec<_>) = (0..300).map(|_| join(&group)).unzip();
        assert!(started.iter().all(Option::is_none));
        let mut next = pin!(group.next());
        assert!(next.as_mut().now_or_never().is_none());

        first.unwrap().send(Ok(()));
        first_result.await.unwrap().unwrap();
        assert!(results.iter_mut().all(|it| it.try_recv().is_err()));
        next.await.unwrap().send(Ok(()));
        for result in results {
            result.await.unwrap().unwrap();
        }
        assert!(group.next().await.is_none());
    }

    #[tokio::test]
    async fn dropped_sync_fails_its_requests() {
        let group = Arc::default();
        let (sync, result) = join(&group);
        drop(sync);
        assert!(result.await.unwrap().is_err());
        assert!(join(&group).0.is_some());
    }
}
