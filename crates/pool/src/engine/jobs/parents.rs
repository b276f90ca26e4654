//! Adds children to an attempt, makes its job wait for them, and finishes it when they have ended (S239–S242).

use alloc::boxed::Box;
use alloc::format;

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::model::children::{
    CHILD_DEPTH_MAX, CHILDREN_MAX, CHILDREN_PER_COMMAND_MAX, ChildId, ChildState, FanOutId, Spawn,
};
use crate::model::command::DESCRIPTION_BYTES_MAX;
use crate::model::failure_summary::Summary;
use crate::model::job::{End, JobNumber, State};
use crate::model::limits::InvalidField;
use crate::model::memory::child_bytes;
use crate::model::outcome::{JobOutcome, JobStatus, Outcome, Reason, Refusal};
use crate::model::refund::RefundCause;
use crate::model::validation::tail;
use crate::parts::jobs::{FanOutWork, Jobs};
use crate::schema::header::Header;

/// The exit code of a parent with a child that did not succeed, or that the cluster did not receive.
const CODE_CHILD_FAILED: i32 = 1;

impl ClusterState {
    pub(in crate::engine) fn spawn(&mut self, spawn: &Spawn) -> Result<Outcome, Refusal> {
        let (job, attempt) = (
            self.attempt_of(&spawn.job, spawn.attempt, None)?,
            spawn.attempt,
        );
        match self.jobs.get(job).map(|job| &job.state) {
            Some(State::Active(running)) if running.worker.is_some() => {}
            Some(State::Active(_)) => {
                let fault = InvalidField::new("id", "a permit", "a job that a worker runs");
                return Err(Refusal::Invalid(fault));
            }
            Some(State::Starting(_)) => return Err(Refusal::NotActive),
            _ => return Err(Refusal::Final),
        }
        let id = FanOutId { job, attempt };
        let known = self.jobs.fan_out(id).map_or(0, |it| it.counts.total);
        let Some(repeated) = known.checked_sub(spawn.offset) else {
            let allowed = format!("at most {known}, the number of children so far");
            return Err(Refusal::Invalid(InvalidField::new(
                "offset",
                spawn.offset,
                allowed,
            )));
        };
        let new = spawn.children.get(repeated as usize..).unwrap_or_default();
        if !new.is_empty() {
            let bytes = new.iter().map(|request| child_bytes(request)).sum();
            check_room(&self.jobs, job, (known, new.len()), bytes, &self.header)
                .map_err(Refusal::Invalid)?;
            self.jobs.add_children(id, spawn.first_id, new);
        }
        Ok(Outcome::Done)
    }

    /// Fails an attempt whose children did not all arrive.
    pub(super) fn fail_for_children(
        &mut self,
        number: JobNumber,
        spawned: u32,
        received: u32,
        description: &str,
        context: &mut ApplyContext,
    ) {
        let error =
            format!("the attempt spawned {spawned} children, but the cluster has {received}");
        let description = with_last_line(description, &error);
        self.end(number, Ok(CODE_CHILD_FAILED), description, context);
    }

    /// Releases a parent's successful attempt, and lets its children start.
    pub(super) fn await_children(
        &mut self,
        number: JobNumber,
        id: FanOutId,
        description: Box<str>,
        context: &mut ApplyContext,
    ) {
        self.forbid_retries_above(number, true);
        self.jobs.open_fan_out(id, self.now());
        let attempt = self
            .release(number, RefundCause::Ended)
            .map(|it| it.attempt);
        self.job_quotas().unnest(number);
        let end = self.end_of(Ok(0), description, attempt.as_deref());
        self.jobs.await_children(number, end);
        self.notify_with_worker(number, attempt.and_then(|it| it.worker), context);
    }

    /// Cancels a child of a waiting parent, or its job if it was submitted after the leader had selected it.
    pub(in crate::engine) fn cancel_child(
        &mut self,
        id: ChildId,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let fan_out = self.jobs.fan_out(id.fan_out).filter(|it| it.is_awaited());
        let (fan_out, child) = fan_out.zip(self.jobs.child(id)).ok_or(Refusal::Final)?;
        if let (ChildState::Submitted, Some(job)) = (&child.state, child.job) {
            return self.cancel_job(job, false, context);
        }
        if !child.awaits_submission(fan_out.round) {
            return Err(Refusal::Final);
        }
        let job = fan_out.job_id(fan_out.round, id.position).into();
        self.jobs.cancel_unsubmitted_child(id, self.now());
        let reason = Reason::Cancelled;
        Ok(PendingOutcome::Plain(Outcome::Job(JobOutcome {
            job,
            status: JobStatus::Aborted { reason },
            repeated: false,
        })))
    }

    /// Applies the fan-outs' phases to their children, and finishes the parents that have none left.
    pub(super) fn advance_fan_outs(&mut self, context: &mut ApplyContext) {
        while context.child_budget > 0
            && let Some(id) = self.jobs.first_unsettled_fan_out()
        {
            context.child_budget -= 1;
            match self.jobs.advance_fan_out(id, self.now()) {
                Some(FanOutWork::CancelJob { job, is_forced }) => {
                    self.cancel_job(job, is_forced, context).ok().required();
                }
                Some(FanOutWork::FinishParent(parent)) => self.finish_parent(id, parent, context),
                None => {}
            }
        }
    }

    /// A parent that fails here uses no retry, because its own work has succeeded.
    fn finish_parent(&mut self, id: FanOutId, number: JobNumber, context: &mut ApplyContext) {
        self.jobs.close_fan_out(id);
        let waiting = self.jobs.get(number).and_then(|job| match &job.state {
            State::AwaitsChildren(own) => Some((self.jobs.interned(job), End::clone(own))),
            _ => None,
        });
        let Some(((interned, mut end), fan_out)) = waiting.zip(self.jobs.fan_out(id)).required()
        else {
            return;
        };
        end.at = self.now();
        let commonest = self.jobs.child_failures(number).first().copied();
        let error = commonest.and_then(|(_, child)| self.jobs.child(child)?.end()?.error.as_ref());
        if let Some(error) = error.filter(|_| end.result.is_ok()) {
            let line = Summary::Children(fan_out.counts).line(error, self.features());
            end.result = Ok(CODE_CHILD_FAILED);
            end.description = with_last_line(&end.description, &line);
        }
        self.finish_with(number, &interned, end, None, context);
    }
}

/// Checks that a job which has `known` children may have `added` more, of this size.
fn check_room(
    jobs: &Jobs,
    job: JobNumber,
    (known, added): (u32, usize),
    bytes: u64,
    header: &Header,
) -> Result<(), InvalidField> {
    let total = known as usize + added;
    let depth = (jobs.enclosing_jobs(job)).filter(|it| jobs.run(*it).is_none());
    let allowed = if added > CHILDREN_PER_COMMAND_MAX as usize {
        format!("at most {CHILDREN_PER_COMMAND_MAX} at a time")
    } else if total > CHILDREN_MAX as usize {
        format!("at most {CHILDREN_MAX} for one job")
    } else if depth.count() >= CHILD_DEPTH_MAX {
        format!("none, because children nest at most {CHILD_DEPTH_MAX} levels deep")
    } else if known == 0 && !jobs.has_room_for_parent(job, header) {
        "none for now, because the event's parents take as much of `unfinished_max` as is free"
            .into()
    } else if !jobs.has_memory_for_children(job, bytes, header) {
        "fewer or smaller ones, because an event's children may take only as much of the memory budget as is free".into()
    } else {
        return Ok(());
    };
    Err(InvalidField::new(
        "children",
        format!("{total} children"),
        allowed,
    ))
}

/// The last line of a description is its job's error (S127).
fn with_last_line(description: &str, line: &str) -> Box<str> {
    let output = description.trim_end_matches('\n');
    let separator = if output.is_empty() { "" } else { "\n" };
    tail(&format!("{output}{separator}{line}"), DESCRIPTION_BYTES_MAX).into()
}
