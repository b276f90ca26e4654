//! Stores and indexes managed heads: those with a cost or quota, and those that take turns (S64).
//!
//! A queue's row has its head, that head's gate and its turns. The head may also have rows for its
//! tag (S95) and for the gates that it has cleared (S93). Everything else is an index.

use crate::model::job::JobNumber;
use crate::model::queue::{ManagedQueue, QueueKey, Rank};
use crate::model::queue_order::{job_of, order, priority_of};
use crate::model::scope::Gate;
use crate::state::Pool;
use crate::state::index::managed::ManagedHead;
use alloc::vec::Vec;

impl Pool {
    /// Updates a queue's row after its jobs changed. `first` is `None` unless it has a managed head.
    pub(crate) fn refresh_managed(&mut self, key: &QueueKey, first: Option<u64>, has_turns: bool) {
        let Some(first) = first else {
            if let Some(queue) = self.queues.remove(key) {
                self.remove_head(queue.head);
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
        if let Some(old) = self.queues.get(key) {
            let head = self.index.managed.get(old.head);
            match head.filter(|_| old.head == queue.head) {
                Some(head) if self.keeps_rank(head, old, &queue) => {
                    if old.turns != queue.turns {
                        self.queues.change(key, |old| old.turns = queue.turns);
                    }
                    return;
                }
                Some(_) => self.unindex_head(queue.head),
                None => self.remove_head(old.head),
            }
        }
        queue.gate = Gate::Due;
        self.place_head(&queue);
        self.index_head(&queue);
        self.queues.insert(key.clone(), queue);
    }

    fn keeps_rank(&self, head: &ManagedHead, old: &ManagedQueue, new: &ManagedQueue) -> bool {
        let turn = new.turn_at(head.rank.priority());
        old.turn_at(head.rank.priority()) == turn || self.rank_at(&head.job, turn) == head.rank
    }

    /// Indexes a head as its rows describe it.
    pub(crate) fn index_head(&mut self, queue: &ManagedQueue) {
        let Some(job) = self.applicant(queue.head) else {
            return;
        };
        let rank = match self.head_tags.get(&queue.head) {
            Some(tagged) => Rank::tagged(*tagged, queue.head),
            None => Rank::new(job.order, queue.turn_at(priority_of(job.order))),
        };
        let stored = self.head_gates.get(&queue.head);
        let kept = stored.into_iter().flat_map(|it| &it.kept);
        let kept = kept.filter_map(|gate| Some((*gate, self.resource_at(&job, *gate)?)));
        let (kept, reservation) = (kept.collect(), stored.and_then(|it| it.reservation));
        let (needs, status) = (self.resources_of(&job), self.status_at(&job, queue.gate));
        let head = ManagedHead {
            job,
            rank,
            status,
            kept,
            next_fit: None,
        };
        self.index.managed.insert(head, needs);
        reservation.inspect(|it| self.index_reservation(rank, it.server));
    }

    /// Ends a head's holds and takes it out of the index.
    pub(crate) fn unindex_head(&mut self, job: JobNumber) {
        self.drop_kept_rows(job);
        if let Some(head) = self.index.managed.remove(job) {
            self.after_holding(head.status.gate(), &head.kept);
        }
    }

    /// Forgets a job that is no longer the head.
    fn remove_head(&mut self, job: JobNumber) {
        self.unindex_head(job);
        self.head_tags.remove(&job);
        self.head_gates.remove(&job);
    }

    /// Indexes all heads again, because format 3 divides their gates differently (S91).
    pub(crate) fn reindex_heads(&mut self) {
        let queues: Vec<ManagedQueue> = self.queues.iter().map(|(_, it)| it.clone()).collect();
        for queue in &queues {
            self.index.managed.remove(queue.head);
        }
        for queue in &queues {
            self.index_head(queue);
            self.index.managed.to_recheck.insert(queue.head);
            if let Gate::Rate(scope) = queue.gate {
                self.refresh_rate(scope);
            }
        }
    }
}
