//! Creates jobs from launch requests, and admits them now or after their delay.

use crate::collections::digest::hash_of;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::engine::idempotency::fingerprint;
use crate::engine::resolve::Definition;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, Launch};
use crate::model::definitions::{Event, ResolveLimits};
use crate::model::job::{
    Difference, Job, JobNumber, Lease, Note, ScopeNumber, State, TermsNumber, Unresolved,
};
use crate::model::job_spec::Terms;
use crate::model::outcome::{Reason, Refusal};
use crate::model::queue_order::order;
use crate::model::submission::Submission;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::interner::InternedSpec;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    pub(crate) fn launch(
        &mut self,
        submission: &Submission<'_>,
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let owner = self.authorize_sender(submission)?;
        let fingerprint = fingerprint(submission);
        if let Some(row) = self.holder_of_id(&submission.launch.id) {
            return self
                .repeated_job(row, fingerprint)
                .map(PendingOutcome::repeated);
        }
        if let Some(original) = find_attribute!(submission.attributes, RetryOf) {
            return self.rerun(submission, original.number, (fingerprint, owner), context);
        }
        if let Some(twin) = self.waiting_twin(submission, owner.as_deref())? {
            self.store_duplicate(submission, fingerprint, owner, twin);
            self.expedite(twin, submission.launch, context);
            return Ok(PendingOutcome::first(twin));
        }
        self.create_job(submission, fingerprint, owner, context)
            .map(PendingOutcome::first)
    }

    /// Creates and admits the job of an authorized launch whose id is free.
    pub(super) fn create_job(
        &mut self,
        submission: &Submission<'_>,
        fingerprint: u64,
        owner: Option<Arc<str>>,
        context: &mut ApplyContext,
    ) -> Result<JobNumber, Refusal> {
        let Submission {
            launch, options, ..
        } = submission;
        let definition = self.check_launch(submission, None)?;
        self.check_sender_room(submission.attributes)?;
        let borrows = find_attribute!(submission.attributes, Borrows).is_some();
        if borrows || !options.costs.is_empty() {
            // Checks the costs and the lender against the limits before anything is stored.
            self.resolve_launch(submission, None)?;
        }
        let event = definition.event;
        let late = definition.is_late(launch);
        let priority = definition.priority(launch);
        let timeout_s = self.queue_timeout_of(submission, event);
        let unresolved = late.then(|| {
            let node = definition
                .node
                .map(|node| node.limits.clone())
                .unwrap_or_default();
            Box::new(Unresolved {
                launch: launch.limits.clone(),
                node,
            })
        });
        let terms = match self.cached_spec(submission, &definition) {
            Some(known) => known,
            None => {
                let mut terms = self.resolve_spec(submission, &definition)?;
                if late {
                    terms.limits.clear();
                }
                self.intern(terms, submission)
            }
        };
        self.header.stats.launched += 1;
        self.header.last.job += 1;
        let number = JobNumber(self.header.last.job);
        let interned = self.acquire_spec(terms);
        let mut job = self.new_job(launch, fingerprint, terms, &interned);
        (job.priority, job.unresolved) = (priority, unresolved);
        let pool = self.create(number, job, &interned);
        self.store_params(number, launch, &interned.terms);
        // Only a job with options can be in a queue other than its pool's.
        let options = (borrows || !options.is_default()).then(|| Arc::new(options.clone()));
        if let Some(options) = &options {
            self.job_options.insert(number, Arc::clone(options));
        }
        let delay_s = launch.delay_s.unwrap_or(0);
        if timeout_s.is_some() {
            let mut attributes = submission.attributes.to_vec();
            attributes.retain(|it| !matches!(it, Attribute::QueueTimeout(_)));
            attributes.extend(self.timeout_attributes(timeout_s, delay_s));
            self.store_job_attributes(number, owner, &attributes);
        } else {
            self.store_job_attributes(number, owner, submission.attributes);
        }
        self.add_usage(number);
        match (delay_s, pool) {
            (0, Some(pool)) => {
                let spec = interned
                    .has_own_pool(launch.parent.as_ref())
                    .then_some(terms);
                let arrival = Applicant {
                    may_wait: timeout_s != Some(0),
                    ..self.new_applicant(pool, interned, options, spec, order(priority, number))
                };
                self.consider_now(&arrival.with_attributes(submission.attributes), context);
            }
            // A job without a pool resolves its limits when it is due.
            (delay_s, _) => self.delay(number, delay_s, context),
        }
        Ok(number)
    }

    /// The cached spec for a launch that inherits everything. Definition changes clear the cache.
    fn cached_spec(
        &self,
        submission: &Submission<'_>,
        definition: &Definition<'_>,
    ) -> Option<TermsNumber> {
        let event = definition
            .event
            .filter(|event| is_plain(submission, event))?;
        let known = self.index.plain.get(&event.id)?;
        self.index.interner.get(*known).map(|_| *known)
    }

    /// Interns a spec, and caches it if the launch inherits everything from its event.
    fn intern(&mut self, terms: Terms, submission: &Submission<'_>) -> TermsNumber {
        let event = terms
            .event
            .as_ref()
            .and_then(|event| self.events.get(event));
        let plain = event.filter(|stored| is_plain(submission, &stored.event));
        let plain = plain.map(|stored| stored.event.id.clone());
        let number = self.spec_number(terms);
        self.index.plain.extend(plain.map(|event| (event, number)));
        number
    }

    pub(super) fn acquire_spec(&mut self, terms: TermsNumber) -> Arc<InternedSpec> {
        match self.index.interner.acquire_spec(terms) {
            Some(interned) => interned,
            None => unreachable!("a spec is interned before its first use"),
        }
    }

    pub(super) fn spec_number(&mut self, terms: Terms) -> TermsNumber {
        if let Some(number) = self.index.interner.find(&terms) {
            return number;
        }
        self.header.last.terms += 1;
        let number = TermsNumber(self.header.last.terms);
        let terms = Arc::new(terms);
        self.terms.insert(number, Arc::clone(&terms));
        self.index.interner.insert(number, terms);
        number
    }

    pub(super) fn new_job(
        &self,
        launch: &Launch,
        fingerprint: u64,
        terms: TermsNumber,
        interned: &InternedSpec,
    ) -> Job {
        Job {
            id: Arc::from(&*launch.id),
            terms,
            pool: None,
            priority: 0,
            put_back: false,
            attempt: 0,
            timeouts: 0,
            retries: 0,
            fingerprint,
            launched_at: self.now(),
            state: State::Queued,
            parent: launch.parent.clone().map(Box::new),
            lease: self.first_lease(launch, interned),
            unresolved: None,
            meta: Vec::new(),
        }
    }

    /// The initial lease, if the caller executes the job (S46).
    fn first_lease(&self, launch: &Launch, interned: &InternedSpec) -> Option<Box<Lease>> {
        if interned.terms.executor != Executor::Caller || interned.is_take {
            return None;
        }
        let own = u64::from(self.header.settings.lease_s);
        Some(self.new_lease(u32::try_from(launch.lease_s.unwrap_or(own)).unwrap_or(u32::MAX)))
    }

    pub(super) fn new_lease(&self, lease_s: u32) -> Box<Lease> {
        Box::new(Lease {
            lease_s,
            seen_under: self.header.takeovers,
            heard_at: self.now(),
        })
    }

    /// Inserts a job, and adds it to its pool if its limits are resolved.
    pub(super) fn create(
        &mut self,
        number: JobNumber,
        mut job: Job,
        interned: &InternedSpec,
    ) -> Option<ScopeNumber> {
        self.free_id(&job.id);
        if job.lease.is_some() {
            self.index.leased.insert(number);
        }
        if job.unresolved.is_none() {
            let name = Pool::pool_name_of(&job, interned);
            let (pool, differences) = self.join_pool(number, &name, job.terms, interned);
            job.assign_pool(pool, self.now(), differences);
        }
        let pool = job.pool;
        self.insert_job(number, job);
        self.header.unfinished += 1;
        pool
    }

    /// Inserts the row of a job whose id is free.
    pub(super) fn insert_job(&mut self, number: JobNumber, job: Job) {
        self.index.job_ids.insert(hash_of(&*job.id), number);
        self.jobs.insert(number, job);
    }

    /// Adds a job to a pool and returns its mismatch warnings (S35, S80).
    fn join_pool(
        &mut self,
        number: JobNumber,
        name: &str,
        terms: TermsNumber,
        interned: &InternedSpec,
    ) -> (ScopeNumber, Vec<Note>) {
        let pool = self.scope_of(name);
        let of_quota = self.quota_at(pool).map(|it| it.quota.differences(interned));
        let differences = match of_quota {
            Some(_) => Vec::new(),
            None => self.index.members.differences(pool, terms, interned),
        };
        self.index.members.join(pool, terms, interned, number);
        self.scopes.change(&pool, |scope| scope.members += 1);
        let named = |(other, mut difference): (JobNumber, Difference)| {
            if let Some(other) = self.jobs.get(&other) {
                difference.job = Arc::clone(&other.id);
            }
            Note::Differs(Box::new(difference))
        };
        (
            pool,
            of_quota.unwrap_or_else(|| differences.into_iter().map(named).collect()),
        )
    }

    fn delay(&mut self, number: JobNumber, delay_s: u64, context: &mut ApplyContext) {
        let now = self.now();
        let due = now.plus_s(delay_s);
        self.index.delayed.insert((due, number));
        let pool = self.jobs.change(&number, |job| {
            job.state = State::Delayed { due };
            job.log(now, Note::Delayed);
            job.pool
        });
        self.change_delayed(pool.flatten(), 1);
        self.notify(number, context);
    }

    /// Admits a delayed job. A retry keeps its original queue position (S12, S49).
    pub(crate) fn fall_due(&mut self, number: JobNumber, context: &mut ApplyContext) {
        let pool = self.jobs.change(&number, |job| {
            job.state = State::Queued;
            job.pool
        });
        self.change_delayed(pool.flatten(), -1);
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        if self.event_is_missing(&self.interned(job)) {
            self.end(number, Err(Reason::EventMissing), "".into(), context);
            return;
        }
        if job.unresolved.is_some() {
            self.subtract_usage(number);
            self.resolve_late(number);
            self.add_usage(number);
            if !self.fits_its_limits(number) {
                self.end(number, Err(Reason::RateLimited), "".into(), context);
                return;
            }
        }
        self.consider(number, context);
    }

    /// Whether the job's quota exists, and no cost exceeds the declared capacity (S62, S79).
    fn fits_its_limits(&self, number: JobNumber) -> bool {
        self.applicant(number).is_none_or(|it| {
            let pool = self.scopes.get(&it.pool).map_or("", |scope| &scope.name);
            (it.quota.is_some() || !it.interned.names_quota)
                && self.check_capacities(&it, pool).is_ok()
        })
    }

    /// Resolves the limits of a job that is first due (S8). It is too late to reject too many
    /// limits, so all are kept. The five source lists bound their number.
    fn resolve_late(&mut self, number: JobNumber) {
        let unresolved = self
            .jobs
            .change(&number, |job| job.unresolved.take())
            .flatten();
        let Some(unresolved) = unresolved else { return };
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        let old = job.terms;
        let mut terms = Terms::clone(&self.interned(job).terms);
        let event = terms
            .event
            .as_ref()
            .and_then(|event| self.events.get(event));
        let event = event.map(|stored| &stored.event);
        let options = self.launch_options(number);
        terms.limits = self.resolve_for(options, &unresolved.launch, event, &unresolved.node);
        let new = self.spec_number(terms);
        let interned = self.acquire_spec(new);
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        let name = Pool::pool_name_of(job, &interned);
        let (pool, differences) = self.join_pool(number, &name, new, &interned);
        let now = self.now();
        self.jobs.change(&number, |job| {
            job.terms = new;
            job.assign_pool(pool, now, differences);
        });
        self.release_spec(old);
    }
}

/// Whether a launch inherits its whole spec from the event.
fn is_plain(submission: &Submission<'_>, event: &Event) -> bool {
    let Submission {
        launch, options, ..
    } = submission;
    launch.limits.is_empty()
        && !options.drops_inherited_rates
        && launch.targets.is_none()
        && launch.parent.is_none()
        && launch.executor.is_none()
        && event.resolve == ResolveLimits::Launch
}
