//! Round robin among tenants: a queue moves to the back after one of its jobs starts (S69, S70).

use alloc::vec::Vec;

use crate::model::job::JobNumber;
use crate::model::queue::{QueueKey, Rank, Turn};
use crate::model::queue_order::priority_of;
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::parts::gates::Applicant;
use crate::parts::waiters::Scheduler;

/// Maximum number of a tenant's heads that one start examines (S70). Part of the format.
const HEADS_PER_TURN_MAX: usize = 256;

impl Scheduler<'_> {
    /// Moves the queue of a head that just started to the back, with its tenant's competing queues.
    pub(in crate::parts::waiters) fn take_turn(&mut self, started: &Applicant, rank: Rank) {
        let priority = priority_of(started.order);
        let mut queues = self.queues_sharing_turn(started, rank).unwrap_or_default();
        let has_turns = self.view().takes_turns(started.pool, &started.queue);
        if has_turns && self.waiters.has_priority(&started.queue, priority) {
            queues.push(started.queue.clone());
        }
        let has_lanes = self.waiters.tracks_flow(started);
        let turn = (!queues.is_empty() || (has_turns && has_lanes)).then(|| self.new_turn());
        if has_lanes {
            self.waiters
                .record_start(started, turn.filter(|_| has_turns));
        }
        for key in queues {
            if let Some(mut queue) = self.waiters.tables.queues.get(&key).cloned() {
                queue.set_turn(priority, turn);
                self.store_queue(&key, queue);
            }
        }
    }

    fn new_turn(&mut self) -> Turn {
        let last = self.waiters.tables.last_turn.get(&());
        let turn = Turn {
            after: JobNumber(self.header.last.job),
            sequence: last.map_or(1, |last| last + 1),
        };
        self.waiters.tables.last_turn.insert((), turn.sequence);
        turn
    }

    /// The tenant's other queues that compete for a scarce bucket or worker that the start used. They
    /// go to the back too, so that using more pools gains a tenant no more turns (S70).
    fn queues_sharing_turn(&self, started: &Applicant, rank: Rank) -> Option<Vec<QueueKey>> {
        let tenant = started.queue.tenant.as_ref()?;
        let managed = &self.waiters.managed;
        let used = started.interned.shared.iter();
        let contended: Vec<&Resource> = used.filter(|it| managed.contended.contains(it)).collect();
        if contended.is_empty() {
            return None;
        }
        let worker = self.jobs.get(started.number())?.current()?.worker;
        // The same bucket that the start used, or workers that include its worker.
        let is_contended = |head: &Applicant, need: &Resource| {
            contended.iter().any(|used| match (need, used, worker) {
                (Resource::Workers(..), Resource::Workers(..), Some(worker)) => {
                    self.fleet.is_targeted(worker, &head.interned)
                }
                _ => need == *used,
            })
        };
        let competes = |head: &&Applicant| {
            // The other lanes of its own pool move back with their flow.
            let is_same_flow = head.queue.owner.is_lane() && head.flow() == started.flow();
            head.queue != started.queue
                && !is_same_flow
                && head
                    .interned
                    .shared
                    .iter()
                    .any(|need| is_contended(head, need))
                && self
                    .view()
                    .check_gates(&self.view().current(head), 0, self.header.now())
                    .err()
                    .is_none_or(|it| {
                        let blocking = match it.gate {
                            Gate::Worker => head.interned.shared.last().cloned(),
                            gate => self
                                .view()
                                .resource_at(head, gate)
                                .map(Resource::without_count_class),
                        };
                        blocking.is_some_and(|need| is_contended(head, &need))
                    })
        };
        let heads = managed.of_tenant(tenant, priority_of(started.order), HEADS_PER_TURN_MAX);
        let heads = heads.into_iter().filter_map(|job| managed.get(job));
        // A head that the started job overtook keeps its rank, or its own tenant could starve it
        // (S95).
        let heads =
            heads.filter(|head| head.rank > rank || !self.header.features().schedules_fairly());
        let heads = heads.map(|head| &head.job).filter(competes);
        Some(heads.map(|head| head.queue.clone()).collect())
    }
}
