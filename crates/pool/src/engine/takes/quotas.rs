//! Takes from a quota and charges it (S86).
//!
//! A take that waits is stored as a job that ends when it starts, which gives it a queue and a timeout.
//! One that passes at once leaves a receipt if it has an id. Format 3 stores that as a job too.

use crate::collections::digest::hash_of;
use crate::engine::ClusterState;
use crate::engine::context::{ApplyContext, PendingOutcome};
use crate::engine::takes::receipts::KeyedUse;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{End, Job, JobNumber, Note, State};
use crate::model::named_quota::QuotaUse;
use crate::model::outcome::{Outcome, Refusal};
use crate::parts::gates::Applicant;
use crate::parts::jobs::NewJob;
use crate::parts::waiters::Decision;
use alloc::borrow::Cow;
use alloc::sync::Arc;

impl ClusterState {
    fn use_quota(
        &mut self,
        request: &QuotaUse,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let key = find_attribute!(attributes, Key);
        let owner = self
            .authorizer()
            .authorize_use(request, request.tenant.as_deref(), key)?;
        let count = find_attribute!(attributes, Takes).copied();
        let checked = count.map_or(Ok(()), |count| request.check_count(count));
        checked.map_err(Refusal::Invalid)?;
        let keyed = KeyedUse::of_single(request, attributes, owner.as_deref())
            .filter(|_| self.features().keeps_receipts());
        if let Some(keyed) = &keyed
            && let Some(outcome) = self.repeat_of(keyed)?
        {
            return Ok(PendingOutcome::Plain(outcome));
        }
        let earlier = request
            .id
            .as_ref()
            .and_then(|id| self.jobs.holder_of_id(id, &self.header));
        if let Some(earlier) = earlier
            && self.repeats_job(earlier, fingerprint(request, count))?
        {
            return Ok(self.outcome_of_use(PendingOutcome::repeated(earlier), count));
        }

        let mut job = self.quota_view().describe_use(request)?;
        let waits = self.admit_use(&job, request.is_charge, context)?;
        if waits {
            self.authorizer().check_sender_room(attributes)?;
        } else if request.is_charge {
            if self.access.is_confined_id(key, self.features()) {
                self.quota_view().confine_charge(&mut job);
            }
        } else if let Some(count) = count {
            job.count = self.most_that_pass(&job, count, context);
        }
        if request.id.is_none() {
            self.charge_use(&job, request.is_charge, context);
            return Ok(PendingOutcome::Plain(Outcome::Done));
        }

        let receipt = keyed.filter(|_| !waits);
        if receipt.is_none() {
            self.jobs.check_cluster_room(&self.header)?;
        }
        if let Some(aborted) = earlier {
            self.jobs.evict(aborted);
        }
        if !waits {
            self.grant_use(&job, request.is_charge, context);
        }
        if let Some(keyed) = receipt {
            return Ok(PendingOutcome::Plain(
                self.store_receipt(&keyed, job.count, None, context),
            ));
        }
        let number = self.store_take(request, attributes, &job, owner, waits);
        if waits {
            self.admit(&job, context);
        } else {
            self.notify(number, context);
        }
        Ok(self.outcome_of_use(PendingOutcome::first(number), count))
    }

    /// Whether a request gets the outcome of the earlier job with its id. An aborted take is tried again.
    fn repeats_job(&self, earlier: JobNumber, fingerprint: u64) -> Result<bool, Refusal> {
        match self.jobs.get(earlier) {
            Some(job) if job.fingerprint != fingerprint => Err(Refusal::IdConflict),
            Some(job) => Ok(!matches!(&job.state, State::Ended(end) if end.result.is_err())),
            None => Ok(false),
        }
    }

    /// Rejects or denies a new take or charge, or else returns whether it must wait.
    pub(super) fn admit_use(
        &mut self,
        job: &Applicant,
        is_charge: bool,
        context: &ApplyContext,
    ) -> Result<bool, Refusal> {
        if let Err(fault) = self.quota_view().check_costs_of_use(job, is_charge) {
            self.recorder().record_oversized(job);
            return Err(Refusal::Invalid(fault));
        }
        self.quota_view().check_window_room(job)?;
        if is_charge {
            return Ok(false);
        }
        match self.waiters_view().decide_now(job, context.seed()) {
            Decision::Start(_) => Ok(false),
            Decision::Queue(_) => Ok(true),
            Decision::Abort(_) | Decision::TimeOut(_) => Err(Refusal::RateLimited),
        }
    }

    /// Charges an admitted take or charge with an id, and counts it as a start.
    pub(super) fn grant_use(
        &mut self,
        job: &Applicant,
        is_charge: bool,
        context: &mut ApplyContext,
    ) {
        if !is_charge {
            self.waiters
                .count_arrival(job, Decision::Start(None), self.now());
        }
        self.waiters.count_start(job.pool, job, self.now());
        self.charge_use(job, is_charge, context);
        context.starts += 1;
    }

    fn store_take(
        &mut self,
        request: &QuotaUse,
        attributes: &[Attribute],
        applicant: &Applicant,
        owner: Option<Arc<str>>,
        waits: bool,
    ) -> JobNumber {
        let count = find_attribute!(attributes, Takes).copied();
        let spec = self
            .jobs
            .intern(Cow::Borrowed(&applicant.interned.spec), &mut self.header);
        let id = request.id.as_deref().unwrap_or_default();
        let mut job = Job::new(id, spec, fingerprint(request, count), self.now());
        job.priority = request.priority;
        let mut stored = self.timeout_attributes(Some(request.timeout_s).filter(|it| *it > 0), 0);
        stored.extend(count.map(|_| Attribute::Takes(applicant.count)));

        if waits {
            job.lease = find_attribute!(attributes, Lease).map(|lease_s| self.new_lease(*lease_s));
            self.assign_pool(&mut job, &applicant.interned, &[], &[]);
        } else {
            // Joining the pool and leaving it again would give the same row, at twice the cost.
            job.log(self.now(), Note::Ended);
            job.state = State::Ended(End::immediate(self.now()));
        }
        let new = NewJob {
            job,
            owner,
            options: applicant.options.clone(),
            params: None,
            attributes: &stored,
        };
        self.jobs.insert(new, &mut self.header)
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

    pub(super) fn granted(&self, job: JobNumber) -> Option<u32> {
        find_attribute!(self.jobs.attributes(job), Takes).copied()
    }

    /// The largest number of takes, up to `count`, that pass together. One is known to pass.
    fn most_that_pass(&self, one: &Applicant, count: u32, context: &ApplyContext) -> u32 {
        let passes = |count| {
            let job = Applicant {
                count,
                ..one.clone()
            };
            self.gates().check_quota_capacities(&job).is_ok()
                && matches!(
                    self.waiters_view().decide_now(&job, context.seed()),
                    Decision::Start(_)
                )
        };
        let (mut most, mut too_many, mut next) = (1, count + 1, count);
        while most + 1 < too_many {
            if passes(next) {
                most = next;
            } else {
                too_many = next;
            }
            next = most.midpoint(too_many);
        }
        most
    }

    fn charge_use(&mut self, job: &Applicant, is_charge: bool, context: &mut ApplyContext) {
        if is_charge {
            self.scheduler().account_for_charge(job);
        } else {
            self.scheduler().account_for_start(job);
        }
        self.charge_start(job, context);
    }

    pub(crate) fn use_quota_scoped(
        &mut self,
        request: &QuotaUse,
        attributes: &[Attribute],
        context: &mut ApplyContext,
    ) -> Result<PendingOutcome, Refusal> {
        let given = request.id.as_deref();
        let Some(id) = given.and_then(|id| self.authorizer().rescoped_id(id, attributes)) else {
            return self.use_quota(request, attributes, context);
        };
        let request = QuotaUse {
            id: Some(id),
            ..request.clone()
        };
        self.use_quota(&request, attributes, context)
    }
}

/// Identifies a request, without its timeout, which a repeat may change (S86).
fn fingerprint(request: &QuotaUse, count: Option<u32>) -> u64 {
    let hash = hash_of(&QuotaUse {
        timeout_s: 0,
        ..request.clone()
    });
    count.map_or(hash, |count| hash_of(&(hash, count)))
}
