//! Lets a submission join a waiting job that has the same `dedup_key`, or replace it (S101, S186, S189–S192).
//!
//! A submission that joins leaves a finished row under its own id, so that a retry or a read by that id finds the
//! job that it joined, even after that has started.

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::engine::access::Sender;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::command::JobRequest;
use crate::model::job::{Attempt, End, Job, JobNumber, Note, State};
use crate::model::outcome::{Reason, Refusal};
use crate::model::rerun::JobLink;
use crate::model::submission::Submission;
use crate::parts::gates::Applicant;
use crate::parts::jobs::NewJob;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl ClusterState {
    /// Gives a waiting job the time and priority of a submission that joined it, where those are more
    /// urgent.
    pub(super) fn expedite(
        &mut self,
        joined: JobNumber,
        request: &JobRequest,
        context: &mut ApplyContext,
    ) {
        if !self.features().expedites_for_duplicates() {
            return;
        }
        let definition = self.resolver().definition_of(request, None).ok();
        let priority = definition.map(|definition| definition.priority(request));
        let Some((job, priority)) = self.jobs.get(joined).zip(priority).required() else {
            return;
        };
        let wanted = self.now().plus_s(request.delay_s.unwrap_or(0));
        // Each submission would otherwise spend a retry at once.
        let keeps_backoff = job.retries > 0 && self.features().has_event_controls();
        let is_due_later =
            !keeps_backoff && matches!(job.state, State::Delayed { due } if due > wanted);
        if priority > job.priority {
            let queued_in = job.pool.filter(|_| job.state == State::Queued);
            if let Some(pool) = queued_in {
                self.scopes().dequeue(joined, pool);
            }
            self.jobs.set_priority(joined, priority);
            if let Some(pool) = queued_in {
                self.scopes().enqueue(joined, pool);
            }
        }
        if !is_due_later {
            return;
        }
        self.jobs.bring_forward(joined, wanted);
        if wanted == self.now() {
            self.fall_due(joined, context);
        } else {
            self.notify(joined, context);
        }
    }

    /// Creates the job of a submission with `replace`, which then replaces the others with its key.
    pub(super) fn replace(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        sender: Sender,
        actor: &str,
        context: &mut ApplyContext,
    ) -> Result<JobNumber, Refusal> {
        let resolver = self.resolver();
        let (replaced, since) = (
            resolver.jobs_to_replace(submission),
            resolver.waiting_since(submission),
        );
        let bounded = resolver.with_bounded_delay(submission, self.now());
        let submission = Submission::new(
            bounded.as_ref().unwrap_or(submission.request),
            submission.attributes,
        );
        let new = self.create_job(&submission, fingerprint, sender, context)?;
        // If admission has aborted the new job, the old ones are all that is left of the work.
        let is_admitted = self.jobs.is_unfinished(new);
        let Some(link) = self.jobs.link_to(new).filter(|_| is_admitted) else {
            return Ok(new);
        };
        if let Some(since) = since.filter(|_| self.jobs.is_waiting(new)) {
            self.jobs.add_attribute(new, Attribute::WaitingSince(since));
        }
        for old in replaced {
            self.mark_replaced(old, &link, actor, context);
        }
        if self.features().supersedes_failures() {
            self.jobs.supersede_with(link);
        }
        Ok(new)
    }

    /// Queues a new job in the place of one that it replaces, which leaves its queue (S189).
    pub(super) fn take_place(
        &mut self,
        old: &Applicant,
        new: JobNumber,
        context: &mut ApplyContext,
    ) {
        self.jobs.inherit_place(old.number(), new);
        let Some(job) = self.gates().applicant(new).required() else {
            return;
        };
        if job.queue == old.queue {
            self.scheduler().swap_queued(old.number(), &job);
        } else {
            self.scopes().dequeue(old.number(), old.pool);
            self.scopes().enqueue(new, job.pool);
        }
        let blocked = self.waiters_view().closed_gate(&job);
        let note = blocked.map_or(Note::QueuedBehind, |blocked| Note::Queued(blocked.reason()));
        self.jobs.log(new, note, self.now());
        self.notify(new, context);
    }

    /// Cancels a waiting job, or lets a running one have no further attempt.
    fn mark_replaced(
        &mut self,
        old: JobNumber,
        new: &JobLink,
        actor: &str,
        context: &mut ApplyContext,
    ) {
        if let Some(job) = self.jobs.get(old).required() {
            let draft = self.auditor().draft_replacement_record(&job.id, &new.id);
            self.access
                .store_audit_record(actor, draft, None, context.index, &mut self.header);
        }
        self.jobs
            .add_attribute(old, Attribute::ReplacedBy(new.clone()));
        self.jobs
            .log(old, Note::Replaced(Arc::clone(&new.id)), self.now());
        if self.jobs.is_place_taken(old) {
            self.cancel_replaced(old, None, context);
        } else if self.jobs.is_waiting(old) {
            self.end(old, Err(Reason::Cancelled), "".into(), context);
        }
    }

    /// Ends a replaced job that is in no queue: its place was taken, or its start was undone. It could
    /// otherwise run after its replacement.
    pub(super) fn cancel_replaced(
        &mut self,
        number: JobNumber,
        attempt: Option<Box<Attempt>>,
        context: &mut ApplyContext,
    ) {
        if let Some(interned) = self.jobs.get(number).map(|job| self.jobs.interned(job)) {
            let result = Err(Reason::Cancelled);
            self.finish(number, &interned, result, "".into(), attempt, context);
        }
    }

    /// Records that a submission joined `joined`.
    pub(super) fn store_duplicate(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        owner: Option<Arc<str>>,
        joined: JobNumber,
    ) {
        let Some(spec) = self.jobs.get(joined).map(|job| job.spec).required() else {
            return;
        };
        let mut job = Job::new(&submission.request.id, spec, fingerprint, self.now());
        job.parent = submission.request.parent.clone().map(Box::new);
        job.state = State::Ended(End::immediate(self.now()));
        let mut attributes = Vec::from([Attribute::DuplicateOf(joined)]);
        if submission.attributes.contains(&Attribute::ChosenId) {
            attributes.push(Attribute::ChosenId);
            // The ID is free once the joined job is evicted, so that one must stay as long (S220).
            if !self.jobs.attributes(joined).contains(&Attribute::ChosenId) {
                self.jobs.add_attribute(joined, Attribute::ChosenId);
            }
        }
        let new = NewJob {
            job,
            owner,
            options: None,
            params: None,
            attributes: &attributes,
        };
        self.jobs.insert(new, &mut self.header);
    }
}
