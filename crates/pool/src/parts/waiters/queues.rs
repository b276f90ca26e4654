//! Adds jobs to queues, removes them, and keeps each queue's head up to date (S19, S69).

use crate::collections::violations::Required;
use crate::model::attribute::find_attribute;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::queue_order::{job_of, order_of};
use crate::model::scope::{Gate, Head, Waits};
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters};

impl Scheduler<'_> {
    /// Returns whether the job became the head of its queue. It is then due.
    pub(crate) fn enqueue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        let Some((queue, first)) = self.index_queued(number, pool, true).required() else {
            return false;
        };
        if self.definitions.quota_at(pool).is_some() {
            // The head of a quota's queue is its first job that fits the rates, which may not be
            // `first`.
            self.refresh_heads(pool, queue.as_ref(), first);
            return self.waiters.managed.get(number).is_some();
        }
        let is_first = first.map(job_of) == Some(number);
        // Most jobs queue behind another, which changes no head.
        if is_first || queue.is_some() {
            self.refresh_heads(pool, queue.as_ref(), first);
        }
        is_first
    }

    /// Returns whether the job was in its queue, which one that admission aborts is not.
    pub(crate) fn dequeue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        let left = self.index_queued(number, pool, false);
        if let Some((queue, first)) = &left {
            self.refresh_heads(pool, queue.as_ref(), *first);
        }
        if self.definitions.quota_at(pool).is_some()
            && let Some(job) = self.jobs.get(number).required()
        {
            let tenant = self.jobs.launch_options(number).tenant.clone();
            self.close_accounts(number, &(pool, job.priority, tenant));
        }
        left.is_some()
    }

    /// Makes a job that has just become a head wait for the gate that blocked its admission.
    pub(crate) fn block_arrival(&mut self, job: &Applicant, gate: Gate) {
        if self.waiters.managed.get(job.number()).is_none() {
            return self.set_gate(job.pool, gate);
        }
        self.block_managed(job, gate);
        // Displacing a head may have ended the reservation or hold that blocked the job.
        if self.header.features().schedules_fairly() {
            self.waiters.managed.to_recheck.insert(job.number());
        }
    }

    /// Adds a job to its queue's indexes or removes it, or returns `None` if that changes nothing.
    /// Returns the queue if it is one of `tenant_queues`, and the order of its first job.
    pub(super) fn index_queued(
        &mut self,
        number: JobNumber,
        pool: ScopeNumber,
        waits: bool,
    ) -> Option<(Option<QueueKey>, Option<u64>)> {
        let job = self.jobs.get(number).required()?;
        let order = order_of(number, job);
        let tenant_queue = self.gates().tenant_queue_of(number);
        let waiters = &mut *self.waiters;
        let known = waiters.scopes.entry(pool).or_default();
        let orders = match tenant_queue {
            Some(_) => &mut known.tenant_jobs,
            None => &mut known.queue,
        };
        if waits && orders.insert(order) {
            waiters.queued_total += 1;
            waiters.queue_ages.add(job);
            let deadline = self.jobs.queue_deadline(number);
            waiters.queue_deadlines.reschedule(number, None, deadline);
        } else if !waits && orders.remove(order) {
            waiters.queued_total -= 1;
            waiters.queue_ages.remove(job);
            let deadline = find_attribute!(self.jobs.attributes(number), QueueDeadline);
            waiters
                .queue_deadlines
                .reschedule(number, deadline.copied(), None);
        } else {
            return None;
        }
        let first = match &tenant_queue {
            Some(queue) => waiters.index_tenant_job(queue, order, waits),
            None => orders.first(),
        };
        let without_tenant = QueueKey::without_tenant(pool);
        let queue = tenant_queue.as_ref().unwrap_or(&without_tenant);
        if waits {
            waiters.forget_passed_from(queue, order);
        }
        let interned = self.jobs.interned(job);
        waiters.demand.update(waits, &interned, (order, pool));
        if let Some(options) = self.jobs.options(number) {
            waiters.costs.update(waits, queue, order, &options.costs);
        }
        if let Some(costs) = find_attribute!(self.jobs.attributes(number), CostsMax) {
            waiters.costs.update_amounts(waits, pool, costs);
        }
        Some((tenant_queue, first))
    }

    /// A tenant's queue also decides whether the head without a tenant is plain or managed.
    fn refresh_heads(
        &mut self,
        pool: ScopeNumber,
        tenant_queue: Option<&QueueKey>,
        first: Option<u64>,
    ) {
        if let Some(queue) = tenant_queue {
            self.refresh_managed(queue, first, true);
        }
        self.refresh_head_without_tenant(pool);
    }

    /// Updates the head of the pool's queue without a tenant. A new head is due for evaluation.
    pub(super) fn refresh_head_without_tenant(&mut self, pool: ScopeNumber) {
        let (managed, first) = match self.view().first_without_tenant(pool) {
            Some((first, true)) => (Some(first), None),
            other => (None, other.map(|(first, _)| first)),
        };
        if managed.is_some() || self.waiters.has_managed_heads() {
            let has_turns =
                self.waiters.has_tenant_jobs(pool) || self.definitions.has_relatives(pool);
            self.refresh_managed(&QueueKey::without_tenant(pool), managed, has_turns);
        }
        let head = self.windows.head(pool);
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
        self.windows.set_head(pool, head);
        if let Some(head) = head {
            self.register(pool, head, true);
        }
    }
}

impl Waiters {
    /// Adds a job to a tenant's queue or removes it. Returns the order of the first job.
    fn index_tenant_job(&mut self, queue: &QueueKey, order: u64, waits: bool) -> Option<u64> {
        self.count_backlog(queue, waits);
        let jobs = self.tenant_queues.entry(queue.clone()).or_default();
        let was_empty = jobs.is_empty();
        if waits {
            jobs.insert(order);
        } else {
            jobs.remove(order);
        }
        let first = jobs.first();
        if first.is_none() {
            self.tenant_queues.remove(queue);
        }
        if let QueueOwner::Borrower(pool, job) = queue.owner {
            self.borrowers
                .toggle((pool, queue.tenant.clone(), job), waits);
        }
        if let Some(known) = queue
            .owner
            .pool()
            .and_then(|pool| self.scopes.get_mut(&pool))
        {
            let added = i64::from(was_empty) - i64::from(first.is_none());
            known.queues = known.queues.saturating_add_signed(added);
            if matches!(queue.owner, QueueOwner::Pool(_)) {
                known.tenants = known.tenants.saturating_add_signed(added);
            }
        }
        first
    }
}
