//! Indexes managed heads by the gate that they wait for, their pool and their tenant (S64, S70).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::collections::merge::merge;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::job::{JobNumber, ScopeNumber, WorkerNumber};
use crate::model::queue::{Place, Rank, Tagged};
use crate::model::queue_order::Age;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::worker::{Worker, job_targets};
use crate::parts::fleet::Fleet;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::hard_blockers::Watchers;
use crate::parts::waiters::managed::keeping::Stage;
use crate::parts::waiters::managed::lines::Lines;
use crate::parts::waiters::managed::spare::{Hold, Size, Spare};
use crate::parts::waiters::managed::worker_offers::WorkerOffers;

/// What a managed head is doing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// It is evaluated as soon as no earlier head holds it back.
    Due,
    /// It waits for this gate, and holds back later heads.
    Holds(Gate, Resource),
    /// It waits and holds nothing, because its cost cannot fit this rate until an override or quota
    /// changes (S62), or because its tenant backs off here (S128).
    Aside(ScopeNumber),
}

#[derive(Debug)]
pub(crate) struct ManagedHead {
    pub(crate) job: Applicant,
    pub(crate) rank: Rank,
    /// Its targets as they were when it was indexed.
    pub(crate) targets: Arc<[Box<str>]>,
    /// The pool of the quota in whose virtual time its finish tag is measured.
    pub(crate) clock: ScopeNumber,
    pub(crate) status: Status,
    /// The slots and rates that it holds besides the awaited gate (S93).
    pub(crate) kept: Vec<(Gate, Resource)>,
    /// The last stage at which its holds can obstruct other work, if any (S194).
    pub(super) last_stage: Option<Stage>,
    /// When time alone may let a later head pass one of its holds (S92).
    pub(crate) next_fit: Option<Instant>,
}

/// Whether a job that keeps a resource while it waits for `awaited` lets nested work pass there (S195).
pub(super) fn yields_to_nested_work(
    job: &Applicant,
    kept: &Resource,
    (gate, awaited): (Gate, &Resource),
) -> bool {
    let is_tenant_rate = |resource: &Resource| match resource {
        Resource::Bucket(name, _) => job.interned.bucket_rate(name).is_none(),
        _ => false,
    };
    match kept {
        Resource::TenantSlots(..) => true,
        Resource::Bucket(..) | Resource::Window(_) => {
            !matches!(gate, Gate::Rate(_)) || (is_tenant_rate(kept) && !is_tenant_rate(awaited))
        }
        _ => false,
    }
}

impl ManagedHead {
    /// Whether it keeps this gate, and lets nested work pass there.
    pub(crate) fn yields_at(&self, gate: Gate) -> bool {
        let Status::Holds(awaited, resource) = &self.status else {
            return false;
        };
        let kept = self.kept.iter().find(|(at, _)| *at == gate);
        kept.is_some_and(|(_, kept)| yields_to_nested_work(&self.job, kept, (*awaited, resource)))
    }

    /// The awaited gate and the kept ones.
    pub(crate) fn holds(&self) -> impl Iterator<Item = (Gate, &Resource)> {
        let awaited = match &self.status {
            Status::Holds(gate, resource) => Some((*gate, resource)),
            Status::Due | Status::Aside(_) => None,
        };
        let kept = self.kept.iter().map(|(gate, resource)| (*gate, resource));
        awaited.into_iter().chain(kept)
    }

    pub(super) fn awaits_rate(&self) -> bool {
        matches!(self.status.gate(), Gate::Rate(_))
    }

    /// Whether it waits for any free place on a worker, which `worker_offers` hands out.
    pub(crate) fn awaits_offer(&self) -> bool {
        self.status.gate() == Gate::Worker
            && self.job.queue.owner.is_lane()
            && self.job.interned.rules.weight == 1
    }

    /// Whether a lane's head holds only a gate that is closed for every job while it is closed for this one.
    pub(super) fn obstructs_nobody(&self) -> bool {
        let job = &self.job;
        let needs_one_unit = matches!(&self.status, Status::Holds(_, Resource::Bucket(name, _))
            if job.interned.bucket_rate(name).is_some() && job.cost_of(name) == 1);
        job.queue.owner.is_lane() && self.kept.is_empty() && (needs_one_unit || self.awaits_offer())
    }

    /// Its key among the heads of lanes.
    fn lane_key(&self) -> Option<LaneHeadKey> {
        let job = &self.job;
        let key = || {
            (
                job.pool,
                job.queue.tenant.clone(),
                job.seniority(),
                job.age,
                job.number(),
            )
        };
        job.queue.owner.is_lane().then(key)
    }

    fn by_tag(&self) -> Option<((ScopeNumber, i8), u64, Rank)> {
        let key = (self.clock, self.rank.priority());
        self.job
            .quota
            .as_ref()
            .map(|_| (key, self.rank.tag, self.rank))
    }
}

/// A pool, a tenant, and the seniority, age and number of a job.
type LaneHeadKey = (ScopeNumber, Option<Arc<str>>, u64, Age, JobNumber);

#[derive(Debug, Default)]
pub(crate) struct ManagedHeads {
    heads: SortedMap<JobNumber, Box<ManagedHead>>,
    by_pool: SortedSet<(ScopeNumber, Rank)>,
    by_tenant: SortedSet<(Arc<str>, Rank)>,
    /// The heads of quotas, by the pool and priority of their clock.
    by_tag: SortedSet<((ScopeNumber, i8), u64, Rank)>,
    /// The heads of lanes.
    by_age: SortedSet<LaneHeadKey>,
    /// Those with a tenant that hold what other tenants could use.
    obstructing: SortedSet<LaneHeadKey>,
    /// A key has one for each count class.
    rate_holders: SortedSet<(ScopeNumber, JobNumber)>,
    pub(in crate::parts::waiters) offers: WorkerOffers,
    /// The other holders of the worker gate: by target, then weight.
    worker_holders: SortedMap<Box<str>, SortedSet<(u32, JobNumber)>>,
    aside: SortedSet<(ScopeNumber, JobNumber)>,
    reservers: SortedMap<WorkerNumber, Rank>,
    reservations: SortedSet<(Rank, WorkerNumber)>,
    next_fits: SortedSet<(Instant, JobNumber)>,
    pub(super) watchers: Watchers,
    pub(in crate::parts::waiters) lines: Lines,
    /// Holders whose wait may have ended. Empty between commands.
    pub(in crate::parts::waiters) to_recheck: SortedSet<JobNumber>,
    pub(in crate::parts::waiters) contended: Contended,
}

/// The rates and worker gate that woke their holder during the current entry. A start that uses one
/// of them also moves the tenant's other queues that need it to the back of the round-robin order
/// (S70).
#[derive(Debug, Default)]
pub(crate) struct Contended {
    rates: SortedSet<Resource>,
    workers: bool,
}

impl Contended {
    pub(crate) fn insert(&mut self, resource: Resource) {
        self.workers |= resource.is_workers();
        if matches!(resource, Resource::Bucket(..) | Resource::Window(_)) {
            self.rates.insert(resource.without_count_class());
        }
    }

    pub(crate) fn contains(&self, resource: &Resource) -> bool {
        self.rates.contains(resource) || (self.workers && resource.is_workers())
    }
}

impl Status {
    pub(crate) fn gate(&self) -> Gate {
        match self {
            Status::Due => Gate::Due,
            Status::Holds(gate, _) => *gate,
            Status::Aside(scope) => Gate::Rate(*scope),
        }
    }
}

fn jobs_at(
    index: &SortedSet<(ScopeNumber, JobNumber)>,
    scope: ScopeNumber,
) -> impl Iterator<Item = JobNumber> {
    let all = (scope, JobNumber(0))..=(scope, JobNumber(u64::MAX));
    let found = (!index.is_empty()).then(|| index.range(all));
    found.into_iter().flatten().map(|(_, job)| *job)
}

impl ManagedHeads {
    /// The head that holds a resource.
    pub(crate) fn holder(&self, resource: &Resource) -> Option<Rank> {
        self.lines.holder(resource)
    }

    /// Whether any head needs a resource, with any count.
    pub(crate) fn needs(&self, resource: &Resource) -> bool {
        self.lines.is_needed(resource)
    }

    pub(crate) fn get(&self, job: JobNumber) -> Option<&ManagedHead> {
        self.heads.get(&job).map(|head| &**head)
    }

    /// `position` is that of its flow, if it follows that.
    pub(crate) fn insert(
        &mut self,
        head: ManagedHead,
        needs: Vec<(Resource, Size)>,
        position: Option<Tagged>,
    ) {
        let ManagedHead { job, rank, .. } = &head;
        self.lines.add(*rank, needs);
        if let Some(position) = position {
            self.lines.follow(rank.job, job.flow(), position);
        }
        self.by_age.extend(head.lane_key());
        self.by_pool.insert((job.pool, *rank));
        let tenant = job.queue.tenant.clone();
        self.by_tenant.extend(tenant.map(|tenant| (tenant, *rank)));
        self.by_tag.extend(head.by_tag());
        self.enter(&head);
        self.heads.insert(rank.job, Box::new(head));
    }

    pub(crate) fn remove(&mut self, job: JobNumber) -> Option<Box<ManagedHead>> {
        self.set_next_fit(job, None);
        let head = self.heads.remove(&job)?;
        self.leave(&head);
        self.lines.remove(head.rank);
        head.lane_key().map(|key| self.by_age.remove(&key));
        self.by_pool.remove(&(head.job.pool, head.rank));
        head.by_tag().map(|key| self.by_tag.remove(&key));
        if let Some(tenant) = head.job.queue.tenant.clone() {
            self.by_tenant.remove(&(tenant, head.rank));
        }
        Some(head)
    }

    /// Returns the previous status and kept gates. A resource must have no holder when a head comes
    /// to hold it.
    pub(super) fn set_status(
        &mut self,
        job: JobNumber,
        status: Status,
        kept: Vec<(Gate, Resource)>,
    ) -> Option<(Status, Vec<(Gate, Resource)>)> {
        self.set_next_fit(job, None);
        let mut head = self.heads.remove(&job)?;
        self.leave(&head);
        head.last_stage = None;
        let status = core::mem::replace(&mut head.status, status);
        let kept = core::mem::replace(&mut head.kept, kept);
        self.enter(&head);
        self.heads.insert(job, head);
        Some((status, kept))
    }

    fn enter(&mut self, head: &ManagedHead) {
        let holder = head.rank;
        match head.status {
            Status::Due => self.lines.insert_due(holder),
            Status::Aside(scope) => {
                self.aside.insert((scope, holder.job));
            }
            Status::Holds(..) => {
                self.lines.stale.insert(holder.job);
                if head.job.queue.tenant.is_some() && !head.obstructs_nobody() {
                    self.obstructing.extend(head.lane_key());
                }
            }
        }
        for (gate, resource) in head.holds() {
            let spare = Spare::default();
            self.lines.set_hold(
                resource,
                Some(Hold {
                    holder,
                    gate,
                    spare,
                    yields: head.yields_at(gate),
                }),
            );
            if let Gate::Rate(scope) = gate {
                self.rate_holders.insert((scope, holder.job));
            }
        }
        self.index_worker_holder(head, true);
    }

    fn leave(&mut self, head: &ManagedHead) {
        match head.status {
            Status::Due => self.lines.remove_due(head.rank),
            Status::Aside(scope) => {
                self.aside.remove(&(scope, head.rank.job));
            }
            Status::Holds(..) => {
                head.lane_key().map(|key| self.obstructing.remove(&key));
            }
        }
        for (gate, resource) in head.holds() {
            self.lines.set_hold(resource, None);
            if let Gate::Rate(scope) = gate {
                self.rate_holders.remove(&(scope, head.rank.job));
            }
        }
        self.index_worker_holder(head, false);
        self.watchers.update(head, false);
    }

    pub(super) fn watch(&mut self, job: JobNumber, last_stage: Stage) {
        if let Some(head) = self.heads.get_mut(&job) {
            head.last_stage = Some(last_stage);
            self.watchers.update(head, true);
        }
    }

    fn index_worker_holder(&mut self, head: &ManagedHead, waits: bool) {
        if head.status.gate() != Gate::Worker {
            return;
        }
        let holder = (head.job.interned.rules.weight, head.rank.job);
        for target in job_targets(&head.targets) {
            if head.awaits_offer() {
                self.offers
                    .update(target, &head.job.flow(), head.rank, waits);
                continue;
            }
            let holders = self.worker_holders.entry(target.into()).or_default();
            holders.toggle(holder, waits);
            if holders.is_empty() {
                self.worker_holders.remove(target);
            }
        }
    }

    /// Call this when a holder reserves a worker.
    pub(super) fn mark_obstructing(&mut self, job: JobNumber) {
        let key = self.get(job).and_then(ManagedHead::lane_key);
        self.obstructing.extend(key);
    }

    /// The heads of a tenant's lanes that must let go of their gates if the tenant is at its limit (S84).
    pub(in crate::parts::waiters) fn obstructing(
        &self,
        pool: ScopeNumber,
        tenant: &Arc<str>,
    ) -> impl Iterator<Item = JobNumber> {
        let at = |order| {
            (
                pool,
                Some(Arc::clone(tenant)),
                order,
                Age::MIN,
                JobNumber(0),
            )
        };
        let heads = self.obstructing.range(at(0)..at(u64::MAX));
        heads.map(|(.., job)| *job)
    }

    /// The heads of a tenant's lanes whose seniority is in this range, in that order.
    pub(crate) fn lane_heads(
        &self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        orders: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &ManagedHead> + use<'_> {
        let at = |order| (pool, tenant.cloned(), order, Age::MIN, JobNumber(0));
        let heads = self.by_age.range(at(orders.start)..at(orders.end));
        heads.filter_map(|(.., job)| self.get(*job))
    }

    pub(crate) fn has_lane_heads(&self) -> bool {
        !self.by_age.is_empty()
    }

    pub(super) fn set_next_fit(&mut self, job: JobNumber, at: Option<Instant>) {
        if let Some(head) = self.heads.get_mut(&job).filter(|head| head.next_fit != at) {
            let before = core::mem::replace(&mut head.next_fit, at);
            before.map(|before| self.next_fits.remove(&(before, job)));
            self.next_fits.extend(at.map(|at| (at, job)));
        }
    }

    /// When a head that is held back may next come to fit.
    pub(crate) fn next_fit(&self) -> Option<Instant> {
        self.next_fits.first().map(|(at, _)| *at)
    }

    /// Marks the holds whose spare capacity may have grown with time.
    pub(crate) fn expire_spares(&mut self, now: Instant) {
        while let Some((_, job)) = self.next_fits.first().copied().filter(|it| it.0 <= now) {
            self.set_next_fit(job, None);
            self.lines.stale.insert(job);
        }
    }

    /// The head that has reserved a worker (S94).
    pub(crate) fn reserver(&self, worker: WorkerNumber) -> Option<Rank> {
        (!self.reservers.is_empty()).then(|| self.reservers.get(&worker).copied())?
    }

    pub(super) fn set_reserver(&mut self, worker: WorkerNumber, head: Option<Rank>) {
        if let Some(before) = self.reservers.remove(&worker) {
            self.reservations.remove(&(before, worker));
        }
        self.reservers.extend(head.map(|head| (worker, head)));
        self.reservations.extend(head.map(|head| (head, worker)));
    }

    pub(crate) fn reservations(&self) -> impl DoubleEndedIterator<Item = (Rank, WorkerNumber)> {
        self.reservations.iter().copied()
    }

    /// The positions of the heads with the next lower and next higher finish tag, in one quota and
    /// priority. A new head goes between them, so that ranks and tags give the same order (S95).
    pub(super) fn places_around(
        &self,
        key: (ScopeNumber, i8),
        tag: u64,
    ) -> (Option<Place>, Option<Place>) {
        let place = |(of, _, rank): &(_, u64, Rank)| (*of == key).then_some(rank.place);
        let from = |tag| (key, tag, Rank::default());
        let lower = self.by_tag.range(..from(tag)).next_back();
        let higher = tag
            .checked_add(1)
            .and_then(|tag| self.by_tag.range(from(tag)..).next());
        (lower.and_then(place), higher.and_then(place))
    }

    /// The heads that wait for a rate and are not oversized, or keep it.
    pub(crate) fn rate_holders(&self, scope: ScopeNumber) -> impl Iterator<Item = &ManagedHead> {
        jobs_at(&self.rate_holders, scope).filter_map(|job| self.get(job))
    }

    /// The first-ranked holder of a rate for which `selects` returns true.
    pub(in crate::parts::waiters) fn first_rate_holder(
        &self,
        scope: ScopeNumber,
        selects: impl Fn(&ManagedHead) -> bool,
    ) -> Option<&ManagedHead> {
        let selected = self.rate_holders(scope).filter(|holder| selects(holder));
        selected.min_by_key(|holder| holder.rank)
    }

    pub(in crate::parts::waiters) fn recheck_rate_holders(&mut self, scope: ScopeNumber) {
        self.to_recheck.extend(jobs_at(&self.rate_holders, scope));
    }

    pub(in crate::parts::waiters) fn mark_rate_holders_stale(&mut self, scope: ScopeNumber) {
        self.lines.stale.extend(jobs_at(&self.rate_holders, scope));
    }

    /// The holders of a rate, and the heads that wait for it without holding it.
    pub(crate) fn rate_waiters(&self, scope: ScopeNumber) -> impl Iterator<Item = JobNumber> {
        jobs_at(&self.rate_holders, scope).chain(jobs_at(&self.aside, scope))
    }

    /// Schedules a recheck of the holders that fit on a worker, or could reserve it (S94).
    pub(crate) fn offer_worker(
        &mut self,
        fleet: &Fleet,
        number: WorkerNumber,
        worker: &Worker,
        may_reserve: bool,
    ) {
        self.offers.offer_worker(fleet, number);
        let max_jobs = worker.definition.max_jobs.filter(|_| may_reserve);
        let weight_max = worker.room().max(max_jobs.unwrap_or(0));
        for (_, holders) in fleet.matching(number, &self.worker_holders) {
            let fitting = holders.range(..=(weight_max, JobNumber(u64::MAX)));
            self.to_recheck.extend(fitting.map(|(_, job)| *job));
        }
    }

    /// The first-ranked head of a pool.
    pub(crate) fn first_in(&self, pool: ScopeNumber) -> Option<&ManagedHead> {
        self.heads_in(pool).next()
    }

    /// The heads of a pool, by rank.
    pub(crate) fn heads_in(&self, pool: ScopeNumber) -> impl Iterator<Item = &ManagedHead> {
        self.ranks_in(pool, Rank::default())
            .filter_map(|rank| self.get(rank.job))
    }

    pub(super) fn ranks_in(
        &self,
        pool: ScopeNumber,
        from: Rank,
    ) -> impl DoubleEndedIterator<Item = Rank> {
        let all = (pool, from)..(ScopeNumber(pool.0 + 1), Rank::default());
        self.by_pool.range(all).map(|(_, rank)| *rank)
    }

    /// The heads of several pools, in one order.
    pub(super) fn heads_from(
        &self,
        pools: impl Iterator<Item = ScopeNumber>,
        from: Rank,
    ) -> impl Iterator<Item = &ManagedHead> {
        merge(pools.map(move |pool| self.ranks_in(pool, from)))
            .filter_map(|rank| self.get(rank.job))
    }

    /// Replaces a head's copy of its quotas, after an edit that changed only their numbers.
    pub(in crate::parts::waiters) fn set_job(&mut self, job: Applicant) {
        if let Some(head) = self.heads.get_mut(&job.number()) {
            head.job = job;
        }
    }

    /// Whether a head waits for a quota's shared rate, or did until this entry.
    pub(crate) fn is_awaited(&self, scope: ScopeNumber) -> bool {
        self.rate_holders(scope).next().is_some()
            || self.contended.contains(&Resource::Window(scope))
    }

    /// Up to `heads_max` heads of a tenant at one priority, by rank.
    pub(crate) fn of_tenant(
        &self,
        tenant: &Arc<str>,
        priority: i8,
        heads_max: usize,
    ) -> Vec<JobNumber> {
        let from = (Arc::clone(tenant), Rank::first_of(priority));
        let heads = self.by_tenant.range(from..).take(heads_max);
        let heads = heads.take_while(|(of, rank)| of == tenant && rank.priority() == priority);
        heads.map(|(_, rank)| rank.job).collect()
    }

    /// The gate that a head waits for, itself or behind its holder.
    pub(crate) fn awaited_gate(&self, head: &ManagedHead) -> Gate {
        match head.status {
            Status::Due => {
                let hold = self.lines.held_back_by(self.lines.rank(head.rank));
                hold.map_or(Gate::Due, |(resource, hold)| {
                    head.job.gate_for(hold.gate, resource)
                })
            }
            _ => head.status.gate(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ManagedHead> {
        self.heads.values().map(|head| &**head)
    }
}
