//! Turns each due time of a schedule into one job, or one record of why not (S199, S200, S233).
//!
//! The watermark moves in the same command as the submission. A firing that is repeated, or that a deposed
//! leader computed, therefore no longer matches it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::JobRequest;
use crate::model::job::{JobNumber, State};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::time::Instant;
use crate::model::triggers::{Case, Cause, Firing, ScheduleState};
use crate::schema::tables::Tables;

/// A run this late is submitted even if its queue timeout is shorter, so that a failover loses none.
const LATENESS_S_MIN: u64 = 60;

impl ClusterState {
    /// Prepares a state for a new cluster. The old one may have run what was due since, so the next firings
    /// only record it (S200).
    pub fn mark_restored(&mut self) {
        self.triggers.mark_restored(self.now());
        self.triggers.seal();
    }

    pub(crate) fn fire(
        &mut self,
        firing: &Firing,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let event = &*firing.event;
        let is_restored = self.schedule_for(firing)?.is_restored;
        firing.check(self.now()).map_err(Refusal::Invalid)?;
        (firing.job.iter()).try_for_each(|id| self.check_unused_id(id))?;
        self.triggers.change_schedule(event, |state| {
            state.watermark = firing.due.last().copied().unwrap_or(state.watermark);
            (state.check_at, state.is_restored) = (firing.next, false);
        });

        let runnable = firing.due.split_last();
        let runnable = runnable.filter(|(due, _)| !is_restored && !self.is_too_late(event, **due));
        let missed = runnable.map_or(&firing.due[..], |(_, earlier)| earlier);
        let cause = if is_restored {
            Cause::Restored
        } else {
            Cause::Missed
        };
        let mut unlisted = firing.earlier;
        for due in missed {
            let runs = core::mem::take(&mut unlisted).saturating_add(1);
            self.record_not_run(self.case(event, *due, None, cause.clone()), runs);
        }
        let job = runnable.and_then(|(due, _)| self.run(firing, *due, context));
        Ok(job.map_or(PendingOutcome::Plain(Outcome::Done), PendingOutcome::first))
    }

    /// The schedule, unless it has changed since the firing was computed.
    fn schedule_for(&self, firing: &Firing) -> Result<&ScheduleState, Refusal> {
        let stored = self.definitions.event(&firing.event);
        let revision = stored.map_or(0, |stored| stored.revision);
        let is_current = |state: &&ScheduleState| {
            stored.is_some_and(|stored| stored.event.enabled)
                && revision == firing.revision
                && state.watermark == firing.watermark
        };
        let state = self.triggers.schedule(&firing.event).filter(is_current);
        state.ok_or(Refusal::RevisionConflict { revision })
    }

    /// Whether the job would have timed out in its queue by now.
    fn is_too_late(&self, event: &str, due: Instant) -> bool {
        let timeout_s = find_attribute!(self.definitions.event_attributes(event), QueueTimeout);
        timeout_s.is_some_and(|timeout_s| due.plus_s(LATENESS_S_MIN.max(*timeout_s)) < self.now())
    }

    /// Submits the job of a due time, or records why not.
    fn run(
        &mut self,
        firing: &Firing,
        due: Instant,
        context: &mut ApplyContext,
    ) -> Option<JobNumber> {
        let event = &*firing.event;
        if let Some((earlier, previous)) = self.triggers.schedule(event)?.job {
            if !self.features().supersedes_due_times() || !self.jobs.is_yet_to_begin(previous) {
                self.record_not_run(self.case(event, due, Some(previous), Cause::Skipped), 1);
                return None;
            }
            self.record_not_run(
                self.case(event, earlier, Some(previous), Cause::Superseded),
                1,
            );
            if !self
                .jobs
                .attributes(previous)
                .contains(&Attribute::Outdated)
            {
                self.move_due_time(event, previous, due);
                return Some(previous);
            }
            self.triggers.change_schedule(event, |state| {
                state.counts.submitted = state.counts.submitted.saturating_sub(1);
            });
            let _ = self.cancel_job(previous, false, context);
            self.advance_runs(context);
        }
        let submitted = (firing.job.clone().ok_or(Refusal::ClusterFull)).and_then(|id| {
            let request = JobRequest {
                id,
                event: Some(event.into()),
                ..JobRequest::default()
            };
            self.submit_triggered(request, Vec::from([Attribute::ScheduledAt(due)]), context)
        });
        let rejection = match &submitted {
            Err(refusal) => Some(refusal.code()),
            Ok(number) => match &self.jobs.get(*number)?.state {
                State::Ended(end) => end.result.err().map(|reason| reason.code()),
                _ => None,
            },
        };
        let job = submitted.ok();
        if let Some(code) = rejection {
            self.record_not_run(self.case(event, due, job, Cause::Rejected(code.into())), 1);
        } else {
            self.triggers.add_to_totals(None, 1);
            self.triggers.change_schedule(event, |state| {
                state.counts.add(None, 1);
                state.job = job.map(|number| (due, number));
            });
        }
        job
    }

    /// A new job would go to the back of its queues, so one that waits longer than the period would never run.
    fn move_due_time(&mut self, event: &str, number: JobNumber, due: Instant) {
        for job in Vec::from_iter(self.jobs.with_unfinished_steps(number)) {
            self.jobs
                .replace_attribute(job, &Attribute::ScheduledAt(due));
        }
        self.jobs.restart_time_limit(number, self.now());
        if let Some(timeout_s) = find_attribute!(self.jobs.attributes(number), QueueTimeout) {
            let deadline = Attribute::QueueDeadline(self.now().plus_s(*timeout_s));
            let pool = self.jobs.get(number).and_then(|job| job.pool);
            // The queue indexes the deadline.
            let queued_in = pool.filter(|_| self.jobs.is_queued(number));
            if let Some(pool) = queued_in {
                self.scopes().dequeue(number, pool);
            }
            self.jobs.replace_attribute(number, &deadline);
            if let Some(pool) = queued_in {
                self.scopes().enqueue(number, pool);
            }
        }
        (self.triggers).change_schedule(event, |state| state.job = Some((due, number)));
    }

    /// Keeps the next due time from taking over a job that has the event's old definition, or a run with such
    /// a step. Only an event that `has_queued` jobs is worth the search for those.
    pub(super) fn mark_scheduled_jobs_outdated(&mut self, event: &str, has_queued: bool) {
        let is_of_event = |job| self.jobs.event_of(job).is_some_and(|it| **it == *event);
        let own = self.triggers.schedule(event).and_then(|state| state.job);
        let scheduled = has_queued
            .then(|| self.triggers.runs())
            .into_iter()
            .flatten();
        let outdated = scheduled.chain(own).map(|(_, number)| number);
        let outdated =
            outdated.filter(|number| self.jobs.with_unfinished_steps(*number).any(is_of_event));
        for number in Vec::from_iter(outdated) {
            if !self.jobs.attributes(number).contains(&Attribute::Outdated) {
                self.jobs.add_attribute(number, Attribute::Outdated);
            }
        }
    }

    /// Lets a schedule start from now.
    pub(super) fn restart_schedule(&mut self, event: &str, is_enabled: bool) {
        let now = self.now();
        let pending = self
            .triggers
            .schedule(event)
            .and_then(|it| it.pending_due(now));
        if let Some(due) = pending.filter(|_| self.features().supersedes_due_times()) {
            self.record_not_run(self.case(event, due, None, Cause::Edited), 1);
        }
        (self.triggers).change_schedule(event, |state| state.restart(now, is_enabled));
    }

    fn case(&self, event: &str, due: Instant, job: Option<JobNumber>, cause: Cause) -> Case {
        Case {
            event: event.into(),
            at: self.now(),
            scheduled_at: Some(due),
            job: job.and_then(|number| Some(Arc::clone(&self.jobs.get(number)?.id))),
            cause,
        }
    }

    /// Counts and reports `runs` due times that did not run, of which `case` is the last.
    fn record_not_run(&mut self, case: Case, runs: u64) {
        self.triggers.add_to_totals(Some(&case), runs);
        (self.triggers).change_schedule(&case.event, |state| state.record(case.clone(), runs));
        if !self.is_held_on_purpose(&case.event) {
            self.report(case, runs);
        }
    }

    pub(super) fn end_scheduled_job(&mut self, number: JobNumber, event: &str) {
        let run = self.triggers.schedule(event).and_then(|state| state.job);
        if run.is_some_and(|(_, job)| job == number) {
            (self.triggers).change_schedule(event, |state| state.job = None);
        }
    }
}
