//! Collects the cases of the events that notify a target, and submits the jobs that report them (S202, S203).
//!
//! A case is stored by the command that causes it, and stays until a job that reports it has succeeded.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::workflows::CODE_STEP_FAILED;
use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::JobRequest;
use crate::model::job::{JobNumber, State};
use crate::model::limits::{InvalidField, Limit, LimitKind, TimeLimit};
use crate::model::outcome::{Outcome, Reason, Refusal};
use crate::model::retention::JobResult;
use crate::model::triggers::{
    Case, Cause, NOTIFICATION_INTERVAL_S, Notification, NotificationState,
};
use crate::model::validation::PRIORITY_MAX;

/// A target has one notification at a time, so one that hangs or cannot start would block all later ones.
const TIME_LIMIT_S_DEFAULT: u64 = 600;
const QUEUE_TIMEOUT_S_DEFAULT: u64 = 3_600;

impl ClusterState {
    /// Whoever pauses an event knows that its scheduled runs do not happen (S235).
    pub(super) fn is_held_on_purpose(&self, event: &str) -> bool {
        self.features().reports_failures_once()
            && self.gates().pause_of_event(event, self.now()).is_some()
    }

    /// Adds `count` cases, of which `case` is the last, to the next notification of their event.
    pub(super) fn report(&mut self, case: Case, count: u64) {
        if let Some(target) = self.definitions.event_triggers(&case.event).notify {
            (self.triggers).change_notifications(target, |state| state.add(case, count));
        }
    }

    pub(super) fn report_failure(&mut self, number: JobNumber, event: &Arc<str>) {
        let attributes = self.jobs.attributes(number);
        // Two events that notify each other would never stop.
        if attributes.contains(&Attribute::Notification) || self.is_reported_above(number, event) {
            return;
        }
        let scheduled_at = find_attribute!(attributes, ScheduledAt).copied();
        let job = self.jobs.get(number);
        if let Some(job) = job
            && let State::Ended(end) = &job.state
            && self.jobs.is_open_failure(number, job)
            && !self.jobs.is_replaced(number)
            && !(scheduled_at.is_some() && !job.has_run() && self.is_held_on_purpose(event))
        {
            let case = Case {
                event: Arc::clone(event),
                at: end.at,
                scheduled_at,
                job: Some(Arc::clone(&job.id)),
                cause: Cause::failure(end),
            };
            self.report(case, 1);
        } else if self.features().reports_failures_once()
            && let Some(output) = (self.unreported_failure_of_step(number, event))
                .or_else(|| self.unreported_failure_of_child(number, event))
        {
            let case = Case {
                event: Arc::clone(event),
                at: self.now(),
                scheduled_at,
                job: job.map(|job| Arc::clone(&job.id)),
                cause: Cause::Failed {
                    result: Ok(CODE_STEP_FAILED),
                    output: output.into(),
                },
            };
            self.report(case, 1);
        }
    }

    /// The first failure of a step that only its run would have reported, had it not been cancelled.
    fn unreported_failure_of_step(&self, run: JobNumber, workflow: &str) -> Option<String> {
        let target = |event| self.definitions.event_triggers(event).notify;
        let spec = self.jobs.spec(self.jobs.get(run)?.spec)?;
        let mut steps = self.jobs.run(run)?.steps.iter().zip(&spec.nodes);
        steps.find_map(|(step, node)| {
            let error = step.end().filter(|end| !end.is_cancelled)?.error.as_ref()?;
            let own = target(node.event.as_deref()?);
            (own.is_none() || own == target(workflow))
                .then(|| format!("step {} failed: {error}", node.id))
        })
    }

    /// The same for the children of a cancelled parent, or of a cancelled run's steps.
    fn unreported_failure_of_child(&self, job: JobNumber, event: &str) -> Option<String> {
        let target = |event| self.definitions.event_triggers(event).notify;
        if JobResult::of(self.jobs.get(job)?) != Some(JobResult::Cancelled) {
            return None;
        }
        let parents = self.jobs.parents_among_steps(job).into_iter().chain([job]);
        let mut groups = parents.flat_map(|parent| self.jobs.child_failures(parent));
        groups.find_map(|(_, first)| {
            let child = self.jobs.child(first)?;
            let end = child
                .end()
                .filter(|end| end.result != Err(Reason::Cancelled))?;
            let (own, error) = (target(&child.request.event), end.error.as_ref()?);
            (own.is_none() || own == target(event)).then(|| format!("a child failed: {error}"))
        })
    }

    /// Whether a run or parent above the job will report its failure to the same target.
    fn is_reported_above(&self, number: JobNumber, event: &str) -> bool {
        let target = |event| self.definitions.event_triggers(event).notify;
        let mut events = (self.jobs.enclosing_jobs(number)).filter_map(|it| self.jobs.event_of(it));
        events.any(|above| target(above) == target(event))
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
        let mut request = JobRequest {
            id: notification.job.clone(),
            event: Some(event.into()),
            params: notification.params.clone(),
            ..JobRequest::default()
        };
        let mut attributes = Vec::from([Attribute::Notification]);
        if self.features().protects_notifications() {
            self.add_notification_defaults(event, &mut request, &mut attributes);
        }
        let job = self.submit_triggered(request, attributes, context);
        let job = job.ok();
        let unfinished = job.filter(|number| self.jobs.is_unfinished(*number));
        self.triggers.change_notifications(event, |state| {
            state.not_before = now.plus_s(NOTIFICATION_INTERVAL_S);
            state.job = unfinished.map(|number| (number, last));
        });
        Ok(job.map_or(PendingOutcome::Plain(Outcome::Done), PendingOutcome::first))
    }

    /// Supplies the priority, time limit and queue timeout that the event lacks (S234).
    fn add_notification_defaults(
        &self,
        id: &str,
        request: &mut JobRequest,
        attributes: &mut Vec<Attribute>,
    ) {
        let Some(event) = self.definitions.event(id).map(|stored| &stored.event) else {
            return;
        };
        request.priority = (event.priority == 0).then_some(PRIORITY_MAX);
        let limits = self
            .definitions
            .resolve(&[], Some(event), &[], &self.header);
        if !limits
            .iter()
            .any(|it| matches!(it.limit.kind, LimitKind::Time(_)))
        {
            let kind = LimitKind::Time(TimeLimit {
                duration: TIME_LIMIT_S_DEFAULT,
            });
            request.limits.push(Limit {
                enabled: true,
                kind,
            });
        }
        if find_attribute!(self.definitions.event_attributes(id), QueueTimeout).is_none() {
            attributes.push(Attribute::QueueTimeout(QUEUE_TIMEOUT_S_DEFAULT));
        }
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
