//! Unfinished jobs by state, deadline, worker and tenant.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::collections::violations::Required;
use crate::model::job::{Job, JobNumber, ScopeNumber, State, WorkerNumber};
use crate::model::time::Instant;

/// What a job's deadline is for. Its state decides which one it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// A delayed job becomes due.
    Delay,
    /// A starting job must be confirmed.
    Confirmation,
    /// An active job is told to stop.
    TimeLimit,
}

/// Everything about a job that decides its entries in the index. The default has none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IndexedState {
    deadline: Option<(Timer, Instant)>,
    delayed_in: Option<ScopeNumber>,
    running_in: Option<(ScopeNumber, Option<WorkerNumber>)>,
    is_leased: bool,
    awaits_children: bool,
}

impl IndexedState {
    pub(crate) fn of(job: &Job) -> IndexedState {
        IndexedState {
            deadline: match &job.state {
                State::Delayed { due } => Some((Timer::Delay, *due)),
                State::Starting(attempt) => attempt.deadline.map(|at| (Timer::Confirmation, at)),
                State::Active(attempt) => attempt.deadline.map(|at| (Timer::TimeLimit, at)),
                State::Queued | State::Ended(_) | State::AwaitsChildren(_) => None,
            },
            delayed_in: job
                .pool
                .filter(|_| matches!(job.state, State::Delayed { .. })),
            running_in: job.pool.zip(job.current().map(|attempt| attempt.worker)),
            is_leased: job.lease.is_some(),
            awaits_children: matches!(job.state, State::AwaitsChildren(_)),
        }
    }

    pub(crate) fn is_running(self) -> bool {
        self.running_in.is_some()
    }
}

/// *Running* means starting or active.
#[derive(Debug, Default)]
pub(crate) struct StateIndex {
    deadlines: [SortedSet<(Instant, JobNumber)>; 3],
    delayed: SortedMap<ScopeNumber, u64>,
    running: SortedMap<ScopeNumber, Ranked>,
    running_total: u64,
    parents_total: u64,
    on_workers: SortedSet<(WorkerNumber, JobNumber)>,
    tenant_slots: SortedMap<(ScopeNumber, Arc<str>), u64>,
    leased: SortedSet<JobNumber>,
    /// The sum of `tenant_slots` for each pool.
    slots_of_tenants: SortedMap<ScopeNumber, u64>,
}

impl StateIndex {
    pub(crate) fn deadlines(&self, timer: Timer) -> &SortedSet<(Instant, JobNumber)> {
        &self.deadlines[timer as usize]
    }

    /// The jobs whose deadline has been reached, earliest first.
    pub(crate) fn due(&self, timer: Timer, now: Instant) -> impl Iterator<Item = JobNumber> {
        self.deadlines(timer)
            .iter()
            .map_while(move |(at, job)| (*at <= now).then_some(*job))
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines
            .iter()
            .filter_map(SortedSet::next_deadline)
            .min()
    }

    pub(crate) fn delayed_in(&self, pool: ScopeNumber) -> u64 {
        self.delayed.get(&pool).copied().unwrap_or(0)
    }

    pub(crate) fn running_total(&self) -> u64 {
        self.running_total
    }

    /// The number of jobs that await their children.
    pub(crate) fn parents_total(&self) -> u64 {
        self.parents_total
    }

    /// The running jobs of a pool, borrowers included, in submission order.
    pub(crate) fn running_in(&self, pool: ScopeNumber) -> impl Iterator<Item = JobNumber> {
        self.running
            .get(&pool)
            .into_iter()
            .flat_map(Ranked::iter)
            .map(JobNumber)
    }

    pub(crate) fn newest_running(&self, pool: ScopeNumber) -> Option<JobNumber> {
        self.running.get(&pool)?.last().map(JobNumber)
    }

    /// The running jobs of a worker, in submission order.
    pub(crate) fn on_worker(&self, worker: WorkerNumber) -> impl Iterator<Item = JobNumber> {
        let all = (worker, JobNumber(0))..=(worker, JobNumber(u64::MAX));
        self.on_workers.range(all).map(|(_, job)| *job)
    }

    /// The number of a pool's slots that a tenant uses.
    pub(crate) fn slots_of(&self, pool: ScopeNumber, tenant: &Arc<str>) -> u64 {
        self.tenant_slots
            .get(&(pool, Arc::clone(tenant)))
            .copied()
            .unwrap_or(0)
    }

    pub(crate) fn slots_of_tenants(&self, pool: ScopeNumber) -> u64 {
        self.slots_of_tenants.get(&pool).copied().unwrap_or(0)
    }

    /// The next tenant by name that uses a slot of the pool.
    pub(crate) fn tenant_after(&self, pool: ScopeNumber, tenant: &Arc<str>) -> Option<Arc<str>> {
        let later = (
            Bound::Excluded((pool, Arc::clone(tenant))),
            Bound::Unbounded,
        );
        let ((of, next), _) = self.tenant_slots.range(later).next()?;
        (*of == pool).then(|| Arc::clone(next))
    }

    /// The jobs with a caller's lease, in submission order.
    pub(crate) fn leased(&self) -> impl Iterator<Item = JobNumber> {
        self.leased.iter().copied()
    }

    /// Moves a job. `tenant` is needed only if the job begins or ceases to run.
    pub(crate) fn update(
        &mut self,
        job: JobNumber,
        before: IndexedState,
        after: IndexedState,
        tenant: Option<Arc<str>>,
    ) {
        if before.deadline != after.deadline {
            if let Some((timer, at)) = before.deadline {
                self.deadlines[timer as usize].remove(&(at, job));
            }
            if let Some((timer, at)) = after.deadline {
                self.deadlines[timer as usize].insert((at, job));
            }
        }
        if let Some(pool) = after.delayed_in {
            *self.delayed.entry(pool).or_default() += 1;
        }
        if let Some(pool) = before.delayed_in {
            decrement(&mut self.delayed, &pool);
        }
        self.parents_total += u64::from(after.awaits_children);
        self.parents_total -= u64::from(before.awaits_children);
        if after.is_leased && !before.is_leased {
            self.leased.insert(job);
        } else if before.is_leased && !after.is_leased {
            self.leased.remove(&job);
        }
        match (before.running_in, after.running_in) {
            (None, Some((pool, worker))) => {
                self.running_total += 1;
                self.running.entry(pool).or_default().insert(job.0);
                self.on_workers.extend(worker.map(|worker| (worker, job)));
                if let Some(tenant) = tenant {
                    *self.slots_of_tenants.entry(pool).or_default() += 1;
                    *self.tenant_slots.entry((pool, tenant)).or_default() += 1;
                }
            }
            (Some((pool, worker)), None) => {
                if let Some(jobs) = self.running.get_mut(&pool).required() {
                    self.running_total -= u64::from(jobs.remove(job.0));
                    if jobs.is_empty() {
                        self.running.remove(&pool);
                    }
                }
                if let Some(worker) = worker {
                    self.on_workers.remove(&(worker, job));
                }
                if let Some(tenant) = tenant {
                    decrement(&mut self.slots_of_tenants, &pool);
                    decrement(&mut self.tenant_slots, &(pool, tenant));
                }
            }
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    /// Compares the contents. The shape of a `Ranked` depends on its history.
    pub(crate) fn matches(&self, other: &StateIndex) -> bool {
        let running = |index: &StateIndex| {
            Vec::from_iter(
                index
                    .running
                    .iter()
                    .map(|(pool, jobs)| (*pool, Vec::from_iter(jobs.iter()))),
            )
        };
        running(self) == running(other)
            && self.running_total == other.running_total
            && self.parents_total == other.parents_total
            && self.deadlines == other.deadlines
            && self.delayed == other.delayed
            && self.on_workers == other.on_workers
            && self.tenant_slots == other.tenant_slots
            && self.slots_of_tenants == other.slots_of_tenants
            && self.leased == other.leased
    }
}

fn decrement<K: Ord>(counts: &mut SortedMap<K, u64>, key: &K) {
    match counts.get_mut(key).required() {
        Some(count) if *count > 1 => *count -= 1,
        _ => {
            counts.remove(key);
        }
    }
}
