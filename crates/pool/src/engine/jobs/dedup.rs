//! Lets a launch join a waiting job that has the same `dedup_key` (S101).
//!
//! The launch leaves a finished row under its own id, so that a retry or a read by that id finds the
//! job that it joined, even after that has started.

use crate::collections::violations::Required;
use crate::engine::Pool;
use crate::engine::context::ApplyContext;
use crate::model::attribute::Attribute;
use crate::model::command::Launch;
use crate::model::job::{End, Job, JobNumber, State};
use crate::model::submission::Submission;
use crate::parts::jobs::NewJob;
use alloc::boxed::Box;
use alloc::sync::Arc;

impl Pool {
    /// Gives a waiting job the time and priority of a launch that joined it, where those are more
    /// urgent.
    pub(super) fn expedite(
        &mut self,
        joined: JobNumber,
        launch: &Launch,
        context: &mut ApplyContext,
    ) {
        if !self.features().expedites_for_duplicates() {
            return;
        }
        let definition = self.resolver().definition_of(launch, None).ok();
        let priority = definition.map(|definition| definition.priority(launch));
        let Some((job, priority)) = self.jobs.get(joined).zip(priority).required() else {
            return;
        };
        let wanted = self.now().plus_s(launch.delay_s.unwrap_or(0));
        let is_due_later = matches!(job.state, State::Delayed { due } if due > wanted);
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

    /// Records that a launch joined `joined`.
    pub(super) fn store_duplicate(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        owner: Option<Arc<str>>,
        joined: JobNumber,
    ) {
        let Some(spec) = self.jobs.get(joined).map(|job| job.terms).required() else {
            return;
        };
        let mut job = Job::new(&submission.launch.id, spec, fingerprint, self.now());
        job.parent = submission.launch.parent.clone().map(Box::new);
        job.state = State::Ended(End::immediate(self.now()));
        let new = NewJob {
            job,
            owner,
            options: None,
            params: None,
            attributes: &[Attribute::DuplicateOf(joined)],
        };
        self.jobs.insert(new, &mut self.header);
    }
}
