//! Tracks which attempts are still waiting for their start action. This state is not replicated.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fermata_pool::command::Term;
use fermata_pool::job::State;
use fermata_pool::query::JobView;
use tokio::task::AbortHandle;

/// The progress of start actions in the current term.
#[derive(Default)]
pub(crate) struct StartActions(Mutex<Tracked>);

/// Attempts in `starting` that have an action, in one term.
#[derive(Default)]
pub(crate) struct Tracked {
    pub(crate) term: Option<Term>,
    pub(crate) attempts: HashMap<Arc<str>, Progress>,
}

pub(crate) struct Progress {
    pub(crate) attempt: u32,
    pub(crate) is_finished: bool,
    /// Set once the request is in flight.
    pub(crate) request: Option<AbortHandle>,
}

impl Drop for Progress {
    fn drop(&mut self) {
        // The result is no longer needed. Aborting a finished task is harmless.
        if let Some(request) = &self.request {
            request.abort();
        }
    }
}

impl StartActions {
    /// Whether the current attempt may not be offered or confirmed yet.
    pub(crate) fn is_pending(&self, term: Term, view: &JobView<'_>) -> bool {
        if view.spec.on_start.is_none() || !matches!(view.job.state, State::Starting(_)) {
            return false;
        }
        let tracked = self.lock();
        let progress = tracked.attempts.get(&view.job.id);
        let is_finished = progress
            .is_some_and(|progress| progress.is_finished && progress.attempt == view.job.attempt);
        tracked.term != Some(term) || !is_finished
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Tracked> {
        // An attempt that was skipped by a panic stays pending and times out.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
