//! Reads queues and their heads.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter::successors;
use core::ops::Bound::{Excluded, Included};
use core::ops::{Bound, RangeInclusive};

use crate::collections::merge::merge;
use crate::collections::ranked::Ranked;
use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{
    FlowKey, Lane, ManagedQueue, QueueKey, QueueOwner, Reservation, queues_before_lanes,
};
use crate::model::queue_order::{first_order, is_promoted, priority_of};
use crate::model::resource::CountClass;
use crate::model::scope::{Gate, Head, Waits};
use crate::model::time::Instant;
use crate::parts::jobs::Jobs;
use crate::parts::waiters::lanes::listed_queue;
use crate::parts::waiters::managed::index::{ManagedHead, ManagedHeads};
use crate::parts::waiters::{Waiters, WaitersView};

impl Waiters {
    pub(crate) fn queued_total(&self) -> u64 {
        self.queued_total
    }

    /// The sort keys of the jobs in a queue.
    pub(crate) fn jobs_in(&self, queue: &QueueKey) -> Option<&Ranked> {
        let pool = queue.owner.pool().filter(|_| queue.may_be_plain());
        match pool.and_then(|pool| self.scopes.get(&pool)) {
            Some(known) if known.is_main(queue) => Some(&known.queue).filter(|it| !it.is_empty()),
            _ => self.other_queues.get(queue),
        }
    }

    /// The number of queued jobs in a pool, of all tenants.
    pub(crate) fn waiting_in(&self, pool: ScopeNumber) -> usize {
        let known = self.scopes.get(&pool);
        known.map_or(0, |known| known.queue.len() + known.other_jobs.len())
    }

    /// The number of a tenant's jobs and takes that wait in a pool.
    pub(crate) fn waiting_of(&self, pool: ScopeNumber, tenant: &Arc<str>) -> u64 {
        let flows = FlowKey::all_of(pool, Some(tenant), i8::MIN..=i8::MAX);
        self.flow_sizes.range(flows).map(|(_, jobs)| jobs).sum()
    }

    /// Whether one of a tenant's flows at one priority has queued work.
    pub(super) fn has_work(&self, flows: RangeInclusive<FlowKey>) -> bool {
        let first = flows.start();
        let main =
            (first.tenant.is_none() && first.class == 0).then(|| self.scopes.get(&first.pool));
        main.flatten()
            .is_some_and(|known| has_priority(&known.queue, first.priority))
            || self.flow_sizes.range(flows).next().is_some()
    }

    pub(super) fn is_backlogged(&self, flow: &FlowKey) -> bool {
        self.has_work(flow.clone()..=flow.clone())
    }

    /// The first tenant after this one that has queued work in a pool.
    pub(crate) fn tenant_after(&self, pool: ScopeNumber, after: &Arc<str>) -> Option<&Arc<str>> {
        let (_, last) = FlowKey::all_of(pool, Some(after), i8::MIN..=i8::MAX).into_inner();
        let mut later = self
            .flow_sizes
            .range((Bound::Excluded(last), Bound::Unbounded));
        let (flow, _) = later.next().filter(|(flow, _)| flow.pool == pool)?;
        flow.tenant.as_ref()
    }

    /// The queues that a tenant, or the work without one, may have in a pool. There may be as many as jobs.
    pub(crate) fn queues_of(
        &self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
    ) -> impl Iterator<Item = QueueKey> + use<'_> {
        let all = QueueOwner::Pool(pool)..=QueueOwner::Lane(pool, Lane::LAST);
        let lanes = self.listed_queues(pool, tenant, all);
        queues_before_lanes(pool, tenant).into_iter().chain(lanes)
    }

    /// Whether work with a tenant, or a take, a borrower or free work, waits in a pool.
    pub(super) fn has_tenant_jobs(&self, pool: ScopeNumber) -> bool {
        let known = self.scopes.get(&pool);
        known.is_some_and(|known| known.other_jobs.len() > known.other_lane_jobs)
    }

    /// Whether a queue has a job of this priority.
    pub(super) fn has_priority(&self, key: &QueueKey, priority: i8) -> bool {
        self.jobs_in(key)
            .is_some_and(|jobs| has_priority(jobs, priority))
    }

    pub(super) fn has_queued_at(&self, (pool, priority): (ScopeNumber, i8)) -> bool {
        self.orders_in(pool)
            .any(|jobs| has_priority(jobs, priority))
    }

    /// The queues of a tenant in a pool, or else all of the pool's that are not dormant.
    pub(crate) fn queues_in(&self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> Vec<QueueKey> {
        let mut queues = self.unsorted_queues_in(pool, tenant);
        // Lanes are listed by their hashes, which must not decide who is ranked first.
        if queues.iter().any(|queue| queue.owner.is_lane()) {
            let first = |queue: &QueueKey| self.jobs_in(queue).and_then(Ranked::first);
            queues.sort_by_cached_key(|queue| (queue.tenant.clone(), first(queue)));
        }
        queues
    }

    fn unsorted_queues_in(&self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> Vec<QueueKey> {
        if tenant.is_some() {
            return self.queues_of(pool, tenant).collect();
        }
        if self.has_dormant_heads(pool) {
            return Vec::from_iter(
                self.managed
                    .heads_in(pool)
                    .map(|head| head.job.queue.clone()),
            );
        }
        let mut queues = Vec::new();
        for key in queues_before_lanes(pool, None) {
            queues.push(key.clone());
            queues.extend(self.queues_after(key).cloned());
        }
        let lanes = self.lanes.range((pool, None, QueueOwner::Pool(pool))..);
        queues.extend(lanes.take_while(|it| it.0 == pool).map(listed_queue));
        queues
    }

    /// The sort keys of a pool's queued jobs, as up to two disjoint sets.
    pub(crate) fn orders_in(&self, pool: ScopeNumber) -> impl Iterator<Item = &Ranked> {
        self.scopes
            .get(&pool)
            .into_iter()
            .flat_map(|known| [&known.queue, &known.other_jobs])
    }

    /// The queued jobs of a pool, of all tenants, by priority and submission order.
    pub(crate) fn queued_in<'a>(
        &'a self,
        pool: ScopeNumber,
        jobs: &'a Jobs,
    ) -> impl Iterator<Item = JobNumber> {
        merge(self.orders_in(pool).map(Ranked::iter)).map(|order| jobs.job_at(order))
    }

    /// The non-empty queues of the same owner, for tenants with a greater name.
    fn queues_after(&self, key: QueueKey) -> impl Iterator<Item = &QueueKey> {
        let owner = key.owner;
        let later = self
            .tables
            .queues
            .range((Bound::Excluded(key), Bound::Unbounded));
        later
            .map(|(key, _)| key)
            .take_while(move |key| key.owner == owner)
    }

    pub(crate) fn queue_deadlines(&self) -> &SortedSet<(Instant, JobNumber)> {
        &self.queue_deadlines
    }

    /// When time alone next wakes a head or ends a queue timeout.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            self.queue_deadlines.next_deadline(),
            self.openings.next_deadline(),
            self.managed.next_fit(),
            self.tables.dormant_until.iter().map(|(_, at)| *at).min(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// The managed heads, so that a prediction can say who holds what.
    pub(crate) fn managed(&self) -> &ManagedHeads {
        &self.managed
    }

    pub(crate) fn has_managed_heads(&self) -> bool {
        self.tables.queues.len() > 0
    }

    pub(crate) fn managed_head_of(&self, queue: &QueueKey) -> Option<&ManagedHead> {
        self.managed.get(self.tables.queues.get(queue)?.head)
    }

    /// Whether an entry reached its limit on evaluations while heads were still due.
    pub(crate) fn has_leftover_heads(&self) -> bool {
        !self.candidates.is_empty()
            || self.managed.lines.may_have_next()
            || self.managed.offers.has_offers()
    }

    pub(super) fn has_rate_waiters(&self, scope: ScopeNumber) -> bool {
        // A parked class is waiting but has no registered representative.
        self.first_rate_waiter(scope).is_some()
            || self.classes.has_waiters(Gate::Rate(scope))
            || self.managed.rate_waiters(scope).next().is_some()
    }

    /// The order and pool of the first plain head that waits for the rate.
    pub(crate) fn first_rate_waiter(&self, scope: ScopeNumber) -> Option<(u64, ScopeNumber)> {
        let all = (scope, 0, ScopeNumber(0))..=(scope, u64::MAX, ScopeNumber(u64::MAX));
        let mut waiters = self.rate_waiters.range(all);
        waiters.next().map(|(_, order, pool)| (*order, *pool))
    }

    /// The same for each count class of a key.
    pub(super) fn first_of_each_count(
        &self,
        scope: ScopeNumber,
    ) -> impl Iterator<Item = (u64, ScopeNumber)> {
        let end = move |class| (scope, class, u64::MAX, ScopeNumber(u64::MAX));
        let first_from = move |from| {
            self.key_waiters
                .range((from, Included(end(CountClass::LAST))))
                .next()
        };
        let first = first_from(Included((scope, CountClass::COMMON, 0, ScopeNumber(0))));
        let firsts = successors(first, move |(_, class, ..)| {
            first_from(Excluded(end(*class)))
        });
        firsts.map(|(.., order, pool)| (*order, *pool))
    }

    pub(super) fn reservation_of(&self, job: JobNumber) -> Option<Reservation> {
        self.tables.head_gates.get(&job)?.reservation
    }

    pub(super) fn managed_queues(&self) -> Vec<ManagedQueue> {
        Vec::from_iter(self.tables.queues.iter().map(|(_, it)| it.clone()))
    }

    /// Whether a head holds a gate besides the one that it waits for, or has reserved a worker.
    pub(crate) fn keeps_gates(&self, job: JobNumber) -> bool {
        let stored = self.tables.head_gates.get(&job);
        stored.is_some_and(|it| !it.kept.is_empty() || it.reservation.is_some())
    }
}

impl WaitersView<'_> {
    /// The jobs and takes that wait in a quota or its descendants: those of a tenant, or else all.
    pub(crate) fn waiting_under(self, pool: ScopeNumber, tenant: Option<&Arc<str>>) -> u64 {
        let waiting = |pool| match (self.waiters.waiting_in(pool), tenant) {
            (1.., Some(tenant)) => self.waiters.waiting_of(pool, tenant),
            (all, _) => all as u64,
        };
        self.gates.definitions.subtree(pool).map(waiting).sum()
    }

    /// The head of a queue, and the gate that last blocked it.
    pub(crate) fn head_of(self, queue: &QueueKey) -> Option<(JobNumber, Gate)> {
        if let Some(managed) = self.waiters.tables.queues.get(queue) {
            return Some((managed.head, managed.gate));
        }
        let pool = queue.owner.pool().filter(|_| queue.may_be_plain())?;
        // A plain head is in the only queue of its pool.
        self.waiters.jobs_in(queue)?;
        let head = self.gates.windows.scope(pool)?.head?;
        Some((head.job, self.gate_of(head)))
    }

    /// The first head of a tenant, or of the work without one, and the gate that it waits for.
    pub(crate) fn first_head_of(
        self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
    ) -> Option<(JobNumber, Gate)> {
        let managed = &self.waiters.managed;
        let oldest = managed.lane_heads(pool, tenant, 0..u64::MAX).next();
        let (job, gate) = match oldest {
            Some(head) => (head.rank.job, head.status.gate()),
            None => (self.waiters.queues_of(pool, tenant)).find_map(|it| self.head_of(&it))?,
        };
        Some((
            job,
            managed.get(job).map_or(gate, |it| managed.awaited_gate(it)),
        ))
    }

    /// The first-ranked head of a pool, and the gate that it waits for.
    pub(crate) fn first_head(self, pool: ScopeNumber) -> Option<(JobNumber, Gate)> {
        if let Some(head) = self.gates.windows.scope(pool)?.head {
            return Some((head.job, self.gate_of(head)));
        }
        let managed = &self.waiters.managed;
        match managed.first_in(pool) {
            Some(head) => Some((head.rank.job, managed.awaited_gate(head))),
            // A tenant's one-job pools share a queue, so its head may be in another pool (S69).
            None => Some((
                self.waiters.queued_in(pool, self.gates.jobs).next()?,
                Gate::Due,
            )),
        }
    }

    /// The gate that a head waits for.
    pub(crate) fn gate_of(self, head: Head) -> Gate {
        match head.waits {
            Waits::Alone(gate) => gate,
            Waits::InKind(class) => {
                let job = self.gates.jobs.get(head.job);
                let order = job.map(|job| self.gates.jobs.queue_order(head.job, job));
                let segment = order.and_then(|order| self.waiters.segment_of(class, order));
                segment.required().map_or(Gate::Due, |(_, gate)| gate)
            }
        }
    }

    /// The order of the first job of a pool's `sole_queue`, and whether it is a managed head (S64).
    pub(super) fn first_of_sole(self, queue: &QueueKey) -> Option<(u64, bool)> {
        let (gates, pool) = (self.gates, queue.owner.pool()?);
        let first = self.waiters.jobs_in(queue)?.first()?;
        let options = gates.jobs.options(self.gates.jobs.job_at(first));
        let has_costs = options.is_some_and(|options| !options.costs.is_empty());
        // Only a managed head can reserve a worker against lighter jobs. A waiter class mixes events,
        // so it cannot wait for the gate or the workers of one.
        let needs_holds = || {
            let job = gates.jobs.get(gates.jobs.job_at(first));
            let is_step = job.is_some_and(|job| job.parent.is_some());
            let spec = job.and_then(|job| gates.jobs.interner().get(job.spec));
            spec.is_some_and(|spec| {
                // Only a managed head can pass a key that another head keeps (S195).
                let passes_kept_keys =
                    is_step && !spec.rules.buckets.is_empty() && gates.features().orders_holds();
                (queue.owner.is_lane() && spec.is_heavy())
                    || passes_kept_keys
                    || gates.gated_event(spec).is_some()
                    || gates.fleet.has_dedicated(spec)
            })
        };
        let is_managed = has_costs
            || is_promoted(first)
            || self.waiters.has_tenant_jobs(pool)
            || gates.definitions.quota_at(pool).is_some()
            || (gates.features().has_lanes() && needs_holds());
        (!gates.is_being_split(queue)).then_some((first, is_managed))
    }

    /// Whether a queue goes to the back after a start, because other tenants or quotas compete (S69, S131).
    pub(super) fn takes_turns(self, pool: ScopeNumber, queue: &QueueKey) -> bool {
        queue.tenant.is_some()
            || self.waiters.has_tenant_jobs(pool)
            || self.gates.definitions.has_relatives(pool)
    }
}

fn has_priority(jobs: &Ranked, priority: i8) -> bool {
    let first = jobs.first_from(first_order(priority));
    first.is_some_and(|first| priority_of(first) == priority)
}
