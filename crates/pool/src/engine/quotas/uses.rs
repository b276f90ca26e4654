//! Takes from a quota and charges it (S86).
//!
//! A take or charge with an id is stored as a job that ends when it starts. That gives it a job's
//! queue, timeout and idempotency.

use crate::collections::digest::hash_of;
use crate::engine::admission::Decision;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::engine::definitions::check_count;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::command::{Executor, Launch};
use crate::model::job::{End, Job, JobNumber, Note, State};
use crate::model::job_spec::{Source, SourcedLimit, Terms};
use crate::model::limits::{Limit, Style};
use crate::model::named_quota::{QuotaUse, pool_of};
use crate::model::outcome::{Outcome, Refusal};
use crate::model::queue_order::order;
use crate::model::quota::{HISTORY_RUNS_MAX, OPEN_WINDOWS_MAX};
use crate::model::retention::Tier;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

impl Pool {
    /// Validates a take or charge, and describes it as the next job.
    pub(crate) fn applicant_of_use(&self, request: &QuotaUse) -> Result<Applicant, Refusal> {
        request.check().map_err(Refusal::Invalid)?;
        let (pool, _) = self.quota_named(&request.quota)?;
        let limit = SourcedLimit {
            limit: Limit::of_quota(&request.quota, true),
            source: Source::Launch,
        };
        let spec = self.index.interner.describe(Terms {
            limits: Vec::from([limit]),
            executor: Executor::Caller,
            ..Terms::default()
        });
        let options = Some(Arc::new(request.options()));
        let order = order(request.priority, JobNumber(self.header.last.job + 1));
        let it = Applicant {
            may_wait: request.timeout_s > 0,
            ..self.new_applicant(pool, spec, options, None, order)
        };
        if !request.costs.is_empty() {
            self.check_cost_names(&it, &pool_of(&request.quota))
                .map_err(Refusal::Invalid)?;
        }
        if !request.is_charge {
            self.check_quota_capacities(&it).map_err(Refusal::Invalid)?;
        }
        Ok(it)
    }

    pub(crate) fn use_quota(
        &mut self,
        request: &QuotaUse,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let owner = self.authorize_use(request, find_attribute!(attributes, Key))?;
        let count = find_attribute!(attributes, Takes).copied();
        let checked = count.map_or(Ok(()), |count| request.check_count(count));
        checked.map_err(Refusal::Invalid)?;
        let fingerprint = fingerprint(request, count);
        let earlier = request.id.as_ref().and_then(|id| self.holder_of_id(id));
        if let Some((number, job)) = earlier.and_then(|it| Some((it, self.jobs.get(&it)?))) {
            if job.fingerprint != fingerprint {
                return Err(Refusal::IdConflict);
            }
            if !matches!(&job.state, State::Ended(end) if end.result.is_err()) {
                return Ok(self.outcome_of_use(PendingOutcome::repeated(number), count));
            }
        }
        let mut it = self.applicant_of_use(request)?;
        self.check_window_room(&it)?;
        if request.is_charge {
            self.confine_charge(&mut it, find_attribute!(attributes, Key));
        }
        let waits = match (!request.is_charge).then(|| self.decide_now(&it, context)) {
            Some(Decision::Abort(_) | Decision::TimeOut(_)) => return Err(Refusal::RateLimited),
            Some(Decision::Queue(_)) => self.check_sender_room(attributes).map(|()| true)?,
            Some(Decision::Start(_)) | None => false,
        };
        if let Some(count) = count {
            it.count = self.most_that_pass(&it, count, context);
        }
        let Some(id) = &request.id else {
            self.charge_use(request, &it, context);
            return Ok(PendingOutcome::Plain(Outcome::Done));
        };
        self.check_cluster_room()?;
        if let Some(aborted) = earlier {
            self.evict(aborted);
        }
        let launch = Launch {
            id: id.clone(),
            ..Launch::default()
        };
        let known = self.index.interner.find(&it.interned.terms);
        let terms = known.unwrap_or_else(|| self.spec_number(Terms::clone(&it.interned.terms)));
        let interned = self.acquire_spec(terms);
        let mut job = self.new_job(&launch, fingerprint, terms, &interned);
        job.priority = request.priority;
        self.header.last.job += 1;
        let number = it.number();
        if let Some(options) = &it.options {
            self.job_options.insert(number, Arc::clone(options));
        }
        let mut stored = self.timeout_attributes(Some(request.timeout_s).filter(|it| *it > 0), 0);
        stored.extend(count.map(|_| Attribute::Takes(it.count)));
        self.store_job_attributes(number, owner, &stored);
        if waits {
            job.lease = find_attribute!(attributes, Lease).map(|lease_s| self.new_lease(*lease_s));
            self.create(number, job, &interned);
            self.add_usage(number);
            self.consider_now(&it, context);
        } else {
            if !request.is_charge {
                self.count_arrival(&it, Decision::Start(None));
            }
            self.count_start(it.pool, &it);
            self.charge_use(request, &it, context);
            context.starts += 1;
            self.store_charged(number, job, context);
        }
        Ok(self.outcome_of_use(PendingOutcome::first(number), count))
    }

    /// A counted take that passed in full is `Done`, so that its result does not depend on a row
    /// that may be evicted at once.
    fn outcome_of_use(&self, outcome: PendingOutcome, count: Option<u32>) -> PendingOutcome {
        match outcome {
            PendingOutcome::Job(job, _) if count.is_some() && self.granted(job) == count => {
                PendingOutcome::Plain(Outcome::Done)
            }
            outcome => outcome,
        }
    }

    /// How many takes the counted take with this id was granted (S114).
    #[must_use]
    pub fn takes_granted(&self, id: &str) -> Option<u32> {
        self.granted(self.holder_of_id(id)?)
    }

    fn granted(&self, job: JobNumber) -> Option<u32> {
        find_attribute!(self.job_attributes(job), Takes).copied()
    }

    /// The largest number of takes, up to `count`, that pass together. One is known to pass.
    fn most_that_pass(&self, one: &Applicant, count: u32, context: &ApplyContext) -> u32 {
        let passes = |count| {
            let it = Applicant {
                count,
                ..one.clone()
            };
            self.check_quota_capacities(&it).is_ok()
                && matches!(self.decide_now(&it, context), Decision::Start(_))
        };
        let (mut most, mut too_many, mut next) = (1, count + 1, count);
        while most + 1 < too_many {
            match passes(next) {
                true => most = next,
                false => too_many = next,
            }
            next = most.midpoint(too_many);
        }
        most
    }

    fn charge_use(&mut self, request: &QuotaUse, it: &Applicant, context: &mut ApplyContext) {
        match request.is_charge {
            true => self.account_for_charge(it),
            false => self.account_for_start(it),
        }
        self.charge_start(it, context);
    }

    /// Stores a take that never waited as a finished job. Joining its pool and leaving it again would
    /// give the same row, at twice the cost.
    fn store_charged(&mut self, number: JobNumber, mut job: Job, context: &mut ApplyContext) {
        let at = self.now();
        job.log(at, Note::Ended);
        job.state = State::Ended(Box::new(End {
            at,
            result: Ok(0),
            description: "".into(),
            last: None,
        }));
        self.free_id(&job.id);
        self.insert_job(number, job);
        self.add_usage(number);
        self.index.finished.insert(Tier::Ordinary, (at, number));
        self.notify(number, context);
    }

    /// Takes open windows without being jobs, so they have the bounds of S72.
    fn check_window_room(&self, it: &Applicant) -> Result<(), Refusal> {
        self.needs_of(it).try_for_each(|need| {
            let scope = need.scope.and_then(|scope| self.scopes.get(&scope));
            let is_open = scope.is_some_and(|scope| scope.window.is_some());
            check_count(is_open, self.index.expiries.len(), OPEN_WINDOWS_MAX)?;
            let is_sliding = need.rate.settings().style == Style::Sliding;
            check_count(!is_sliding, self.history.runs.len(), HISTORY_RUNS_MAX)
        })
    }
}

/// Leaves out the timeout, which a repeat may change (S86).
fn fingerprint(request: &QuotaUse, count: Option<u32>) -> u64 {
    let hash = hash_of(&QuotaUse {
        timeout_s: 0,
        ..request.clone()
    });
    count.map_or(hash, |count| hash_of(&(hash, count)))
}
