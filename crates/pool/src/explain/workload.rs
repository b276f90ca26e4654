//! Sums the work that precedes a job, or that a pool must do to be empty (S105).
//!
//! Only the largest tenants and the first pools of a bucket are read. The rest are assumed to be like
//! them, so the cost does not depend on the backlog.

use alloc::vec::Vec;

use crate::explain::backlog::{Backlog, SCANNED_MAX};
use crate::model::job::ScopeNumber;
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::queue_order::{first_order, ticket_of};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::definitions::RateRef;
use crate::parts::gates::{Applicant, JobWindow};
use crate::parts::waiters::OVERTAKING_RATIO;

/// The pools of a bucket that are read.
pub(super) const POOLS_MAX: usize = 16;

/// The queues of each tenant that are read.
const LANES_MAX: usize = 16;

/// The jobs that must start, and those that keep coming.
#[derive(Clone, Debug)]
pub(super) struct Workload<'j> {
    /// The jobs of the pool.
    pub(super) jobs: f64,
    /// Those of them that are in the subject's own queue.
    pub(super) own_jobs: f64,
    pub(super) inflow_per_s: f64,
    pub(super) loads: Vec<Load<'j>>,
    /// Whether some of the jobs have other limits than `loads`, so that no time follows from those.
    pub(super) limits_differ: bool,
}

/// What a workload takes from one rate.
#[derive(Clone, Debug)]
pub(super) struct Load<'j> {
    pub(super) window: JobWindow<'j>,

    pub(super) units: f64,
    pub(super) inflow_per_s: f64,
}

impl Backlog<'_> {
    pub(super) fn arrivals_per_s(self, pool: ScopeNumber, at: Instant) -> f64 {
        let traffic = self.waiters.traffic_of(pool);
        traffic.map_or(0.0, |it| it.arrivals.sustained_per_s(at))
    }

    /// The work up to and including a job. Other queues of its pool take turns with its own.
    pub(super) fn workload_before<'j>(
        self,
        job: &'j Applicant,
        pool: &str,
        at: Instant,
    ) -> Workload<'j> {
        let has_own_pool = matches!(job.queue.owner, QueueOwner::Spec(_));
        // Jobs with pools of their own meet only at buckets.
        let before = if has_own_pool { 0 } else { job.order };
        let mut work = self.own_workload(job, pool, before, true);
        if job.queue.owner.is_lane() {
            // The keys of other lanes cannot delay it.
            work.limits_differ = self.sizes_differ(job);
        }
        let priority = job.priority();
        let rank =
            |queue: &QueueKey, order| self.waiters.jobs_in(queue).map_or(0, |it| it.rank(order));
        let higher = |queue: &QueueKey| rank(queue, first_order(priority)) as f64;
        let turns = (work.own_jobs - higher(&job.queue)).max(1.0);
        let own_service_s = work.service_time_s(|load| load.units / work.own_jobs);
        self.add_other_queues(job, &mut work, |queue, service_s| {
            if queue.owner.is_lane() && self.is_stuck_elsewhere(queue, job) {
                return 0.0;
            }
            if queue.owner.is_lane() && queue.flow(priority) == Some(job.flow()) {
                return rank(queue, job.order) as f64;
            }
            let through = rank(queue, first_order(priority.saturating_sub(1))) as f64;
            // In a quota, tenants get equal service time instead of equal numbers of starts (S95).
            let by_cost = job.quota.is_some() && service_s > 0.0 && own_service_s > 0.0;
            let turns = if by_cost {
                turns * own_service_s / service_s
            } else {
                turns
            };
            through.min(higher(queue) + turns)
        });
        let queued = self
            .waiters
            .jobs_in(&job.queue)
            .map_or(0, |jobs| jobs.len());
        if queued * OVERTAKING_RATIO >= self.waiters.waiting_in(job.pool)
            && let Some(traffic) = self.waiters.traffic_of(job.pool)
        {
            work.add_inflow(traffic.overtaking.sustained_per_s(at));
        }
        self.add_other_pools(job, &mut work, job.order, None);
        work
    }

    /// Whether a lane waits for a worker, a bucket or an event that the job does not need.
    fn is_stuck_elsewhere(self, lane: &QueueKey, job: &Applicant) -> bool {
        self.waiters.managed_head_of(lane).is_some_and(|head| {
            let is_foreign = |scope| self.gates.shared_rates_of(job).all(|own| own != scope);
            let has_bucket = |scope| !self.gates.is_quota_window(&head.job, scope);
            matches!(head.status.gate(), Gate::Rate(it) if has_bucket(it) && is_foreign(it))
                || (head.status.gate() == Gate::Event
                    && head.job.interned.event != job.interned.event)
                || self.stalls().worker_shortage(&head.job).is_some()
        })
    }

    /// All work of the pool of a queued job. At a bucket, the jobs of other pools count if they
    /// precede `until`.
    pub(super) fn workload_of_pool<'j>(
        self,
        job: &'j Applicant,
        pool: &str,
        until: u64,
        at: Instant,
    ) -> Workload<'j> {
        let mut work = match job.queue.owner {
            QueueOwner::Spec(_) => self.own_workload(job, pool, 0, true),
            _ => self.own_workload(job, pool, u64::MAX, false),
        };
        self.add_other_queues(job, &mut work, |queue, _| {
            self.waiters
                .jobs_in(queue)
                .map_or(0.0, |jobs| jobs.len() as f64)
        });
        work.add_inflow(self.arrivals_per_s(job.pool, at));
        // What other pools submit later delays only what this one submissions later.
        let inflow_at = (work.inflow_per_s > 0.0 || until == u64::MAX).then_some(at);
        self.add_other_pools(job, &mut work, until, inflow_at);
        work
    }

    /// The jobs before `order` in the job's queue, and perhaps the job itself.
    fn own_workload<'j>(
        self,
        job: &'j Applicant,
        pool: &str,
        order: u64,
        with_job: bool,
    ) -> Workload<'j> {
        let ahead = self
            .waiters
            .jobs_in(&job.queue)
            .map_or(0, |jobs| jobs.rank(order));
        let jobs = (ahead + usize::from(with_job)).max(1) as f64;
        let specs = Vec::from_iter(self.specs_in(job.pool).take(SCANNED_MAX));
        let members: usize = specs.iter().map(|(_, jobs)| jobs).sum();

        let load = |window: JobWindow<'j>| {
            let exempt = specs.iter().filter(|(spec, _)| {
                let is_pools = window.name == pool && spec.pool_rate.is_some();
                let mut buckets = spec.buckets();
                window.is_inline() && !is_pools && !buckets.any(|(name, _)| window.name == name)
            });
            let exempt: usize = exempt.map(|(_, jobs)| jobs).sum();
            // All jobs of a lane have the same rates.
            let exempt = if job.queue.owner.is_lane() { 0 } else { exempt };
            let paying = 1.0 - exempt as f64 / members.max(1) as f64;
            let ahead = self.units_before(&job.queue, &window, order).expected;
            Load {
                units: ahead * paying + if with_job { window.cost as f64 } else { 0.0 },
                inflow_per_s: 0.0,
                window,
            }
        };
        let windows = self.gates.windows_of(job, pool).into_iter();
        Workload {
            jobs,
            own_jobs: jobs,
            inflow_per_s: 0.0,
            loads: windows.map(load).collect(),
            limits_differ: self.others_differ(job),
        }
    }

    fn mean_cost(self, queue: &QueueKey, window: &JobWindow) -> f64 {
        let jobs = self.waiters.jobs_in(queue).map_or(0, |jobs| jobs.len());
        self.units_before(queue, window, u64::MAX).expected / jobs.max(1) as f64
    }

    /// Adds jobs of the pool's other queues. `count` says how many, given the service time of one
    /// job.
    fn add_other_queues(
        self,
        job: &Applicant,
        work: &mut Workload,
        count: impl Fn(&QueueKey, f64) -> f64,
    ) {
        if matches!(job.queue.owner, QueueOwner::Spec(_)) {
            return;
        }
        let len = |queue: &QueueKey| self.waiters.jobs_in(queue).map_or(0, |jobs| jobs.len());
        let tenants = self
            .waiters
            .largest_backlogs(job.pool, None)
            .take(SCANNED_MAX);
        let tenants = core::iter::once(None).chain(tenants.map(|(tenant, _)| Some(tenant)));
        let queues = tenants.flat_map(|tenant| {
            let queues = self.waiters.queues_of(job.pool, tenant);
            let others = queues.filter(|queue| *queue != job.queue && len(queue) > 0);
            others.take(LANES_MAX)
        });
        let queues = Vec::from_iter(queues);
        let read = len(&job.queue) + queues.iter().map(len).sum::<usize>();
        let unread = self.waiters.waiting_in(job.pool).saturating_sub(read) as f64;
        let tenants = self.waiters.tenants_in(job.pool);
        let name = self.query.scope_name(job.pool).unwrap_or_default();
        let unread_queues = tenants.saturating_sub(SCANNED_MAX as u64).max(1) as f64;
        for (position, queue) in queues.iter().enumerate() {
            let service_s = work.service_time_s(|load| self.mean_cost(queue, &load.window));
            let mut jobs = count(queue, service_s);
            if position + 1 == queues.len() && jobs > 0.0 {
                jobs += unread.min(jobs * unread_queues);
            }
            work.jobs += jobs;
            let lane = self
                .waiters
                .managed_head_of(queue)
                .filter(|_| queue.owner.is_lane());
            let pays =
                |load: &Load| lane.is_none_or(|head| head.job.interned.pays(&load.window, name));
            for load in work
                .loads
                .iter_mut()
                .filter(|load| !load.is_tenants() && pays(load))
            {
                load.units += jobs * self.mean_cost(queue, &load.window);
            }
        }
    }

    /// Adds what other pools take from the job's buckets before `until`, and their inflow at a time.
    fn add_other_pools(
        self,
        job: &Applicant,
        work: &mut Workload,
        until: u64,
        inflow_at: Option<Instant>,
    ) {
        for load in &mut work.loads {
            let Some(demand) = self.waiters.demand().buckets.get(&*load.window.name) else {
                continue;
            };
            let own = demand.pools.0.get(&job.pool).copied().unwrap_or(0);
            let mut unread = (demand.orders.len() as u64).saturating_sub(own);
            let (mut cost, mut last_read) = (load.window.cost as f64, 0);
            let pools = demand.pools.0.iter().filter(|(pool, _)| **pool != job.pool);
            for (pool, jobs) in pools.take(POOLS_MAX) {
                unread = unread.saturating_sub(*jobs);
                let Some(head) = self.head_at_rate(*pool) else {
                    continue;
                };
                (cost, last_read) = (self.mean_cost(&head.queue, &load.window), head.order);
                let before: usize = self
                    .waiters
                    .orders_in(*pool)
                    .map(|orders| orders.rank(until))
                    .sum();
                load.units += cost * (before as u64).min(*jobs) as f64;
                load.inflow_per_s +=
                    inflow_at.map_or(0.0, |at| cost * self.arrivals_per_s(*pool, at));
            }
            // Pools are numbered as they are created, so the unread ones have later jobs.
            let number = |order: u64| ticket_of(order).0 as f64;
            let last = demand.orders.last().map_or(0, |(order, _)| *order);
            let length = (number(last) - number(last_read)).max(1.0);
            let share = ((number(until) - number(last_read)) / length).clamp(0.0, 1.0);
            load.units += cost * unread as f64 * share;
        }
    }

    /// Adds the backlogs of the other quotas that share a rate with the job's, as if they all went first.
    pub(super) fn with_relatives<'j>(
        self,
        job: &Applicant,
        mut work: Workload<'j>,
    ) -> Workload<'j> {
        let others = self
            .gates
            .definitions
            .family(job.pool)
            .into_iter()
            .filter(|pool| *pool != job.pool);
        for head in others
            .filter_map(|pool| self.head_at_rate(pool))
            .take(POOLS_MAX)
        {
            let jobs = self.waiters.waiting_in(head.pool) as f64;
            for load in &mut work.loads {
                if head.quota_needs().any(|need| need.id() == load.window.name) {
                    load.units += jobs * self.mean_cost(&head.queue, &load.window);
                }
            }
        }
        work
    }

    /// The first head of a pool, unless it waits for a slot or worker and so uses little of a rate.
    fn head_at_rate(self, pool: ScopeNumber) -> Option<Applicant> {
        let (head, Gate::Rate(_) | Gate::Due) = self.query.waiters_view().first_head(pool)? else {
            return None;
        };
        self.gates.applicant(head)
    }
}

impl Load<'_> {
    /// Whether only the subject's tenant pays it (S84).
    pub(super) fn is_tenants(&self) -> bool {
        self.window
            .of_quota
            .as_ref()
            .is_some_and(RateRef::is_tenants)
    }
}

impl Workload<'_> {
    /// The seconds that the quota needs to supply a job with these costs (S95).
    fn service_time_s(&self, cost: impl Fn(&Load) -> f64) -> f64 {
        let loads = self.loads.iter();
        let shared = loads.filter(|load| !load.window.is_inline() && !load.is_tenants());
        let seconds = shared.map(|load| {
            let rate = load.window.rate;
            cost(load) * f64::from(rate.window_s) / rate.count.max(1) as f64
        });
        seconds.fold(0.0, f64::max)
    }

    /// Adds arrivals that cost as much as the average job so far.
    fn add_inflow(&mut self, jobs_per_s: f64) {
        self.inflow_per_s += jobs_per_s;
        for load in self.loads.iter_mut().filter(|load| !load.is_tenants()) {
            load.inflow_per_s += jobs_per_s * load.units / self.jobs;
        }
    }

    pub(super) fn without_inflow(mut self) -> Self {
        self.inflow_per_s = 0.0;
        for load in &mut self.loads {
            load.inflow_per_s = 0.0;
        }
        self
    }
}
