//! Keeps a head that cannot start anyway from holding what other work could use (S194).
//!
//! Most holds obstruct nobody: a full pool or an empty window is closed for every job. The others are a kept
//! gate, a reserved worker, and a rate that has units left but too few for its holder. A head with such a hold
//! waits for a *hard blocker* instead, as soon as it has one: a pause, an absent worker, or a limit of its own.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::command::Executor;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::rate::Rate;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::gates::Applicant;
use crate::parts::waiters::managed::holds::last_to_open;
use crate::parts::waiters::managed::index::{ManagedHead, Status};
use crate::parts::waiters::managed::keeping::Stage;
use crate::parts::waiters::{Scheduler, WaitersView};

/// What a head holds, or is about to.
pub(super) struct Holding<'a> {
    pub(super) job: &'a Applicant,
    pub(super) awaited: Gate,
    /// A reserved worker counts as kept.
    pub(super) kept: Vec<Stage>,
}

impl Stage {
    /// Whether holding a gate of this stage can obstruct jobs that have other keys. An inline rate does not
    /// count, because there may be one for each customer, and all would let go whenever a common key closes.
    fn is_beyond_keys(self, job: &Applicant) -> bool {
        self > Stage::PoolRate || (self == Stage::PoolRate && job.quota.is_some())
    }
}

impl WaitersView<'_> {
    /// Whether the job needs a worker, and no available one could run it.
    pub(in crate::parts::waiters) fn lacks_usable_worker(self, job: &Applicant) -> bool {
        job.interned.spec.executor == Executor::Worker && !self.gates.fleet.could_run(&job.interned)
    }

    fn holding_of(self, head: &ManagedHead) -> Holding<'_> {
        let kept = head.kept.iter().map(|(_, it)| self.stage_of(&head.job, it));
        let reserved = self.waiters.reservation_of(head.rank.job);
        Holding {
            job: &head.job,
            awaited: head.status.gate(),
            kept: kept.chain(reserved.map(|_| Stage::Worker)).collect(),
        }
    }

    /// The stage of the awaited gate, if the head would obstruct others there.
    fn obstructed_stage(self, job: &Applicant, awaited: Gate) -> Option<Stage> {
        match awaited {
            Gate::Rate(scope) if self.gates.cost_at(job, scope) > Some(1) => {
                match self.status_at(job, awaited) {
                    Status::Holds(_, resource) => Some(self.stage_of(job, &resource)),
                    Status::Due | Status::Aside(_) => None,
                }
            }
            // Under the exception of xyOps, it holds up the other lanes of its pool.
            Gate::Worker => self.worker_gate_of(job).map(|_| Stage::PoolRate),
            _ => None,
        }
    }

    /// The gate that a head must wait for instead, if any.
    pub(super) fn hard_blocker(self, holding: &Holding<'_>) -> Option<Gate> {
        let (gates, job, awaited) = (self.gates, holding.job, holding.awaited);
        let own = self.obstructed_stage(job, awaited);
        let own = own.filter(|_| awaited == Gate::Worker || !gates.is_stopped(job, awaited));
        let last_stage = holding.kept.iter().copied().chain(own).max()?;
        if (awaited != Gate::Worker || !holding.kept.is_empty()) && self.lacks_usable_worker(job) {
            return Some(Gate::Worker);
        }
        // These holds concern only its own tenant, and a backoff must not visit every tenant.
        if last_stage == Stage::TenantRate {
            return None;
        }
        // A rate that opens in time for the awaited one is not what the head waits for.
        let awaited_at = match awaited {
            Gate::Rate(scope) => self.opens_at(job, scope),
            _ => self.now(),
        };
        let is_late = |scope: &ScopeNumber| self.opens_at(job, *scope) > awaited_at;
        let of_tenant = gates.check_tenant_gates(job, self.now()).err();
        let of_tenant = of_tenant.filter(|blocked| {
            let mut closed = gates.closed_tenant_rates(job, self.now());
            !matches!(blocked.gate, Gate::Rate(_))
                || gates.tenant_backoff(job, self.now()).is_some()
                || closed.any(|need| need.scope.as_ref().is_none_or(is_late))
        });
        let late_key = || {
            let keys = gates.buckets_of(job).filter(is_late);
            let keys = keys.filter(|key| self.would_wait_at(job, Gate::Rate(*key)));
            let openings = keys.map(|key| (gates.opening_for(job, key, self.now()), false, key));
            last_to_open(openings).map(Gate::Rate)
        };
        (of_tenant.map(|blocked| blocked.gate))
            .or_else(|| self.first_stopped_gate(job))
            .or_else(|| last_stage.is_beyond_keys(job).then(late_key)?)
    }

    fn opens_at(self, job: &Applicant, scope: ScopeNumber) -> Instant {
        let opening = self.gates.opening_for(job, scope, self.now());
        opening.time(self.now()).unwrap_or(Instant::FOREVER)
    }

    /// A closed gate in `skip` mode is no hard blocker, because the job does not wait for it.
    fn would_wait_at(self, job: &Applicant, gate: Gate) -> bool {
        !self.gates.skips_head(job, self.gates.blocked_at(job, gate))
    }

    /// The first gate that a pause, a backoff or an override of 0 closes for the job, apart from its tenant's.
    fn first_stopped_gate(self, job: &Applicant) -> Option<Gate> {
        let of_pools = job.pools().flat_map(|pool| {
            let rates = job.rates_in(pool).map(Gate::Rate);
            [job.slot_gate(pool)].into_iter().chain(rates)
        });
        let keys = self.gates.buckets_of(job).map(Gate::Rate);
        let mut gates = [Gate::Event].into_iter().chain(of_pools).chain(keys);
        gates.find(|gate| {
            // A count of 0 leaves the gate open for a job that has no rate there.
            let is_closed = || match gate {
                Gate::Rate(scope) => {
                    self.gates.opening_for(job, *scope, self.now()) != Opening::Open
                }
                _ => true,
            };
            self.gates.is_stopped(job, *gate) && is_closed() && self.would_wait_at(job, *gate)
        })
    }

    /// The hard blocker of a holder, which must then let go.
    pub(in crate::parts::waiters) fn hard_blocker_of(self, head: &ManagedHead) -> Option<Gate> {
        head.last_stage?;
        self.hard_blocker(&self.holding_of(head))
    }

    /// Whether time alone does not tell when this gate opens, or the job has no worker.
    pub(super) fn is_outage(self, job: &Applicant, blocker: Gate) -> bool {
        blocker == Gate::Worker || self.gates.is_stopped(job, blocker)
    }
}

impl Scheduler<'_> {
    /// Indexes a holder by what could become its hard blocker. Call this once it has all its holds.
    pub(super) fn watch_holder(&mut self, job: JobNumber) {
        let head = self.waiters.managed.get(job);
        let head = head.filter(|head| matches!(head.status, Status::Holds(..)));
        let last_stage = head
            .filter(|_| self.header.features().orders_holds())
            .and_then(|head| {
                let Holding { job, awaited, kept } = self.view().holding_of(head);
                let own = self.view().obstructed_stage(job, awaited);
                kept.into_iter().chain(own).max()
            });
        if let Some(last_stage) = last_stage {
            self.waiters.managed.watch(job, last_stage);
        }
    }

    /// Rechecks the holders for which this scope, if it is a key, is closed.
    pub(in crate::parts::waiters) fn recheck_key_watchers(&mut self, scope: ScopeNumber) {
        let managed = &mut self.waiters.managed;
        let name = (!managed.watchers.by_key.is_empty()).then(|| self.windows.scope(scope));
        let watchers = name
            .flatten()
            .and_then(|it| managed.watchers.by_key.get(&*it.name));
        for (own, jobs) in watchers.into_iter().flat_map(SortedMap::iter) {
            let is_closed = |cost| {
                !self
                    .windows
                    .is_rate_open(scope, cost, *own, self.header.now())
            };
            let largest_first = jobs.iter().rev();
            let blocked = largest_first.map_while(|(cost, job)| is_closed(*cost).then_some(*job));
            managed.to_recheck.extend(blocked);
        }
    }

    /// Rechecks the holders that need this scope, if it stops their work.
    pub(in crate::parts::waiters) fn recheck_stopped_watchers(&mut self, scope: ScopeNumber) {
        self.recheck_key_watchers(scope);
        if self.waiters.managed.watchers.by_pool.is_empty() || !self.gates().stops_work(scope) {
            return;
        }
        let owner = self.gates().quota_of_window(scope);
        let managed = &mut self.waiters.managed;
        for pool in self
            .definitions
            .subtree(owner.map_or(scope, |(pool, _)| pool))
        {
            let all = (pool, JobNumber(0))..=(pool, JobNumber(u64::MAX));
            let watchers = managed.watchers.by_pool.range(all);
            managed.to_recheck.extend(watchers.map(|(_, job)| *job));
        }
    }

    /// Rechecks the holders that no available worker could run any more.
    pub(in crate::parts::waiters) fn recheck_worker_watchers(&mut self) {
        let managed = &self.waiters.managed;
        let stranded = managed.watchers.by_workers.values().filter(|jobs| {
            let first = jobs.first().and_then(|job| managed.get(*job));
            first.is_some_and(|head| self.view().lacks_usable_worker(&head.job))
        });
        let stranded = Vec::from_iter(stranded.flat_map(SortedSet::iter).copied());
        self.waiters.managed.to_recheck.extend(stranded);
    }
}

/// The holders that obstruct others, by the gates whose changes can give them a hard blocker. Those of their
/// tenant and event have other indexes.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    by_pool: SortedSet<(ScopeNumber, JobNumber)>,
    by_key: SortedMap<Arc<str>, KeyWatchers>,
    by_workers: SortedMap<Resource, SortedSet<JobNumber>>,
}

/// By their own count, with the units that they need, or 0 if only a stop of the key concerns them.
type KeyWatchers = SortedMap<Option<Rate>, SortedSet<(u64, JobNumber)>>;

impl Watchers {
    pub(super) fn update(&mut self, head: &ManagedHead, is_added: bool) {
        let (job, number) = (&head.job, head.rank.job);
        let Some(last_stage) = head.last_stage else {
            return;
        };
        if job.interned.spec.executor == Executor::Worker {
            let workers = Resource::Workers(Arc::clone(&head.targets), job.interned.rules.weight);
            toggle_in(&mut self.by_workers, &workers, number, is_added);
        }
        if last_stage == Stage::TenantRate {
            return;
        }
        self.by_pool.toggle((job.pool, number), is_added);
        for (name, rate) in job.interned.buckets() {
            let cost = job.cost_of(name) * u64::from(last_stage.is_beyond_keys(job));
            let of_key = self.by_key.entry(name.into()).or_default();
            toggle_in(of_key, &rate.as_own(), (cost, number), is_added);
            if of_key.is_empty() {
                self.by_key.remove(name);
            }
        }
    }
}

fn toggle_in<K: Ord + Clone, V: Ord>(
    sets: &mut SortedMap<K, SortedSet<V>>,
    key: &K,
    value: V,
    is_added: bool,
) {
    let set = sets.entry(key.clone()).or_default();
    set.toggle(value, is_added);
    if set.is_empty() {
        sets.remove(key);
    }
}
