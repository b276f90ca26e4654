//! Adds jobs to queues, removes them, and keeps each queue's head up to date (S19, S69).

use alloc::vec::Vec;

use crate::collections::violations::Required;
use crate::model::attribute::find_attribute;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::queue_order::priority_of;
use crate::model::scope::{Gate, Head, Waits};
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, Waiters};

impl Scheduler<'_> {
    /// Returns whether the job became the head of its queue. It is then due.
    pub(crate) fn enqueue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        let Some((queue, first)) = self.index_queued(number, pool, true).required() else {
            return false;
        };
        let is_first = first.map(|order| self.jobs.job_at(order)) == Some(number);
        if is_first && self.waiters.jobs_in(&queue).is_some_and(|it| it.len() == 1) {
            self.lane_changed(&queue);
        }
        if self.definitions.quota_at(pool).is_some() {
            // The head of a quota's queue is its first job that fits the rates, which may not be
            // `first`.
            self.refresh_heads(pool, &queue, first);
            return self.waiters.managed.get(number).is_some();
        }
        // Most jobs queue behind another, which changes no head.
        if is_first || !queue.may_be_plain() {
            self.refresh_heads(pool, &queue, first);
        }
        is_first && !self.gates().is_being_split(&queue)
    }

    /// Returns whether the job was in its queue, which one that admission aborts is not.
    pub(crate) fn dequeue(&mut self, number: JobNumber, pool: ScopeNumber) -> bool {
        let left = self.index_queued(number, pool, false);
        let Some(priority) = self.jobs.get(number).required().map(|job| job.priority) else {
            return false;
        };
        if let Some((queue, first)) = &left {
            if first.is_none() {
                self.lane_changed(queue);
            }
            self.waiters.close_flow(queue, priority);
            self.refresh_heads(pool, queue, *first);
        }
        if self.definitions.quota_at(pool).is_some() {
            let tenant = self.jobs.job_options(number).tenant.clone();
            self.close_accounts(number, &(pool, priority, tenant));
        }
        left.is_some()
    }

    /// Swaps a queued job for one of the same queue that has inherited its place. The queue is never
    /// without it, so its turn, flow and account last (S189).
    pub(crate) fn swap_queued(&mut self, old: JobNumber, new: &Applicant) {
        self.index_queued(old, new.pool, false).required();
        if let Some((queue, first)) = self.index_queued(new.number(), new.pool, true).required() {
            self.transfer_head(old, new);
            self.refresh_heads(new.pool, &queue, first);
        }
    }

    /// Takes a job out of a queue that is being split into lanes. That queue has no head to replace.
    pub(crate) fn split_off(&mut self, number: JobNumber, pool: ScopeNumber) {
        self.index_queued(number, pool, false).required();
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
    /// Returns the queue, and the order of its first job.
    pub(super) fn index_queued(
        &mut self,
        number: JobNumber,
        pool: ScopeNumber,
        waits: bool,
    ) -> Option<(QueueKey, Option<u64>)> {
        let job = self.jobs.get(number).required()?;
        let order = self.jobs.queue_order(number, job);
        let queue = self.gates().queue_of(number)?;
        let waiters = &mut *self.waiters;
        let known = waiters.scopes.entry(pool).or_default();
        if waits
            && known.queue.is_empty()
            && queue.may_be_plain()
            && (known.other_lane_jobs == 0 || waiters.other_queues.get(&queue).is_none())
        {
            known.lane = queue.owner.lane();
        }
        let is_main = known.is_main(&queue);
        let orders = if is_main {
            &mut known.queue
        } else {
            &mut known.other_jobs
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
        let (first, len) = if is_main {
            (orders.first(), orders.len())
        } else {
            waiters.index_other_job(pool, &queue, order, waits)
        };
        if len == usize::from(waits)
            && matches!(queue.owner, QueueOwner::Lane(..) | QueueOwner::Borrower(..))
        {
            let lane = (pool, queue.tenant.clone(), queue.owner);
            waiters.lanes.toggle(lane, waits);
        }
        if waits {
            waiters.forget_passed_from(&queue, order);
        }
        let interned = self.jobs.interned(job);
        if let Some(event) = &interned.event {
            waiters.index_event_queue(event, &queue, len, waits);
        }
        waiters.demand.update(waits, &interned, (order, pool));
        if let Some(options) = self.jobs.options(number) {
            waiters.costs.update(waits, &queue, order, &options.costs);
        }
        if let Some(costs) = find_attribute!(self.jobs.attributes(number), CostsMax) {
            waiters.costs.update_amounts(waits, pool, costs);
        }
        Some((queue, first))
    }

    /// Updates the head of a queue. Its jobs also decide whether the pool's other head can be plain.
    pub(crate) fn refresh_heads(
        &mut self,
        pool: ScopeNumber,
        queue: &QueueKey,
        first: Option<u64>,
    ) {
        if self.waiters.sole_queue(pool).as_ref() != Some(queue) {
            self.refresh_managed(queue, first, true);
        }
        self.refresh_head_without_tenant(pool);
    }

    /// Chooses the scheduler of each plain head again, because a new format manages more heads.
    pub(crate) fn refresh_plain_heads(&mut self) {
        let plain = self
            .windows
            .iter()
            .filter(|(_, scope)| scope.head.is_some());
        for pool in Vec::from_iter(plain.map(|(pool, _)| pool)) {
            self.refresh_head_without_tenant(pool);
        }
    }

    /// Updates the head of the pool's jobs without a tenant, if they are in one queue, and otherwise
    /// makes sure that none is plain. A new head is due for evaluation.
    pub(super) fn refresh_head_without_tenant(&mut self, pool: ScopeNumber) {
        let sole = self.waiters.sole_queue(pool);
        let (managed, first) = match sole.as_ref().and_then(|it| self.view().first_of_sole(it)) {
            Some((first, true)) => (Some(first), None),
            other => (None, other.map(|(first, _)| first)),
        };
        if let Some(sole) = &sole
            && (managed.is_some() || self.waiters.has_managed_heads())
        {
            let has_turns = self.view().takes_turns(pool, sole) || self.waiters.has_flow(pool);
            self.refresh_managed(sole, managed, has_turns);
        }
        let head = self.windows.head(pool);
        if head.map(|head| head.job) == first.map(|order| self.jobs.job_at(order)) {
            return;
        }
        if let Some(head) = head {
            self.register(pool, head, false);
        }
        let new = first.map(|order| Head {
            job: self.jobs.job_at(order),
            waits: Waits::Alone(Gate::Due),
        });
        self.windows.set_head(pool, new);
        if let Some(new) = new {
            self.register(pool, new, true);
        }
        if let Some(head) = head.filter(|_| sole.is_none())
            && let Some(queue) = self.gates().queue_of(head.job).required()
        {
            self.refit_queue(&queue);
        }
    }
}

impl Waiters {
    /// Adds a job to one of `other_queues` or removes it. Returns the order of the queue's first job,
    /// and its length.
    fn index_other_job(
        &mut self,
        pool: ScopeNumber,
        queue: &QueueKey,
        order: u64,
        waits: bool,
    ) -> (Option<u64>, usize) {
        let added = if waits { 1 } else { -1 };
        self.count_backlog(queue, waits);
        if let Some(flow) = queue.flow(priority_of(order)) {
            let size = self.flow_sizes.entry(flow.clone()).or_default();
            *size = size.saturating_add_signed(added);
            if *size == 0 {
                self.flow_sizes.remove(&flow);
            }
        }
        let jobs = self.other_queues.entry(queue.clone()).or_default();
        if waits {
            jobs.insert(order);
        } else {
            jobs.remove(order);
        }
        let (first, len) = (jobs.first(), jobs.len());
        if len == 0 {
            self.other_queues.remove(queue);
        }
        if let Some(known) = queue.owner.pool().and_then(|_| self.scopes.get_mut(&pool)) {
            if len == usize::from(waits) {
                known.queues = known.queues.saturating_add_signed(added);
            }
            if queue.may_be_plain() {
                known.other_lane_jobs = known.other_lane_jobs.saturating_add_signed(added as isize);
            }
        }
        (first, len)
    }
}
