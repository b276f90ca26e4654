//! Lets a launch join a waiting job that has the same `dedup_key` (S101).
//!
//! The launch leaves a finished row under its own id, so that a retry or a read by that id finds the
//! job that it joined, even after that has started.

use crate::collections::digest::hash_of;
use crate::engine::context::ApplyContext;
use crate::model::access::BOOTSTRAP;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::Launch;
use crate::model::job::{End, JobNumber, State};
use crate::model::outcome::Refusal;
use crate::model::retention::Tier;
use crate::model::submission::Submission;
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::sync::Arc;

/// The owner, event and key that duplicates share.
type Identity<'a> = (Option<&'a str>, &'a str, &'a str);

impl Pool {
    fn dedup_identity(&self, number: JobNumber) -> Option<Identity<'_>> {
        let key = find_attribute!(self.job_attributes(number), DedupKey)?;
        let terms = self.terms.get(&self.jobs.get(&number)?.terms)?;
        Some((self.job_owner(number), terms.event.as_deref()?, &**key))
    }

    /// Indexes the key of a job if it may be waiting and is, and otherwise removes it.
    pub(super) fn track_dedup_key(&mut self, number: JobNumber, may_wait: bool) {
        let Some(identity) = self.dedup_identity(number) else {
            return;
        };
        let entry = (hash_of(&identity), number);
        let state = self.jobs.get(&number).map(|job| &job.state);
        if may_wait && matches!(state, Some(State::Queued | State::Delayed { .. })) {
            self.index.dedup_keys.insert(entry);
        } else {
            self.index.dedup_keys.remove(&entry);
        }
    }

    /// The oldest waiting job that this owner's launch would join.
    pub(crate) fn waiting_twin(
        &self,
        submission: &Submission<'_>,
        owner: Option<&str>,
    ) -> Result<Option<JobNumber>, Refusal> {
        let Some(key) = find_attribute!(submission.attributes, DedupKey) else {
            return Ok(None);
        };
        let launch = submission.launch;
        launch
            .check(self.header.settings.params_bytes_max)
            .and_then(|()| submission.check_attributes())
            .map_err(Refusal::Invalid)?;
        self.definition_of(launch, None)?;
        let identity = (owner, launch.event.as_deref().unwrap_or_default(), &**key);
        let hash = hash_of(&identity);
        let alike = (hash, JobNumber(0))..=(hash, JobNumber(u64::MAX));
        let mut numbers = self.index.dedup_keys.range(alike).map(|(_, it)| *it);
        Ok(numbers.find(|it| self.dedup_identity(*it) == Some(identity)))
    }

    /// The owner of the key that a launch names. In the copy of a dry run, the sender has none.
    pub(crate) fn owner_of_sender(&self, attributes: &[Attribute]) -> Option<&str> {
        let id = find_attribute!(attributes, Key).filter(|_| !self.is_partial)?;
        match &**id {
            BOOTSTRAP => Some(BOOTSTRAP),
            id => Some(&*self.key(id)?.key.owner),
        }
    }

    /// The id of the job that a launch has joined or would join, instead of creating one (S101).
    #[must_use]
    pub fn duplicate_of(&self, submission: &Submission<'_>) -> Option<&str> {
        find_attribute!(submission.attributes, DedupKey)?;
        let owner = self.owner_of_sender(submission.attributes);
        let twin = match self.holder_of_id(&submission.launch.id) {
            Some(known) => *find_attribute!(self.job_attributes(known), DuplicateOf)?,
            None => self.waiting_twin(submission, owner).ok()??,
        };
        Some(&*self.jobs.get(&twin)?.id)
    }

    /// Gives a waiting job the time and priority of a launch that joined it, where those are more
    /// urgent.
    pub(super) fn expedite(
        &mut self,
        twin: JobNumber,
        launch: &Launch,
        context: &mut ApplyContext,
    ) {
        if !self.features().expedites_for_duplicates() {
            return;
        }
        let definition = self.definition_of(launch, None).ok();
        let priority = definition.map(|definition| definition.priority(launch));
        let (Some(job), Some(priority)) = (self.jobs.get(&twin), priority) else {
            return;
        };
        let wanted = self.now().plus_s(launch.delay_s.unwrap_or(0));
        let later = match job.state {
            State::Delayed { due } if due > wanted => Some(due),
            _ => None,
        };
        if priority > job.priority {
            let queued_in = job.pool.filter(|_| job.state == State::Queued);
            queued_in.inspect(|pool| self.dequeue(twin, *pool));
            self.jobs.change(&twin, |job| job.priority = priority);
            if let Some(pool) = queued_in {
                self.enqueue(twin, pool);
            }
        }
        let Some(due) = later else { return };
        self.index.delayed.remove(&(due, twin));
        self.jobs.change(&twin, |job| {
            job.state = State::Delayed { due: wanted };
            // An abort at the earlier time would lose the run that was due later, so it waits.
            job.put_back = true;
        });
        if wanted == self.now() {
            self.fall_due(twin, context);
        } else {
            self.index.delayed.insert((wanted, twin));
            self.notify(twin, context);
        }
    }

    /// Records that a launch joined `twin`.
    pub(super) fn store_duplicate(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        owner: Option<Arc<str>>,
        twin: JobNumber,
    ) {
        let Some(terms) = self.jobs.get(&twin).map(|job| job.terms) else {
            return;
        };
        self.free_id(&submission.launch.id);
        self.header.last.job += 1;
        let (number, now) = (JobNumber(self.header.last.job), self.now());
        let interned = self.acquire_spec(terms);
        let mut job = self.new_job(submission.launch, fingerprint, terms, &interned);
        job.state = State::Ended(Box::new(End {
            at: now,
            result: Ok(0),
            description: "".into(),
            last: None,
        }));
        self.index.job_ids.insert(hash_of(&*job.id), number);
        self.jobs.insert(number, job);
        self.store_job_attributes(number, owner, &[Attribute::DuplicateOf(twin)]);
        self.index.finished.insert(Tier::Ordinary, (now, number));
        self.add_usage(number);
    }
}
