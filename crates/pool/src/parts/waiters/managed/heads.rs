//! Stores and indexes managed heads: those with a cost or quota, and those that compete with a
//! tenant's queue (S64).
//!
//! A queue's row has its head, the gate that blocks it, and its round-robin positions. The head may
//! also have rows for its finish tag (S95) and for the gates that it has already waited for (S93).
//! The rest is an index.

use crate::collections::violations::Required;
use crate::model::job::JobNumber;
use crate::model::queue::{ManagedQueue, QueueKey};
use crate::model::queue_order::priority_of;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::parts::gates::{Applicant, Level};
use crate::parts::waiters::managed::index::ManagedHead;
use crate::parts::waiters::managed::spare::Size;
use crate::parts::waiters::{Scheduler, WaitersView};
use alloc::borrow::Cow;
use alloc::sync::Arc;

impl Scheduler<'_> {
    /// Updates a queue's row after its jobs changed. `first` is `None` unless it has a managed head.
    pub(in crate::parts::waiters) fn refresh_managed(
        &mut self,
        key: &QueueKey,
        first: Option<u64>,
        has_turns: bool,
    ) {
        let first = self.pass_oversized(key, first);
        let Some(first) = first.filter(|_| !self.gates().is_being_split(key)) else {
            if let Some(queue) = self.waiters.tables.queues.remove(key) {
                self.waiters.tables.dormant_queues.remove(key);
                self.remove_head(key, queue.head);
            }
            return;
        };
        let old = self.waiters.tables.queues.get(key).filter(|_| has_turns);
        let mut turns = old.map_or_default(|queue| queue.turns.clone());
        turns.retain(|(priority, _)| self.waiters.has_priority(key, *priority));
        if key.owner.is_lane() {
            // A job submitted after the lane's last turn ranks by its own age, not by that earlier turn.
            turns.retain(|(at, turn)| {
                *at != priority_of(first)
                    || self.jobs.age_of(self.jobs.job_at(first)).number() <= turn.after
            });
        }
        let queue = ManagedQueue {
            head: self.jobs.job_at(first),
            gate: Gate::Due,
            turns,
        };
        self.store_queue(key, queue);
    }

    /// Stores a queue's head and turns. The head keeps its gate if its rank is unchanged, and is
    /// due otherwise.
    pub(super) fn store_queue(&mut self, key: &QueueKey, mut queue: ManagedQueue) {
        if let Some(old) = self.waiters.tables.queues.get(key) {
            let head = self.waiters.managed.get(old.head);
            if old.head != queue.head {
                self.remove_head(key, old.head);
            } else if head.is_none_or(|head| self.keeps_rank(head, old, &queue)) {
                if old.turns != queue.turns {
                    let queues = &mut self.waiters.tables.queues;
                    queues.change(key, |old| old.turns = queue.turns);
                }
                return;
            } else {
                self.unindex_head(queue.head);
            }
        }
        queue.gate = Gate::Due;
        self.place_head(&queue);
        self.index_head(&queue);
        self.waiters.tables.queues.insert(key.clone(), queue);
    }

    fn keeps_rank(&self, head: &ManagedHead, old: &ManagedQueue, new: &ManagedQueue) -> bool {
        let turn = new.turn_at(head.rank.priority());
        old.turn_at(head.rank.priority()) == turn
            || self.view().rank_at(&head.job, turn) == head.rank
    }

    /// Indexes a head as its rows describe it.
    pub(in crate::parts::waiters) fn index_head(&mut self, queue: &ManagedQueue) {
        let Some(job) = self.gates().applicant(queue.head).required() else {
            return;
        };
        let rank = match self.waiters.tables.head_tags.get(&queue.head) {
            Some(tagged) => job.rank_at(*tagged),
            None => job.rank_in_turn(queue.turn_at(job.priority())),
        };
        if self.waiters.is_dormant(&job.queue) {
            return self.waiters.dormant.insert(job.pool, rank);
        }
        let account = self.waiters.tables.head_accounts.get(&queue.head);
        let clock = account.map_or(job.pool, |account| account.0);
        let stored = self.waiters.tables.head_gates.get(&queue.head);
        let kept = stored.into_iter().flat_map(|it| &it.kept);
        let kept = kept.filter_map(|gate| Some((*gate, self.view().resource_at(&job, *gate)?)));
        let (kept, reservation) = (kept.collect(), stored.and_then(|it| it.reservation));
        let (mut needs, status) = (
            self.view().resources_of(&job),
            self.view().status_at(&job, queue.gate),
        );
        if self.gates().is_nested_work(&job) {
            needs.push((Resource::NestedWork, Size::Nothing));
        }
        if self.header.features().orders_holds() {
            // This head may be older than the one that holds up its tenant's lanes, and now rank after it.
            let workers = needs
                .iter()
                .find(|(it, _)| matches!(it, Resource::WorkerGate(..)));
            let managed = &mut self.waiters.managed;
            let holder = workers.and_then(|(it, _)| managed.holder(it));
            managed.to_recheck.extend(holder.map(|it| it.job));
        }
        let position = self.waiters.followed_position(&job);
        let head = ManagedHead {
            targets: Arc::clone(self.fleet.targets_of(&job.interned)),
            job,
            rank,
            clock,
            status,
            kept,
            last_stage: None,
            next_fit: None,
        };
        self.waiters.managed.insert(head, needs, position);
        reservation.inspect(|it| self.index_reservation(rank, it.worker));
        self.watch_holder(queue.head);
    }

    /// Ends a head's holds and takes it out of the index.
    pub(in crate::parts::waiters) fn unindex_head(&mut self, job: JobNumber) {
        self.drop_kept_rows(job);
        self.waiters.dormant.remove(job);
        if let Some(head) = self.waiters.managed.remove(job) {
            self.after_holding(head.status.gate(), &head.kept);
        }
    }

    /// Forgets a job that is no longer the head.
    fn remove_head(&mut self, key: &QueueKey, job: JobNumber) {
        self.unindex_head(job);
        self.stop_following(key, job);
        self.waiters.tables.head_gates.remove(&job);
        self.waiters.tables.head_tags.remove(&job);
    }

    /// Indexes all heads again, because a new format has changed what they need or hold (S91, S142).
    pub(crate) fn reindex_heads(&mut self) {
        let queues = self.waiters.managed_queues();
        for queue in &queues {
            self.waiters.managed.remove(queue.head);
        }
        for queue in &queues {
            self.index_head(queue);
            self.waiters.managed.to_recheck.insert(queue.head);
            if let Gate::Rate(scope) = queue.gate {
                self.refresh_rate(scope);
            }
        }
    }

    /// Ends the holds of the heads that keep gates, because a new format keeps them in another order.
    pub(crate) fn release_kept_gates(&mut self) {
        for queue in self.waiters.managed_queues() {
            if self.waiters.keeps_gates(queue.head) {
                self.make_due(queue.head);
            }
        }
    }

    /// Indexes a head again, because another resource is behind its worker gate now. It loses no progress
    /// toward its start, since its tenant's other lanes could otherwise starve it by coming and going.
    pub(in crate::parts::waiters) fn reindex_worker_need(&mut self, key: &QueueKey) {
        let Some(queue) = self.waiters.tables.queues.get(key).cloned().required() else {
            return;
        };
        if queue.gate == Gate::Worker {
            // Another head may hold the new resource.
            self.clear_gate(queue.head, Gate::Worker);
            return self.reindex_as_due(key);
        }
        self.waiters.managed.remove(queue.head);
        self.index_head(&queue);
        self.waiters.managed.to_recheck.insert(queue.head);
    }

    /// Computes the finish tag and rank of a quota's head that is new, or whose queue has moved to
    /// the back of the round-robin order.
    pub(in crate::parts::waiters) fn place_head(&mut self, queue: &ManagedQueue) {
        let head = (self.definitions.quota_count() > 0).then(|| self.gates().applicant(queue.head));
        if let Some(job) = head.flatten().filter(|job| job.quota.is_some()) {
            self.tag_head(&job, queue);
        }
    }
}

impl WaitersView<'_> {
    /// A head's job with the current limits of its quotas. The indexed copy may be stale, because
    /// an edit that changes only numbers updates only the heads that hold a gate.
    pub(crate) fn current(self, job: &Applicant) -> Cow<'_, Applicant> {
        let is_current = |level: Level<'_>| {
            let stored = self.gates.definitions.quota_at(level.pool);
            stored.is_none_or(|stored| stored.revision == level.stored.revision)
        };
        let fresh = (!job.levels().all(is_current)).then(|| self.gates.applicant(job.number()));
        fresh.flatten().map_or(Cow::Borrowed(job), Cow::Owned)
    }
}

impl Scheduler<'_> {
    pub(in crate::parts::waiters) fn update_job(&mut self, job: JobNumber) {
        let head = self.waiters.managed.get(job);
        if let Some(Cow::Owned(job)) = head.map(|head| self.view().current(&head.job)) {
            self.waiters.managed.set_job(job);
        }
    }
}
