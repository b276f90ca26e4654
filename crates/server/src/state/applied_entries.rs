//! Follows the applied entries, except on a follower, whose HTTP threads each entry would wake.

use std::future::pending;
use std::sync::Arc;

use fermata_pool::outcome::Applied;
use fermata_replica::{CopyEvent, Leadership, Replica};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;

pub(crate) enum Change {
    Applied(Arc<Applied>),
    /// Entries were skipped, so the reader must look at the state itself.
    Missed,
}

pub(crate) struct AppliedEntries {
    replica: Replica,
    leadership: watch::Receiver<Leadership>,
    events: Option<Receiver<CopyEvent>>,
}

impl AppliedEntries {
    pub(crate) fn subscribe(replica: &Replica) -> Self {
        Self {
            replica: replica.clone(),
            leadership: replica.leadership(),
            events: Some(replica.events()),
        }
    }

    /// The next change, or `None` once the replica has closed. Cancel safe.
    pub(crate) async fn next(&mut self) -> Option<Change> {
        self.next_for_waiters(false, pending()).await
    }

    /// Like [`Self::next`], but a follower stays subscribed while it has waiters, and subscribes
    /// again when one is added.
    pub(crate) async fn next_for_waiters(
        &mut self,
        has_waiters: bool,
        waiter_added: impl Future<Output = ()>,
    ) -> Option<Change> {
        // A candidate is no follower, so it is subscribed before its first entry as the leader.
        let is_follower = |it: &Leadership| matches!(it, Leadership::Follower { .. });
        if !has_waiters && is_follower(&self.leadership.borrow()) {
            self.events = None;
        }
        if let Some(events) = &mut self.events {
            return match events.recv().await {
                Ok(CopyEvent::Applied(applied)) => Some(Change::Applied(applied)),
                Ok(CopyEvent::Replaced) | Err(RecvError::Lagged(_)) => Some(Change::Missed),
                Err(RecvError::Closed) => None,
            };
        }
        if !has_waiters {
            tokio::select! {
                () = waiter_added => {}
                changed = self.leadership.wait_for(|it| !is_follower(it)) => {
                    changed.ok()?;
                }
            }
        }
        self.events = Some(self.replica.events());
        Some(Change::Missed)
    }
}
