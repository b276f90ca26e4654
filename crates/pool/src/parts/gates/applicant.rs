//! Everything that gates need to know about one job, and the queue that it belongs to.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::model::attribute::{Attribute, find_attribute};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{Job, JobNumber, ScopeNumber, SpecNumber};
use crate::model::named_quota::QuotaRate;
use crate::model::nesting::Slot;
use crate::model::queue::{FlowKey, QueueKey, QueueOwner, Rank, Tagged, Turn};
use crate::model::queue_order::{Age, order, priority_of, ticket_of};
use crate::model::quota::{Cost, JobOptions};
use crate::model::triggers::is_triggered;
use crate::parts::gates::Gates;
use crate::schema::header::StoredQuota;

/// A real or hypothetical job whose limits are resolved.
#[derive(Clone, Debug)]
pub(crate) struct Applicant {
    pub(crate) number: JobNumber,
    /// A pool that does not exist yet has number 0.
    pub(crate) pool: ScopeNumber,
    pub(crate) interned: Arc<InternedSpec>,
    pub(crate) options: Option<Arc<JobOptions>>,
    pub(crate) queue: QueueKey,
    /// False for a take, and for a permit that borrowed a whole slot on format 4.
    pub(crate) needs_slot: bool,
    /// The job's sort key in its queue.
    pub(crate) order: u64,
    /// The number with which it competes with other lanes: its ticket, or a lower one if it was promoted.
    pub(crate) age: Age,
    /// Whether the job was requeued or retried, which exempts it from queue limits and `skip` (S15).
    pub(crate) is_requeued: bool,
    /// The quota of the job's pool, whose limits replace the job's own concurrency and rate (S80).
    pub(crate) quota: Option<Arc<StoredQuota>>,
    /// False if its queue timeout is 0 (S88).
    pub(crate) may_wait: bool,
    /// How many identical takes it stands for, which multiplies its costs (S114).
    pub(crate) count: u32,
    /// The position of its tenant's plan in the quota.
    pub(crate) plan: Option<usize>,
    /// The quota's ancestors, nearest first.
    pub(crate) ancestors: Vec<Ancestor>,
    /// Whether it was submitted from a workflow's node.
    pub(crate) is_step: bool,
    /// Whether the cluster submitted it. Nobody would submit it again, so it waits even without a queue (S201).
    pub(crate) is_triggered: bool,
    /// The slots that a nested permit has borrowed.
    pub(crate) borrowed: Option<Arc<[Slot]>>,
    /// Whether it is a charge by a key that may add only so much to shared rates (S118).
    pub(crate) is_confined: bool,
    /// Whether it is a charge with a usage ID, which rates shorter than a day do not count (S162).
    pub(crate) skips_short_rates: bool,
    /// The most that it can cost, by unit (S160).
    pub(crate) costs_max: Option<Arc<[Cost]>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Ancestor {
    pub(crate) pool: ScopeNumber,
    pub(super) stored: Arc<StoredQuota>,
    pub(super) plan: Option<usize>,
}

impl Applicant {
    pub(crate) fn number(&self) -> JobNumber {
        self.number
    }

    pub(crate) fn ticket(&self) -> JobNumber {
        self.age.ticket
    }

    /// Describes a submission in the place of the queued job that it would replace, for a dry run (S189).
    pub(crate) fn in_place_of(self, old: &Applicant) -> Applicant {
        let is_same_lane = self.queue == old.queue;
        Applicant {
            // The rows of a head are kept under its number.
            number: if is_same_lane {
                old.number
            } else {
                self.number
            },
            order: old.order,
            age: old.age,
            ..self
        }
    }

    /// The order with which it competes with other lanes.
    pub(crate) fn seniority(&self) -> u64 {
        order(self.priority(), self.age.number())
    }

    /// Its rank as a head at this position.
    pub(crate) fn rank_at(&self, position: Tagged) -> Rank {
        Rank {
            age: self.age,
            ..Rank::tagged(position, self.number())
        }
    }

    /// Its rank outside a quota, if its queue has this turn.
    pub(crate) fn rank_in_turn(&self, turn: Option<Turn>) -> Rank {
        self.rank_at(Rank::new(self.seniority(), turn).position())
    }

    pub(crate) fn is_take(&self) -> bool {
        self.interned.is_take
    }

    /// Whether it needs a free slot of one of its pools, or of a tenant there.
    pub(crate) fn acquires_slot(&self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> bool {
        let mut borrowed = self.borrowed.iter().flat_map(|slots| slots.iter());
        self.needs_slot && !borrowed.any(|it| it.pool == pool && it.tenant.as_ref() == tenant)
    }

    pub(crate) fn has_borrowed_event_slot(&self) -> bool {
        let mut borrowed = self.borrowed.iter().flat_map(|slots| slots.iter());
        borrowed.any(|slot| slot.event().is_some())
    }

    /// Whether the job has job options, such as a cost or tenant, or a quota (S64, S80).
    pub(crate) fn is_ranked(&self) -> bool {
        self.options.is_some() || self.quota.is_some()
    }

    pub(crate) fn options(&self) -> &JobOptions {
        static NONE: JobOptions = JobOptions::NONE;
        self.options.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn priority(&self) -> i8 {
        priority_of(self.order)
    }

    /// The units that a start takes from a rate of its quota (S81).
    pub(crate) fn cost_of_rate(&self, window: &str, unit: &str) -> u64 {
        self.options().cost_of_rate(window, unit) * u64::from(self.count)
    }

    fn cost_max_of(&self, unit: &str) -> Option<u64> {
        JobOptions::named_cost(self.costs_max.as_deref()?, unit, unit)
    }

    /// The units that a start takes from a rate: its cost, or for a budget its maximum cost (S160).
    pub(crate) fn charge_to(&self, window: &str, rate: &QuotaRate) -> u64 {
        let reserved = self
            .cost_max_of(&rate.unit)
            .filter(|_| rate.period().is_some());
        self.cost_of_rate(window, &rate.unit)
            .max(reserved.unwrap_or(0))
    }

    /// Whether it cannot spend a rate's unit, and so passes the rate even while that is exceeded (S161).
    pub(crate) fn is_free_at(&self, window: &str, unit: &str) -> bool {
        self.cost_max_of(unit) == Some(0) && self.cost_of_rate(window, unit) == 0
    }

    /// The units that it cannot spend.
    pub(super) fn free_units(&self) -> impl Iterator<Item = &str> {
        let costs = self.costs_max.iter().flat_map(|costs| costs.iter());
        costs
            .map(|cost| &*cost.window)
            .filter(|unit| self.is_free_at(unit, unit))
    }

    pub(crate) fn flow(&self) -> FlowKey {
        FlowKey {
            pool: self.pool,
            tenant: self.queue.tenant.clone(),
            priority: self.priority(),
            class: self.queue.owner.class(),
        }
    }

    /// The units that a start takes from a pool's or bucket's window, unless it is a quota's (S62).
    pub(crate) fn cost_of(&self, window: &str) -> u64 {
        self.options.as_ref().map_or(1, |it| it.cost_of(window))
    }
}

impl Gates<'_> {
    /// Describes a job that was never requeued. `own_pool_spec` is set if its pool is `job:ID`.
    pub(crate) fn new_applicant(
        self,
        pool: ScopeNumber,
        interned: Arc<InternedSpec>,
        options: Option<Arc<JobOptions>>,
        own_pool_spec: Option<SpecNumber>,
        order: u64,
    ) -> Applicant {
        let tenant = options.as_ref().and_then(|it| it.tenant.clone());
        let owner = match own_pool_spec.filter(|_| tenant.is_some()) {
            Some(spec) => QueueOwner::Spec(spec),
            None => QueueOwner::Pool(pool),
        };
        let ancestors = self.definitions.ancestors_of(pool).iter();
        let ancestors = ancestors.filter_map(|&pool| {
            Some(Ancestor {
                pool,
                plan: None,
                stored: Arc::clone(self.definitions.quota_at(pool)?),
            })
        });
        let mut job = Applicant {
            number: ticket_of(order),
            plan: None,
            ancestors: ancestors.collect(),
            pool,
            needs_slot: !interned.is_take,
            interned,
            options,
            queue: QueueKey { owner, tenant },
            order,
            age: Age::of(ticket_of(order)),
            is_requeued: false,
            quota: self.definitions.quota_at(pool).cloned(),
            may_wait: true,
            count: 1,
            is_step: false,
            is_triggered: false,
            borrowed: None,
            is_confined: false,
            skips_short_rates: false,
            costs_max: None,
        };
        self.look_up_plans(&mut job);
        self.choose_queue(&mut job);
        job
    }

    /// Adds the trigger and the maximum costs among a submission's attributes.
    pub(crate) fn with_attributes(self, mut job: Applicant, attributes: &[Attribute]) -> Applicant {
        job.is_triggered = is_triggered(attributes);
        if let Some(costs) = find_attribute!(attributes, CostsMax) {
            job.costs_max = Some(Arc::clone(costs));
            self.choose_queue(&mut job);
        }
        job
    }

    /// Turns a take into the next one of its batch, which saves resolving its quotas again.
    pub(crate) fn reuse_applicant(
        self,
        job: &mut Applicant,
        tenant: Option<&Arc<str>>,
        amounts: &[u64],
    ) {
        let options = Arc::make_mut(job.options.get_or_insert_default());
        for (cost, amount) in options.costs.iter_mut().zip(amounts) {
            cost.amount = *amount;
        }
        (options.tenant, job.queue.tenant) = (tenant.cloned(), tenant.cloned());
        self.look_up_plans(job);
        self.choose_queue(job);
    }

    fn look_up_plans(self, job: &mut Applicant) {
        let tenant = job.queue.tenant.as_ref();
        let plan = |pool, stored: &StoredQuota| {
            self.definitions.plan_position(pool, &stored.quota, tenant)
        };
        job.plan = job.quota.as_ref().and_then(|stored| plan(job.pool, stored));
        for ancestor in &mut job.ancestors {
            ancestor.plan = plan(ancestor.pool, &ancestor.stored);
        }
    }

    /// Returns `None` for a job without a pool: it is unresolved or has ended.
    pub(crate) fn applicant(self, number: JobNumber) -> Option<Applicant> {
        let job = self.jobs.get(number)?;
        Some(self.applicant_in(job.pool?, number, job))
    }

    pub(crate) fn applicant_in(self, pool: ScopeNumber, number: JobNumber, job: &Job) -> Applicant {
        let interned = self.jobs.interned(job);
        let options = self.jobs.options(number).cloned();
        let spec = interned
            .has_own_pool(job.parent.as_deref())
            .then_some(job.spec);
        let attributes = self.jobs.attributes(number);
        let job = Applicant {
            number,
            age: self.jobs.age_of(number),
            is_requeued: job.requeued,
            is_step: job.parent.is_some(),
            may_wait: !attributes.contains(&Attribute::QueueTimeout(0)),
            ..self.new_applicant(
                pool,
                interned,
                options,
                spec,
                self.jobs.queue_order(number, job),
            )
        };
        let job = self.with_attributes(job, attributes);
        match find_attribute!(attributes, Borrows) {
            Some(_) => self.with_nesting(job, self.jobs.nesting(number)),
            None => job,
        }
    }
}
