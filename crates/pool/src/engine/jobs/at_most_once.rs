//! Keeps a job that must not run twice from being requeued, or repeated by the retry of its run (S248).

use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::job::{JobNumber, Note, State};
use crate::model::limits::{Limit, LimitKind};

impl ClusterState {
    /// Whether an active job may be requeued after an interruption or a loss.
    pub(super) fn may_run_again(&self, number: JobNumber) -> bool {
        let state = self.jobs.get(number).map(|job| &job.state);
        let forbids = self.features().requeues_after_killed_drain() && self.has_0_retries(number);
        matches!(state, Some(State::Active(attempt)) if attempt.stop.is_none())
            && !forbids
            && !self.jobs.is_last_attempt(number)
    }

    /// A job without a retry limit follows its event's current one, so that setting it also protects the backlog.
    pub(super) fn has_0_retries(&self, number: JobNumber) -> bool {
        let Some(interned) = self.jobs.get(number).map(|job| self.jobs.interned(job)) else {
            return false;
        };
        if let Some(retry) = interned.rules.retry {
            return retry.amount == 0;
        }
        let is_0 = |limit: &Limit| {
            limit.enabled && matches!(&limit.kind, LimitKind::Retry(it) if it.amount == 0)
        };
        let event = (interned.event.as_ref()).and_then(|id| self.definitions.event(id));
        self.features().requeues_lost_jobs()
            && event.is_some_and(|stored| stored.event.limits.iter().any(is_0))
    }

    /// Forbids the retry of each run above a job that must not run twice, if that retry would repeat it. Call this
    /// when the job has ended its work on a worker.
    pub(super) fn forbid_retries_above(&mut self, number: JobNumber, has_succeeded: bool) {
        let is_concerned = self.features().requeues_lost_jobs()
            && self.jobs.enclosing_jobs(number).next().is_some()
            && (self.jobs.has_declined_retry(number) || self.has_0_retries(number));
        if !is_concerned {
            return;
        }
        let jobs = core::iter::once(number).chain(self.jobs.enclosing_jobs(number));
        let steps = jobs.filter_map(|job| self.jobs.step_id(job));
        let repeated = steps.filter(|step| !has_succeeded || self.jobs.is_outdated_step(*step));
        for step in Vec::from_iter(repeated) {
            self.jobs
                .forbid_retry(step.run, Note::StepRunsOnce, self.now());
        }
    }
}
