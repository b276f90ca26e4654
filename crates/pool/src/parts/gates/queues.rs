//! Chooses the queue of a job from the gates that it needs (S169).

use alloc::collections::BTreeSet;

use super::{Applicant, Gates};
use crate::collections::digest::hash_of;
use crate::model::job::JobNumber;
use crate::model::queue::{Lane, QueueKey, QueueOwner};

impl Gates<'_> {
    /// The queue of a job that has a pool.
    pub(crate) fn queue_of(self, number: JobNumber) -> Option<QueueKey> {
        // Takes, nested permits and jobs with a tenant or a cost always have options.
        if self.jobs.options(number).is_some() {
            return Some(self.applicant(number)?.queue);
        }
        let job = self.jobs.get(number)?;
        let mut queue = QueueKey::without_tenant(job.pool?);
        if self.uses_lane(&queue, self.jobs.queue_order(number, job)) {
            let gates = self.jobs.interner().get(job.spec)?.gates;
            queue.owner = QueueOwner::Lane(job.pool?, Lane { class: 0, gates });
        }
        Some(queue)
    }

    /// Sets the queue of a job from its other fields.
    pub(super) fn choose_queue(self, job: &mut Applicant) {
        // Behind jobs that wait for a slot, a borrower would wait for its own lender.
        if job.borrowed.as_ref().is_some_and(|slots| !slots.is_empty()) {
            job.queue.owner = QueueOwner::Borrower(job.pool, job.number());
            return;
        }
        // Behind other jobs, a nested permit could not pass the holds that they must wait for.
        let is_nested = job.borrowed.is_some() && self.header.features().orders_holds();
        if matches!(job.queue.owner, QueueOwner::Spec(_)) && job.needs_slot && !is_nested {
            return;
        }
        job.queue.owner = owner_before_lanes(job);
        if self.uses_lane(&job.queue, job.order) {
            job.queue.owner = QueueOwner::Lane(job.pool, lane_of(job, is_nested));
        }
    }

    /// Whether a job that format 5 would put in this queue belongs in a lane by now.
    fn uses_lane(self, queue: &QueueKey, order: u64) -> bool {
        let next = self.jobs.lane_migration();
        self.header.features().has_lanes()
            && next.is_none_or(|next| (queue, order) < (&next.queue, next.order))
    }

    /// Whether the first jobs of this queue have moved into lanes. The others must not overtake
    /// them, so the queue has no head.
    pub(crate) fn is_being_split(self, queue: &QueueKey) -> bool {
        let next = self.jobs.lane_migration();
        next.is_some_and(|next| next.queue == *queue)
    }
}

fn owner_before_lanes(job: &Applicant) -> QueueOwner {
    if !job.needs_slot {
        QueueOwner::Takes(job.pool)
    } else if job.free_units().next().is_some() {
        QueueOwner::Free(job.pool)
    } else {
        QueueOwner::Pool(job.pool)
    }
}

fn lane_of(job: &Applicant, is_nested: bool) -> Lane {
    let free_units = BTreeSet::from_iter(job.free_units());
    let needs_all = job.needs_slot && free_units.is_empty();
    Lane {
        class: if is_nested {
            hash_of(&("nested", free_units))
        } else if needs_all {
            0
        } else {
            hash_of(&(job.needs_slot, free_units))
        },
        gates: job.interned.gates,
    }
}
