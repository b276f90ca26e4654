//! Collects the cases of the events that notify a target, and submits the jobs that report them (S202, S203).
//!
//! A case is stored by the command that causes it, and stays until a job that reports it has succeeded.

use alloc::sync::Arc;

use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::JobRequest;
use crate::model::job::{JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::retention::JobResult;
use crate::model::triggers::{
    Case, Cause, NOTIFICATION_INTERVAL_S, Notification, NotificationState,
};

impl ClusterState {
    /// Adds `count` cases, of which `case` is the last, to the next notification of their event.
    pub(super) fn report(&mut self, case: Case, count: u64) {
        if let Some(target) = self.definitions.event_triggers(&case.event).notify {
            (self.triggers).change_notifications(target, |state| state.add(case, count));
        }
    }

    pub(super) fn report_failure(&mut self, number: JobNumber, event: &Arc<str>) {
        let attributes = self.jobs.attributes(number);
        if let Some(job) = self.jobs.get(number)
            && let State::Ended(end) = &job.state
            && self.jobs.is_open_failure(number, job)
            && !self.jobs.is_replaced(number)
            // Two events that notify each other would never stop.
            && !attributes.contains(&Attribute::Notification)
            && !self.is_reported_by_run(number, event)
        {
            let case = Case {
                event: Arc::clone(event),
                at: end.at,
                scheduled_at: find_attribute!(attributes, ScheduledAt).copied(),
                job: Some(Arc::clone(&job.id)),
                cause: Cause::failure(end),
            };
            self.report(case, 1);
        }
    }

    /// Whether the job is a step whose run will report the failure to the same target.
    fn is_reported_by_run(&self, number: JobNumber, event: &str) -> bool {
        let target = |event| self.definitions.event_triggers(event).notify;
        let workflow = (self.jobs.step_id(number)).and_then(|step| self.jobs.event_of(step.run));
        workflow.is_some_and(|workflow| target(workflow) == target(event))
    }

    /// Submits a notification. A submission that is rejected still uses up the minute, so the outcome is `Done`.
    pub(crate) fn submit_notification(
        &mut self,
        notification: &Notification,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let (event, last, now) = (&*notification.event, notification.last, self.now());
        let is_due = |state: &NotificationState| {
            state.due_at().is_some_and(|at| at <= now)
                && state.reported < last
                && last <= state.last
        };
        if !self.triggers.notifications(event).is_some_and(is_due) {
            let allowed = "an unreported case, at a time when a notification is due";
            return Err(Refusal::Invalid(InvalidField::new("last", last, allowed)));
        }
        self.check_unused_id(&notification.job)?;
        let request = JobRequest {
            id: notification.job.clone(),
            event: Some(event.into()),
            params: notification.params.clone(),
            ..JobRequest::default()
        };
        let job = self.submit_triggered(request, Attribute::Notification, context);
        let job = job.ok();
        let unfinished = job.filter(|number| self.jobs.is_unfinished(*number));
        self.triggers.change_notifications(event, |state| {
            state.not_before = now.plus_s(NOTIFICATION_INTERVAL_S);
            state.job = unfinished.map(|number| (number, last));
        });
        Ok(job.map_or(PendingOutcome::Plain(Outcome::Done), PendingOutcome::first))
    }

    pub(super) fn end_notification(&mut self, number: JobNumber, event: &str) {
        let open = self.triggers.notifications(event).and_then(|it| it.job);
        let Some((_, last)) = open.filter(|(job, _)| *job == number) else {
            return;
        };
        // Whoever cancels a notification does not want it again.
        let is_done = matches!(
            self.jobs.get(number).and_then(JobResult::of),
            Some(JobResult::Succeeded | JobResult::Cancelled)
        );
        self.triggers.change_notifications(event, |state| {
            state.job = None;
            if is_done {
                state.mark_reported(last);
            }
        });
    }
}
