//! Adds jobs to queues, removes them, and keeps each queue's head up to date (S19, S69).

use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Head, Waits};
use crate::state::Pool;
use alloc::sync::Arc;

impl Pool {
    /// Returns whether the job became the first of its queue.
    pub(crate) fn enqueue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        self.set_queued(number, pool, true)
    }

    pub(crate) fn dequeue(&mut self, number: JobNumber, pool: ScopeNumber) {
        let priority = self.jobs.get(&number).map(|job| job.priority);
        self.set_queued(number, pool, false);
        priority.inspect(|priority| self.close_accounts(pool, number, *priority));
    }

    fn set_queued(&mut self, number: JobNumber, pool: ScopeNumber, waits: bool) -> bool {
        let Some(job) = self.jobs.get(&number) else {
            return false;
        };
        let order = order_of(number, job);
        let interned = self.interned(job);
        let tenant_queue = self.tenant_queue_of(number);
        let Some(known) = self.index.scopes.get_mut(&pool) else {
            return false;
        };
        let jobs = match tenant_queue {
            Some(_) => &mut known.tenant_jobs,
            None => &mut known.queue,
        };
        if waits && jobs.insert(order) {
            self.index.queue_ages.add(job);
        } else if !waits && jobs.remove(order) {
            self.index.queue_ages.remove(job);
        } else {
            return false;
        }
        let first = jobs.first();
        self.index.demand.update(waits, &interned, (order, pool));
        self.index_costs(number, (order, pool), tenant_queue.as_ref(), waits);
        self.track_queue_deadline(number, waits);
        self.touch_history(pool);
        let first = match tenant_queue {
            Some(queue) => {
                let first = self.index_tenant_job(&queue, order, waits);
                self.refresh_managed(&queue, first, true);
                first
            }
            None => match first {
                // Most jobs queue behind another, which changes no head.
                Some(first) if waits && first != order => return false,
                first => first,
            },
        };
        self.refresh_head(pool);
        first == Some(order)
    }

    /// Adds the costs of a queued job to the sums of its queue, or removes them (S105).
    pub(super) fn index_costs(
        &mut self,
        number: JobNumber,
        (order, pool): (u64, ScopeNumber),
        tenant_queue: Option<&QueueKey>,
        waits: bool,
    ) {
        let options = self.options_of(number).filter(|it| !it.costs.is_empty());
        if let Some(options) = options.cloned() {
            let without_tenant = QueueKey::without_tenant(pool);
            let queue = tenant_queue.unwrap_or(&without_tenant);
            self.index.costs.update(waits, queue, order, &options.costs);
        }
    }

    /// The queue of a job that needs no slot, or that has a tenant and a pool.
    pub(crate) fn tenant_queue_of(&self, number: JobNumber) -> Option<QueueKey> {
        // Takes and borrowers always have options.
        self.options_of(number)?;
        let it = self.applicant(number)?;
        (!it.needs_slot() || it.queue.tenant.is_some()).then_some(it.queue)
    }

    /// Adds a job to a tenant's queue or removes it. Returns the order of the first job.
    pub(super) fn index_tenant_job(
        &mut self,
        queue: &QueueKey,
        order: u64,
        waits: bool,
    ) -> Option<u64> {
        self.count_backlog(queue, waits);
        let jobs = self.index.tenant_queues.entry(queue.clone()).or_default();
        let was_empty = jobs.is_empty();
        if waits {
            jobs.insert(order);
        } else {
            jobs.remove(order);
        }
        let first = jobs.first();
        if first.is_none() {
            self.index.tenant_queues.remove(queue);
        }
        if let QueueOwner::Pool(pool) = queue.owner
            && let Some(known) = self.index.scopes.get_mut(&pool)
        {
            known.tenants = known.tenants + u64::from(was_empty) - u64::from(first.is_none());
        }
        first
    }

    /// Updates the backlog of a tenant whose queue is about to gain or lose a job.
    fn count_backlog(&mut self, queue: &QueueKey, gains: bool) {
        let (QueueOwner::Pool(pool) | QueueOwner::Takes(pool), Some(tenant)) =
            (queue.owner, &queue.tenant)
        else {
            return;
        };
        let before = self.waiting_of(pool, tenant);
        let after = if gains {
            before + 1
        } else {
            before.saturating_sub(1)
        };
        self.index
            .backlogs
            .remove(&(pool, before, Arc::clone(tenant)));
        self.index
            .backlogs
            .extend((after > 0).then(|| (pool, after, Arc::clone(tenant))));
    }

    /// The order of the pool's first job without a tenant, and whether it is a managed head (S64).
    pub(super) fn first_without_tenant(&self, pool: ScopeNumber) -> Option<(u64, bool)> {
        let known = self.index.scopes.get(&pool)?;
        let first = known.queue.first()?;
        let options = self.options_of(job_of(first));
        let has_costs = options.is_some_and(|options| !options.costs.is_empty());
        Some((
            first,
            has_costs || !known.tenant_jobs.is_empty() || self.quota_at(pool).is_some(),
        ))
    }

    pub(crate) fn has_tenant_jobs(&self, pool: ScopeNumber) -> bool {
        let known = self.index.scopes.get(&pool);
        known.is_some_and(|known| !known.tenant_jobs.is_empty())
    }

    /// Updates the head of the pool's queue without a tenant. A new head is due for evaluation.
    pub(super) fn refresh_head(&mut self, pool: ScopeNumber) {
        let (managed, first) = match self.first_without_tenant(pool) {
            Some((first, true)) => (Some(first), None),
            other => (None, other.map(|(first, _)| first)),
        };
        if managed.is_some() || self.queues.len() > 0 {
            let has_turns = self.has_tenant_jobs(pool);
            self.refresh_managed(&QueueKey::without_tenant(pool), managed, has_turns);
        }
        let head = self.scopes.get(&pool).and_then(|scope| scope.head);
        if head.map(|head| head.job) == first.map(job_of) {
            return;
        }
        if let Some(head) = head {
            self.register(pool, head, false);
        }
        let head = first.map(|order| Head {
            job: job_of(order),
            waits: Waits::Alone(Gate::Due),
        });
        self.scopes.change(&pool, |scope| scope.head = head);
        if let Some(head) = head {
            self.register(pool, head, true);
        }
    }
}
