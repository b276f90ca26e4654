//! Submits the steps of runs, and stops and ends the runs (S207–S209).
//!
//! A step's job is submitted in the same command that enters it in the run's record. A submission that is
//! repeated, or that a deposed leader computed, therefore finds the step no longer due.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::attribute::Attribute;
use crate::model::children::CHILDREN_EVICTED;
use crate::model::command::{JobRequest, Parent};
use crate::model::job::{JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Reason, Refusal};
use crate::model::submission::Submission;
use crate::model::time::Instant;
use crate::model::workflow::{Run, Step, StepEnd, StepRequest, StepState};
use crate::parts::jobs::fingerprint;

/// The exit code of a run with a step that did not succeed.
pub(super) const CODE_STEP_FAILED: i32 = 1;

/// A delay needs an end, so a step is delayed again after this long if its workflow is still paused.
const PAUSE_DELAY_S_MAX: u64 = 7 * 86_400;

impl ClusterState {
    /// A submission that is rejected fails the step, so the outcome is then `Done`. Only a full cluster leaves it due.
    pub(crate) fn submit_step(
        &mut self,
        request: &StepRequest,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let id = request.step;
        let is_due = self.jobs.due_steps(id.run).any(|due| due == id)
            && self.gates().pause_of_run(id.run).is_none();
        let Some(step) = self.jobs.step(id).filter(|_| is_due) else {
            let fault = InvalidField::new("step", id.node, "a step that is due");
            return Err(Refusal::Invalid(fault));
        };
        if let Some(paused) = step.job.as_ref().map(|link| link.number) {
            self.fall_due(paused, context);
            return Ok(PendingOutcome::first(paused));
        }
        self.check_unused_id(&request.job)?;
        let workflow = self.jobs.event_of(id.run);
        if self.features().bounds_workflows()
            && workflow.is_some_and(|it| !self.jobs.has_room_for_step(it, &self.header))
        {
            return Err(Refusal::ClusterFull);
        }
        let found = self.request_of_step(request).required();
        let (job_request, mut attributes) = found.ok_or(Refusal::UnknownJob)?;
        if let Some(earlier) = self.jobs.step_output(id).and_then(|output| output.parent) {
            let Some((fan_out, _)) = self.jobs.own_fan_out(earlier) else {
                let end = StepEnd::without_job(CHILDREN_EVICTED.into(), self.now());
                self.jobs.set_step_state(id, StepState::Ended(end));
                return Ok(PendingOutcome::Plain(Outcome::Done));
            };
            attributes.push(Attribute::FanOut(fan_out));
        }
        let submission = Submission::new(&job_request, &attributes);
        let owner = self.jobs.owner(id.run).cloned();
        let sender = Sender::for_owner(owner);
        match self.create_job(&submission, fingerprint(&submission), sender, context) {
            Ok(number) => Ok(PendingOutcome::first(number)),
            Err(Refusal::ClusterFull) => Err(Refusal::ClusterFull),
            Err(refusal) => {
                let end = StepEnd::of_refusal(&refusal, self.now());
                self.jobs.set_step_state(id, StepState::Ended(end));
                Ok(PendingOutcome::Plain(Outcome::Done))
            }
        }
    }

    /// A step's submission, with all that it inherits from its run except the owner.
    fn request_of_step(&self, request: &StepRequest) -> Option<(JobRequest, Vec<Attribute>)> {
        let id = request.step;
        let (run, targets) = (self.jobs.get(id.run)?, &self.jobs.step(id)?.targets);
        let node = self.jobs.spec(run.spec)?.nodes.get(id.position())?;
        let job_request = JobRequest {
            id: request.job.clone(),
            parent: Some(Parent {
                job: Box::from(&*run.id),
                node: node.id.clone(),
            }),
            priority: Some(run.priority),
            params: request.params.clone(),
            targets: (!targets.is_empty()).then(|| targets.clone()),
            ..JobRequest::default()
        };
        let inherited = self
            .jobs
            .attributes(id.run)
            .iter()
            .filter(|it| it.is_inherited());
        let of_event = || {
            let tenant = self.definitions.event_triggers(node.event.as_ref()?).tenant;
            tenant
                .filter(|_| self.features().steps_have_event_tenant())
                .map(Arc::from)
        };
        let tenant = self
            .jobs
            .job_options(id.run)
            .tenant
            .clone()
            .or_else(of_event);
        let own = [Attribute::Step(id), Attribute::Borrows(Arc::clone(&run.id))];
        let attributes = inherited.cloned().chain(tenant.map(Attribute::Tenant));
        let event_pool = (self.definitions)
            .uses_event_pool(node, self.jobs.attributes(id.run), &self.header)
            .then_some(Attribute::EventPool);
        Some((
            job_request,
            attributes.chain(own).chain(event_pool).collect(),
        ))
    }

    /// Delays a step that is in no queue, so that it holds nothing while its workflow is paused.
    pub(in crate::engine) fn pause_step(
        &mut self,
        number: JobNumber,
        pause_end: Instant,
        context: &mut ApplyContext,
    ) {
        let due = pause_end.min(self.now().plus_s(PAUSE_DELAY_S_MAX));
        self.job_quotas().end_loans(number);
        self.jobs.pause_step(number, due, self.now());
        self.notify(number, context);
    }

    /// Cancels the steps of the runs that were told to stop, and ends the runs that have none left.
    ///
    /// The commands only record these changes, because they may be in the middle of a list of jobs.
    pub(in crate::engine) fn advance_runs(&mut self, context: &mut ApplyContext) {
        while let Some(number) = self.jobs.next_changed_run() {
            let Some(State::Active(attempt)) = self.jobs.get(number).map(|job| &job.state) else {
                continue;
            };
            let stop = attempt.stop;
            if stop.is_some() {
                self.cancel_steps(number, false, context);
            }
            let (Some(run), Some(job)) = (self.jobs.run(number), self.jobs.get(number)) else {
                continue;
            };
            if run.unfinished_jobs().next().is_some()
                || self.jobs.due_steps(number).next().is_some()
            {
                continue;
            }
            let has_finished = self.features().credits_finished_runs()
                && run.steps.iter().all(Step::has_succeeded);
            let failure = run.failure(&self.jobs.interned(job).spec.nodes, self.features());
            let (result, description) = match (stop, failure) {
                (Some(_), _) if has_finished => {
                    self.jobs.finish_despite_stop(number, self.now());
                    self.end(number, Ok(0), "".into(), context);
                    continue;
                }
                (Some(reason), _) => (Err(reason), "".into()),
                (None, Some(failure)) => (Ok(CODE_STEP_FAILED), failure.into()),
                (None, None) => (Ok(0), "".into()),
            };
            // Whoever cancels a step does not want a retry of the workflow to start it again.
            if stop.is_none() && run.has_cancelled_step() {
                self.jobs.add_attribute(number, Attribute::NoRetry);
            }
            self.end(number, result, description, context);
        }
    }

    /// Marks a run that has ended because of a step which is itself an open failure (S235).
    pub(super) fn mark_failure_of_step(&mut self, number: JobNumber) {
        let state = self.jobs.get(number).map(|job| &job.state);
        let has_failed =
            matches!(state, Some(State::Ended(end)) if end.result == Ok(CODE_STEP_FAILED));
        if has_failed
            && self.features().reports_failures_once()
            && self.jobs.failed_steps(number).next().is_some()
        {
            self.jobs.add_attribute(number, Attribute::FailedInStep);
        }
    }

    /// Ends the active steps of a run without waiting for their workers, which then ends the run (S117).
    pub(in crate::engine) fn force_cancel_run(
        &mut self,
        run: JobNumber,
        context: &mut ApplyContext,
    ) {
        self.stop(run, Reason::Cancelled, context);
        self.cancel_steps(run, true, context);
    }

    fn cancel_steps(&mut self, run: JobNumber, is_forced: bool, context: &mut ApplyContext) {
        let record = self.jobs.run(run).into_iter();
        let always = self.jobs.always_steps(run);
        let is_spared = |job| {
            let step = self.jobs.step_id(job);
            always.is_cleaning_up && step.is_some_and(|it| always.contains(it.position()))
        };
        let jobs = record.flat_map(Run::unfinished_jobs);
        for job in Vec::from_iter(jobs.filter(|job| !is_spared(*job))) {
            // The copy of a dry run may lack the job.
            let _ = self.cancel_job(job, is_forced, context);
        }
    }
}
