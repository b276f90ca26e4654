//! Schedules managed heads: those with a cost or quota, and those that take turns (S64, S80).
//!
//! Waiter classes do not suit them, because costs differ from job to job and ranks change. Instead,
//! only the first head that a gate blocks waits for it, and *holds* it. Later heads that need the
//! gate stay due, and are not evaluated until the hold ends.
//!
//! A queue's row stores its head, that head's gate and its turns. Everything else is an index.

use crate::engine::context::ApplyContext;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::queue::{ManagedQueue, QueueKey, Rank};
use crate::model::queue_order::{job_of, order, priority_of};
use crate::model::scope::Gate;
use crate::state::Pool;
use crate::state::applicant::Applicant;
use crate::state::index::lines::Resource;
use crate::state::index::managed::{ManagedHead, Status};

impl Pool {
    /// Updates a queue's row after its jobs changed. `first` is `None` unless it has a managed head.
    pub(super) fn refresh_managed(&mut self, key: &QueueKey, first: Option<u64>, has_turns: bool) {
        let Some(first) = first else {
            if let Some(queue) = self.queues.remove(key) {
                self.unindex_head(queue.head);
            }
            return;
        };
        let old = self.queues.get(key).filter(|_| has_turns);
        let mut turns = old.map(|queue| queue.turns.clone()).unwrap_or_default();
        turns.retain(|(priority, _)| self.has_priority(key, *priority));
        let queue = ManagedQueue {
            head: job_of(first),
            gate: Gate::Due,
            turns,
        };
        self.store_queue(key, queue);
    }

    /// Whether a queue has a job of this priority.
    pub(super) fn has_priority(&self, key: &QueueKey, priority: i8) -> bool {
        let jobs = self.jobs_in(key);
        let first = jobs.and_then(|jobs| jobs.first_from(order(priority, JobNumber(0))));
        first.is_some_and(|first| priority_of(first) == priority)
    }

    /// Stores a queue's head and turns. The head keeps its gate if its rank is unchanged, and is
    /// due otherwise.
    pub(super) fn store_queue(&mut self, key: &QueueKey, mut queue: ManagedQueue) {
        let old = self.queues.get(key);
        let is_same = |old: &ManagedQueue| {
            let head = self.index.managed.get(old.head);
            head.is_some_and(|it| old.head == queue.head && it.rank == rank_in(&queue, &it.job))
        };
        if let Some(old) = old.filter(|old| is_same(old)) {
            if old.turns != queue.turns {
                self.queues.change(key, |old| old.turns = queue.turns);
            }
            return;
        }
        if let Some(old) = old {
            self.unindex_head(old.head);
        }
        queue.gate = Gate::Due;
        self.index_head(&queue);
        self.queues.insert(key.clone(), queue);
    }

    pub(super) fn index_head(&mut self, queue: &ManagedQueue) {
        if let Some(job) = self.applicant(queue.head) {
            let (rank, status) = (rank_in(queue, &job), self.status_at(&job, queue.gate));
            self.index.managed.insert(ManagedHead { job, rank, status });
        }
    }

    pub(super) fn unindex_head(&mut self, job: JobNumber) {
        if let Some(status) = self.index.managed.remove(job) {
            self.after_waiting(status.gate());
        }
    }

    /// The end of a hold may let other heads through, and may leave a bucket unused.
    fn after_waiting(&mut self, gate: Gate) {
        if let Gate::Rate(scope) = gate {
            self.refresh_rate(scope);
            self.drop_unused_scope(scope);
        }
    }

    /// The resource behind one of the job's gates.
    pub(super) fn resource_at(&self, it: &Applicant, gate: Gate) -> Option<Resource> {
        if let Some(resource) = self.quota_resource_at(it, gate) {
            return Some(resource);
        }
        let name = match gate {
            Gate::Due | Gate::TenantSlot => return None,
            Gate::Server => return it.interned.shared.last().cloned(),
            Gate::Rate(scope) if scope != it.pool => &*self.scopes.get(&scope)?.name,
            Gate::Slot | Gate::Rate(_) => return Some(Resource::Pool(it.pool)),
        };
        let is_named = |it: &&Resource| matches!(it, Resource::Bucket(it) if **it == *name);
        it.interned.shared.iter().find(is_named).cloned()
    }

    /// A count of 0 blocks every job, so the first one may as well hold the gate.
    fn is_oversized_at(&self, it: &Applicant, number: ScopeNumber) -> bool {
        if self.is_quota_window(it, number) {
            return self.exceeds_quota_at(it, number);
        }
        let count = self
            .scopes
            .get(&number)
            .and_then(|it| self.rate_override(number, it).count);
        count.is_some_and(|count| count > 0 && self.cost_at(it, number) > Some(count))
    }

    pub(super) fn status_at(&self, it: &Applicant, gate: Gate) -> Status {
        if let Gate::Rate(number) = gate
            && self.is_oversized_at(it, number)
        {
            return Status::Oversized(number);
        }
        let resource = self.resource_at(it, gate);
        resource.map_or(Status::Due, |resource| Status::Holds(gate, resource))
    }

    /// Returns the previous status.
    pub(super) fn set_status(&mut self, job: JobNumber, status: &Status) -> Option<Status> {
        let (gate, key) = (status.gate(), &self.index.managed.get(job)?.job.queue);
        self.queues.change(key, |queue| queue.gate = gate);
        let before = self.index.managed.set_status(job, status)?;
        self.after_waiting(before.gate());
        if let Gate::Rate(scope) = gate {
            self.refresh_rate(scope);
        }
        Some(before)
    }

    /// Makes a due head wait for the gate that just blocked it, unless it is held back.
    pub(super) fn block_managed(&mut self, it: &Applicant, gate: Gate) {
        let lines = &self.index.managed.lines;
        if lines.held_back_by(self.rank_of(it)).is_some() {
            return;
        }
        let gate = self.gate_to_wait_at(it, gate);
        let status = self.status_at(it, gate);
        if let Status::Holds(_, resource) = &status
            && let Some(later) = self.index.managed.lines.holder(resource)
        {
            self.set_status(later.job, &Status::Due);
        }
        self.set_status(it.number(), &status);
    }

    /// Makes a waiting head due.
    pub(super) fn wake_managed(&mut self, job: JobNumber) {
        if let Some(Status::Holds(_, resource)) = self.set_status(job, &Status::Due) {
            self.index.managed.contended.insert(resource);
        }
    }

    /// Wakes the holders whose gate has opened. Returns whether there were any.
    pub(super) fn recheck_holders(&mut self) -> bool {
        let mut has_woken = false;
        while let Some(job) = self.index.managed.to_recheck.pop_first() {
            let head = self.index.managed.get(job);
            if head.is_some_and(|head| self.has_opened_for(head)) {
                self.wake_managed(job);
                has_woken = true;
            }
        }
        has_woken
    }

    /// Whether the head holds a gate that is open for it.
    pub(super) fn has_opened_for(&self, head: &ManagedHead) -> bool {
        match head.status {
            Status::Holds(Gate::Slot, _) => self.has_slot(&head.job),
            Status::Holds(Gate::TenantSlot, _) => self.has_tenant_slot(&head.job),
            Status::Holds(Gate::Rate(scope), _) => self.is_open_for(&head.job, scope, self.now()),
            Status::Holds(Gate::Server, _) => self.server_for(&head.job.interned).is_some(),
            Status::Holds(Gate::Due, _) | Status::Due | Status::Oversized(_) => false,
        }
    }

    /// Evaluates a due head that is not held back.
    pub(super) fn consider_managed(&mut self, job: JobNumber, context: &mut ApplyContext) {
        let Some(head) = self.index.managed.get(job).map(|head| head.job.clone()) else {
            return;
        };
        let starts = context.starts;
        if let Some(blocked) = self.evaluate_head(&head, context) {
            self.count_throttled(blocked.gate, 1);
            self.block_managed(&head, blocked.gate);
        } else if context.starts > starts {
            self.take_turn(&head);
        }
    }
}

fn rank_in(queue: &ManagedQueue, head: &Applicant) -> Rank {
    Rank::new(head.order, queue.turn_at(priority_of(head.order)))
}
