//! Lets an executor decline a retry while it runs (S188).
//!
//! Invariant: [`Run::decline_retry`] succeeds only after a poll's response has said that the cluster stored it.

use std::sync::Arc;

use tokio::sync::{Notify, watch};

use super::children::RunError;
use super::run::Run;
use crate::endpoints::report::Report;
use crate::notify;

/// An attempt's decline, which cannot be taken back. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct Decline {
    stage: watch::Sender<Stage>,
    /// Wakes the worker.
    requested: Arc<Notify>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Absent,
    Requested,
    Stored,
}

impl Decline {
    pub(super) fn new(requested: Arc<Notify>) -> Self {
        let stage = watch::Sender::default();
        Self { stage, requested }
    }

    pub(super) fn request(&self) {
        if !self.exists() {
            notify::raise(&self.stage, Stage::Requested);
            self.requested.notify_one();
        }
    }

    pub(super) fn mark_stored(&self) {
        notify::raise(&self.stage, Stage::Stored);
    }

    pub(super) fn exists(&self) -> bool {
        *self.stage.borrow() > Stage::Absent
    }

    pub(super) fn is_pending(&self) -> bool {
        *self.stage.borrow() == Stage::Requested
    }

    async fn stored(&self) {
        let mut stages = self.stage.subscribe();
        // The sender is borrowed, so the channel cannot close.
        let _ = stages.wait_for(|stage| *stage == Stage::Stored).await;
    }
}

impl Run {
    /// Makes this attempt the job's last, and waits until the cluster has stored that. The job is then
    /// neither retried nor requeued, even if the worker is killed. Call it before work that must not
    /// run twice. Dropping the future does not undo it.
    ///
    /// ```
    /// use fermata_client::worker::{Ending, Run};
    ///
    /// # async fn charge_the_card() {}
    /// async fn execute(run: Run) -> Ending {
    ///     if let Err(error) = run.decline_retry().await {
    ///         return Ending { code: 1, description: Some(error.to_string()) };
    ///     }
    ///     charge_the_card().await;
    ///     Ending::default()
    /// }
    /// ```
    ///
    /// # Errors
    /// [`RunError::Stopped`] if the attempt must stop at once, as when it is no longer current or the
    /// lease is ending. The job may then run again, so do not begin the work.
    pub async fn decline_retry(&self) -> Result<(), RunError> {
        self.report(Report::default().without_retry());
        if self.client.is_none() {
            return Ok(());
        }
        tokio::select! {
            biased;
            stop = self.stop.urgent() => Err(self.stopped(stop)),
            () = self.decline.stored() => Ok(()),
        }
    }
}
