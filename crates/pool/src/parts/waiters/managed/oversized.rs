//! Avoids head-of-line blocking by *oversized* jobs, whose cost exceeds a rate's whole capacity.
//! The first job that fits becomes the head of its queue (S138).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::queue_order::priority_of;
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters, WaitersView};

/// How many oversized jobs the head of a queue may be behind. Part of the format.
const PASSED_MAX: usize = 10_000;

/// By priority, the order up to which a queue's jobs are known to be oversized. It only saves work.
pub(in crate::parts::waiters) type Passed = BTreeMap<i8, u64>;

impl WaitersView<'_> {
    /// The order of the first job that fits, or else of the first job.
    pub(in crate::parts::waiters) fn find_head(
        self,
        key: &QueueKey,
        passed: &mut Passed,
    ) -> Option<u64> {
        let jobs = self.waiters.jobs_in(key)?;
        let mut next = jobs.first();
        while let Some(order) =
            next.filter(|order| passed.is_empty() || jobs.rank(*order) <= PASSED_MAX)
        {
            let known = passed
                .get(&priority_of(order))
                .copied()
                .filter(|known| order <= *known);
            if known.is_none() && !self.is_passed_over(order) {
                return next;
            }
            let through = known.unwrap_or(order);
            passed.insert(priority_of(order), through);
            next = jobs.first_from(through + 1);
        }
        jobs.first()
    }

    pub(crate) fn is_passed_over(self, order: u64) -> bool {
        match self.waiters.managed.get(self.gates.jobs.job_at(order)) {
            Some(head) => self.gates.is_passed_over(&self.current(&head.job)),
            None => self
                .gates
                .applicant(self.gates.jobs.job_at(order))
                .is_some_and(|job| self.gates.is_passed_over(&job)),
        }
    }

    /// Whether a job that waits in a pool may be oversized for a rate of `quota` with this capacity.
    pub(crate) fn may_exceed(
        self,
        pool: ScopeNumber,
        (quota, rate): (&Quota, &QuotaRate),
        capacity: u64,
    ) -> bool {
        let usable = capacity - quota.reserve(capacity, -1);
        let names = [&*rate.unit, &quota.window_id(rate, None)];
        names
            .into_iter()
            .any(|name| self.waiters.costs.largest(pool, name) > usable)
    }

    /// The order of the head that a job may not overtake (S17, S170).
    pub(crate) fn first_ahead(self, job: &Applicant) -> Option<u64> {
        self.first_in_own_queue(job)
            .or_else(|| self.first_lacking_worker(job))
    }

    /// Jobs with their own pools share a queue only to take turns, so they may overtake.
    fn first_in_own_queue(self, job: &Applicant) -> Option<u64> {
        let mut first = self.waiters.jobs_in(&job.queue)?.first()?;
        if let Some(head) = job
            .quota
            .as_ref()
            .and_then(|_| self.waiters.managed_head_of(&job.queue))
        {
            first = (!self.is_passed_over(head.job.order)).then_some(head.job.order)?;
        }
        (!matches!(job.queue.owner, QueueOwner::Spec(_)) && first < job.order).then_some(first)
    }
}

impl Scheduler<'_> {
    /// Replaces the first job of a quota's queue with the first that fits.
    pub(super) fn pass_oversized(&mut self, key: &QueueKey, first: Option<u64>) -> Option<u64> {
        if key
            .owner
            .pool()
            .is_none_or(|pool| self.definitions.quota_at(pool).is_none())
        {
            return first;
        }
        let mut passed = self.waiters.passed.remove(key).unwrap_or_default();
        let head = self.view().find_head(key, &mut passed)?;
        // Edits skip dormant queues, so this cache would go stale for one.
        if !passed.is_empty() && !self.waiters.is_dormant(key) {
            self.waiters.passed.insert(key.clone(), passed);
        }
        Some(head)
    }

    /// Chooses the heads again after the capacities of a quota, or of one tenant in it, have changed.
    pub(crate) fn refit_queues(&mut self, pool: ScopeNumber, tenant: Option<&Arc<str>>) {
        if !self.header.features().passes_oversized_jobs() {
            return;
        }
        let mut queues = self.waiters.queues_in(pool, tenant);
        queues.sort_by(|one, other| one.tenant.cmp(&other.tenant));
        for key in queues {
            self.refit_queue(&key);
        }
    }

    pub(in crate::parts::waiters) fn refit_queue(&mut self, key: &QueueKey) {
        self.waiters.passed.remove(key);
        let first = self.waiters.jobs_in(key).and_then(|jobs| jobs.first());
        self.refresh_managed(key, first, true);
    }
}

impl Waiters {
    /// Shortens the cached run of oversized jobs, because a requeued job may enter within it.
    pub(in crate::parts::waiters) fn forget_passed_from(&mut self, key: &QueueKey, order: u64) {
        if let Some(known) = self
            .passed
            .get_mut(key)
            .and_then(|passed| passed.get_mut(&priority_of(order)))
        {
            *known = (*known).min(order - 1);
        }
    }
}
