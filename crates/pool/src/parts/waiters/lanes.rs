//! Finds the lanes of a tenant, and the one case in which a lane waits for another (S169, S170).
//!
//! In xyOps, a pool's first job stays in front while it lacks a worker. Under an inline `job` limit, such a
//! head therefore holds `Resource::Workers`, which its tenant's other lanes need. With only one lane it holds
//! `Resource::Workers` like any head, so that the heads of many tenants and pools wait as one group.

use alloc::sync::Arc;
use core::ops::RangeInclusive;

use crate::collections::ranked::Ranked;
use crate::model::command::Executor;
use crate::model::job::ScopeNumber;
use crate::model::queue::{Lane, QueueKey, QueueOwner};
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::parts::gates::Applicant;
use crate::parts::waiters::{Scheduler, ScopeWaiters, Waiters, WaitersView};

impl ScopeWaiters {
    /// Whether this is the queue that is stored in `queue`.
    pub(super) fn is_main(&self, queue: &QueueKey) -> bool {
        queue.may_be_plain() && queue.owner.lane() == self.lane
    }

    fn main_queue(&self, pool: ScopeNumber) -> QueueKey {
        QueueKey {
            owner: (self.lane).map_or(QueueOwner::Pool(pool), |it| QueueOwner::Lane(pool, it)),
            tenant: None,
        }
    }
}

impl Waiters {
    /// A tenant's non-empty lanes and borrowers' queues with these owners.
    pub(super) fn listed_queues(
        &self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        owners: RangeInclusive<QueueOwner>,
    ) -> impl Iterator<Item = QueueKey> + use<'_> {
        let at = |owner: &QueueOwner| (pool, tenant.cloned(), *owner);
        let listed = (!self.lanes.is_empty())
            .then(|| self.lanes.range(at(owners.start())..=at(owners.end())));
        listed.into_iter().flatten().map(listed_queue)
    }

    /// The lanes of the same pool, tenant and class as a lane, apart from that one.
    pub(super) fn other_lanes(&self, lane: &QueueKey) -> impl Iterator<Item = QueueKey> {
        let pool = lane.owner.pool().filter(|_| lane.owner.is_lane());
        let lanes = pool.map(|pool| self.lanes_of(pool, lane.tenant.as_ref(), lane.owner.class()));
        let lanes = lanes.into_iter().flatten();
        lanes.filter(|other| other.owner != lane.owner)
    }

    fn lanes_of(
        &self,
        pool: ScopeNumber,
        tenant: Option<&Arc<str>>,
        class: u64,
    ) -> impl Iterator<Item = QueueKey> + use<'_> {
        let at = |gates| QueueOwner::Lane(pool, Lane { class, gates });
        self.listed_queues(pool, tenant, at(0)..=at(u64::MAX))
    }

    /// The queue of a pool's jobs without a tenant, unless they are in several. It may be empty.
    pub(super) fn sole_queue(&self, pool: ScopeNumber) -> Option<QueueKey> {
        let Some(known) = self.scopes.get(&pool) else {
            return Some(QueueKey::without_tenant(pool));
        };
        if known.other_lane_jobs == 0 {
            return Some(known.main_queue(pool));
        }
        let lane = self.lanes_of(pool, None, 0).next();
        let queue = lane.unwrap_or(QueueKey::without_tenant(pool));
        let len = self.jobs_in(&queue).map_or(0, Ranked::len);
        (len == known.queue.len() + known.other_lane_jobs).then_some(queue)
    }

    /// The first queue of format 5 from this one on that has jobs, and the order of its first job.
    pub(crate) fn next_queue_to_split(&self, from: &QueueKey) -> Option<(QueueKey, u64)> {
        let first_of = |queue: QueueKey| {
            let first = self.jobs_in(&queue)?.first()?;
            Some((queue, first))
        };
        if let Some(found) = first_of(from.clone()) {
            return Some(found);
        }
        // The queues that stay as they are lie between the three kinds.
        let starts =
            [QueueOwner::Pool, QueueOwner::Takes, QueueOwner::Free].map(|owner| QueueKey {
                owner: owner(ScopeNumber(0)),
                tenant: None,
            });
        let other = starts.iter().find_map(|start| {
            let (queue, _) = self.other_queues.range(start.max(from)..).next()?;
            queue.owner.predates_lanes().then(|| queue.clone())
        });
        let QueueOwner::Pool(pool) = from.owner else {
            return first_of(other?);
        };
        let main = self.scopes.range(pool..);
        let mut main = main
            .map(|(pool, _)| QueueKey::without_tenant(*pool))
            .take_while(|queue| other.as_ref().is_none_or(|other| queue < other));
        let main = main.find(|queue| queue >= from && self.jobs_in(queue).is_some());
        first_of(main.or(other)?)
    }
}

pub(super) fn listed_queue(
    (_, tenant, owner): &(ScopeNumber, Option<Arc<str>>, QueueOwner),
) -> QueueKey {
    QueueKey {
        owner: *owner,
        tenant: tenant.clone(),
    }
}

impl Applicant {
    /// Whether the exception of xyOps covers the job: it needs a worker, under an inline `job` limit.
    fn keeps_worker_order(&self) -> bool {
        self.quota.is_none()
            && self.interned.has_job_limit
            && self.interned.spec.executor == Executor::Worker
    }
}

impl WaitersView<'_> {
    /// The resource behind the job's worker gate, if the exception of xyOps links its lane to others.
    pub(super) fn worker_gate_of(self, job: &Applicant) -> Option<Resource> {
        (job.keeps_worker_order() && self.waiters.other_lanes(&job.queue).next().is_some())
            .then(|| Resource::WorkerGate(job.pool, job.queue.tenant.clone()))
    }

    /// Whether no available worker could run a head, which then holds none of its other gates. That does
    /// not apply under the exception of xyOps, where waiting for a worker would hold up other lanes.
    pub(super) fn has_no_usable_worker(self, head: &Applicant) -> bool {
        head.queue.owner.is_lane() && !head.keeps_worker_order() && self.lacks_usable_worker(head)
    }

    /// Whether this head keeps its tenant's other lanes waiting while it lacks a worker.
    pub(crate) fn holds_up_other_lanes(self, head: &Applicant) -> bool {
        let holder = self
            .worker_gate_of(head)
            .and_then(|it| self.waiters.managed.holder(&it));
        holder.is_some_and(|holder| holder.job == head.number())
    }

    /// The order of the job in another lane that lacks only a worker, and so keeps this one waiting.
    pub(crate) fn first_lacking_worker(self, job: &Applicant) -> Option<u64> {
        let (managed, workers) = (&self.waiters.managed, self.worker_gate_of(job)?);
        let first = match managed.holder(&workers) {
            Some(holder) => {
                managed
                    .get(holder.job)
                    .filter(|_| holder < self.rank_of(job))?
                    .job
                    .order
            }
            None => {
                // A head holds `Workers` only once its tenant has a second lane, which this job may open.
                let mut lanes = self.waiters.other_lanes(&job.queue);
                let (lane, None) = (lanes.next()?, lanes.next()) else {
                    return None;
                };
                let (head, gate) = self.head_of(&lane)?;
                let gate = managed
                    .get(head)
                    .map_or(gate, |it| managed.awaited_gate(it));
                let head = self
                    .gates
                    .applicant(head)
                    .filter(|_| gate == Gate::Worker)?;
                (head.keeps_worker_order() && head.order < job.order).then_some(head.order)?
            }
        };
        Some(first)
    }
}

impl Scheduler<'_> {
    /// Call this after a queue has gained its first job or lost its last. If its tenant has one other
    /// lane, that head may need another resource now.
    pub(super) fn lane_changed(&mut self, lane: &QueueKey) {
        if !self.waiters.has_managed_heads() {
            return;
        }
        let mut others = self.waiters.other_lanes(lane);
        let (Some(other), None) = (others.next(), others.next()) else {
            return;
        };
        drop(others);
        let head = self.waiters.managed_head_of(&other);
        if head.is_some_and(|head| head.job.keeps_worker_order()) {
            self.reindex_worker_need(&other);
        }
    }
}
