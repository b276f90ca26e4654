//! The jobs that the cluster submits by itself, and the records that make it do so (S198–S203, S207, S241).

mod children;
mod notifications;
mod schedules;
mod workflows;

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::command::{Executor, JobRequest};
use crate::model::id::check_id;
use crate::model::job::JobNumber;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::submission::Submission;
use crate::model::triggers::EventTriggers;
use crate::parts::jobs::fingerprint;

impl ClusterState {
    /// Runs a command that stores or deletes an event, and then makes the event's records follow it.
    pub(super) fn edit_event(
        &mut self,
        id: &str,
        edit: impl FnOnce(&mut ClusterState) -> Result<Outcome, Refusal>,
    ) -> Result<Outcome, Refusal> {
        let is_enabled = |cluster_state: &ClusterState| {
            (cluster_state.definitions.event(id)).is_some_and(|it| it.event.enabled)
        };
        let (was_enabled, old) = (
            is_enabled(self),
            self.definitions.event_attributes(id).to_vec(),
        );
        let has_job = self
            .triggers
            .schedule(id)
            .is_some_and(|it| it.job.is_some());
        let has_queued = self.waiters.queues_of_event(&id.into()).next().is_some();
        let stored = self.definitions.event(id);
        let old_event = stored
            .filter(|_| (has_job || has_queued) && self.features().supersedes_due_times())
            .map(|it| it.event.clone());
        let outcome = edit(self)?;
        if let Some((old_event, stored)) = old_event.zip(self.definitions.event(id)) {
            // An edit that omits a trigger stores it in another position.
            let new = self.definitions.event_attributes(id);
            let has_same_attributes =
                old.len() == new.len() && old.iter().all(|it| new.contains(it));
            if old_event != stored.event || !has_same_attributes {
                self.mark_scheduled_jobs_outdated(id, has_queued);
            }
        }
        let is_enabled = is_enabled(self);
        let (old, new) = (EventTriggers::of(&old), self.definitions.event_triggers(id));
        if old.notify != new.notify {
            if let Some(target) = old.notify {
                (self.triggers).change_notifications(target, |state| state.sources -= 1);
            }
            if let Some(target) = new.notify {
                (self.triggers).change_notifications(target, |state| state.sources += 1);
            }
        }
        let is_same = (old.schedule, old.time_zone) == (new.schedule, new.time_zone);
        if new.schedule.is_empty() {
            self.triggers.remove_schedule(&Arc::from(id));
        } else if !is_same || was_enabled != is_enabled {
            self.restart_schedule(id, is_enabled);
        }
        Ok(outcome)
    }

    /// Updates the records that wait for a job of this event, and reports its failure.
    pub(super) fn end_triggered(&mut self, number: JobNumber, event: &Arc<str>) {
        self.end_scheduled_job(number, event);
        self.end_notification(number, event);
        self.report_failure(number, event);
        self.mark_failure_of_step(number);
    }

    /// The leader draws the ID at random, so it draws another after this error.
    fn check_unused_id(&self, id: &str) -> Result<(), Refusal> {
        check_id("id", id).map_err(Refusal::Invalid)?;
        match self.jobs.holder_of_id(id, &self.header) {
            Some(_) => Err(Refusal::IdConflict),
            None => Ok(()),
        }
    }

    /// Submits a job for a worker, or a run, with the owner and tenant that its event names (S201).
    fn submit_triggered(
        &mut self,
        mut request: JobRequest,
        attributes: Vec<Attribute>,
        context: &mut ApplyContext,
    ) -> Result<JobNumber, Refusal> {
        // Nobody would hold the job of a workflow that needs a caller, so this makes its submission invalid.
        request.executor = Some(Executor::Worker);
        let event = request.event.as_deref().unwrap_or_default();
        let (owner, attributes) = self
            .definitions
            .event_triggers(event)
            .for_submission(attributes);
        let submission = Submission::new(&request, &attributes);
        let sender = Sender::for_owner(owner);
        self.create_job(&submission, fingerprint(&submission), sender, context)
    }
}
