//! What predictions and metrics know about the queues. No decision reads any of it.

pub(super) mod costs;
pub(super) mod demand;
pub(super) mod queue_ages;
pub(super) mod traffic;

use crate::model::job::ScopeNumber;
use crate::model::outcome::Reason;
use crate::model::queue::QueueKey;
use crate::model::time::Instant;
use crate::parts::gates::Applicant;
use crate::parts::waiters::Waiters;
use crate::parts::waiters::admission::Decision;
use crate::parts::waiters::statistics::costs::QueuedCosts;
use crate::parts::waiters::statistics::demand::DemandIndex;
use crate::parts::waiters::statistics::traffic::Traffic;
use alloc::sync::Arc;
use core::ops::Bound;

/// A job overtakes the backlog if less than one in this many waiting jobs is ahead in its queue.
pub(crate) const OVERTAKING_RATIO: usize = 8;

impl Waiters {
    pub(crate) fn demand(&self) -> &DemandIndex {
        &self.demand
    }

    pub(crate) fn costs(&self) -> &QueuedCosts {
        &self.costs
    }

    /// The number of tenants that have queued work in a pool.
    pub(crate) fn tenants_in(&self, pool: ScopeNumber) -> u64 {
        self.scopes.get(&pool).map_or(0, |known| known.tenants)
    }

    /// The number of a pool's queues, apart from one without a tenant.
    pub(crate) fn waiting_queues(&self, pool: ScopeNumber) -> u64 {
        self.scopes.get(&pool).map_or(0, |known| known.queues)
    }

    /// The tenant with the most queued jobs and takes, and their number. The last name wins a tie.
    pub(crate) fn largest_backlog(&self, pool: ScopeNumber) -> Option<(&str, u64)> {
        let (of, waiting, tenant) = self
            .backlogs
            .range(..(pool, u64::MAX, "".into()))
            .next_back()?;
        (*of == pool).then_some((tenant, *waiting))
    }

    /// The tenants with queued jobs or takes and their number, largest first and then by name.
    pub(crate) fn largest_backlogs(
        &self,
        pool: ScopeNumber,
        after: Option<(u64, Arc<str>)>,
    ) -> impl Iterator<Item = (&Arc<str>, u64)> {
        let (backlogs, first) = (&self.backlogs, Arc::<str>::from(""));
        let (waiting, tenant) = after.unwrap_or_else(|| (u64::MAX, Arc::clone(&first)));
        let next = move |waiting: u64, tenant: Arc<str>| {
            let later = (Bound::Excluded((pool, waiting, tenant)), Bound::Unbounded);
            let equal = backlogs.range(later).next();
            let found = equal.filter(|it| (it.0, it.1) == (pool, waiting));
            let found = found.or_else(|| {
                let mut smaller = backlogs.range(..(pool, waiting, Arc::clone(&first)));
                let (_, waiting, _) = smaller.next_back().filter(|it| it.0 == pool)?;
                backlogs
                    .range((pool, *waiting, Arc::clone(&first))..)
                    .next()
            });
            found.map(|(_, waiting, tenant)| (tenant, *waiting))
        };
        let largest = next(waiting, tenant);
        core::iter::successors(largest, move |(tenant, waiting)| {
            next(*waiting, Arc::clone(tenant))
        })
    }

    /// When the longest-waiting queued job entered its queue, rounded down to a second.
    pub(crate) fn oldest_queued_at(&self) -> Option<Instant> {
        self.queue_ages.oldest()
    }

    /// The number of heads evaluated and segments moved since creation or restore. This measures
    /// scheduler work and is not replicated.
    pub(crate) fn heads_visited(&self) -> u64 {
        self.visited
    }

    pub(crate) fn traffic_of(&self, pool: ScopeNumber) -> Option<&Traffic> {
        self.scopes.get(&pool)?.traffic.get()
    }

    /// Counts a job that starts, queues, or would have queued if there were room.
    pub(crate) fn count_arrival(&mut self, job: &Applicant, decision: Decision, now: Instant) {
        let starts = match decision {
            Decision::Start(_) => true,
            Decision::Queue(_) | Decision::Abort(Reason::QueueFull) => false,
            Decision::Abort(_) | Decision::TimeOut(_) => return,
        };
        let ahead = if (job.is_ranked() || job.priority() != 0) && !starts {
            Some(
                self.jobs_in(&job.queue)
                    .map_or(0, |jobs| jobs.rank(job.order)),
            )
        } else {
            starts.then_some(0)
        };
        let known = self.scopes.entry(job.pool).or_default();
        let waiting = known.queue.len() + known.other_jobs.len();
        let Some(traffic) = known.traffic.for_event(now) else {
            return;
        };
        (0..job.count).for_each(|_| traffic.arrivals.record(now));
        if waiting == 0 {
            traffic.backlog_since = now;
        } else if ahead.is_some_and(|ahead| ahead * OVERTAKING_RATIO < waiting) {
            traffic.overtaking.record(now);
        }
    }

    pub(crate) fn count_start(&mut self, scope: ScopeNumber, job: &Applicant, now: Instant) {
        let known = self.scopes.entry(scope).or_default();
        if let Some(traffic) = known.traffic.for_event(now) {
            (0..job.count).for_each(|_| traffic.starts.record(now));
        }
    }

    /// Updates the backlog of a tenant whose queue is about to gain or lose a job.
    pub(super) fn count_backlog(&mut self, queue: &QueueKey, gains: bool) {
        let (Some(pool), Some(tenant)) = (queue.owner.pool(), &queue.tenant) else {
            return;
        };
        let before = self.waiting_of(pool, tenant);
        let after = if gains {
            before + 1
        } else {
            before.saturating_sub(1)
        };
        self.backlogs.remove(&(pool, before, Arc::clone(tenant)));
        self.backlogs
            .extend((after > 0).then(|| (pool, after, Arc::clone(tenant))));
        if let Some(known) = self.scopes.get_mut(&pool) {
            known.tenants = known.tenants + u64::from(before == 0) - u64::from(after == 0);
        }
    }
}
