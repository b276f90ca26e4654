//! Splits the queues of format 5 into lanes, a bounded number of jobs in each entry (S173).
//!
//! Queues are split one at a time and from the front, so the jobs that have moved precede those that have not.
//! One row says how far that has come, and `Gates::queue_of` derives each job's queue from it.

use crate::collections::violations::Required;
use crate::engine::ClusterState;
use crate::model::job::ScopeNumber;
use crate::model::limits::Mode;
use crate::model::queue::{LaneMigration, QueueKey};

/// More than one entry can submit, so that the migration ends under any load. Part of the format.
const JOBS_PER_STEP: usize = 2_000;

pub(super) fn begin(state: &mut ClusterState) {
    let queue = QueueKey::without_tenant(ScopeNumber(0));
    state
        .jobs
        .set_lane_migration(Some(LaneMigration { queue, order: 0 }));
}

pub(in crate::engine) fn migrate_lanes(state: &mut ClusterState) {
    for moved in 0.. {
        let Some(from) = state.jobs.lane_migration().map(|next| next.queue.clone()) else {
            return;
        };
        let found = state.waiters.next_queue_to_split(&from);
        let next = found.map(|(queue, order)| LaneMigration { queue, order });
        state.jobs.set_lane_migration(next.clone());
        let Some((next, pool)) = next.and_then(|it| Some((it.clone(), it.queue.owner.pool()?)))
        else {
            return;
        };
        if next.queue != from {
            state.scheduler().refresh_heads(pool, &next.queue, None);
        }
        if moved == JOBS_PER_STEP {
            return;
        }
        move_into_lane(state, next, pool);
    }
}

fn move_into_lane(state: &mut ClusterState, mut next: LaneMigration, pool: ScopeNumber) {
    let number = state.jobs.job_at(next.order);
    state.scheduler().split_off(number, pool);
    next.order += 1;
    state.jobs.set_lane_migration(Some(next.clone()));
    // Its mode had no effect when the job was accepted, so it must not drop the job now.
    let job = state.jobs.get(number).required();
    if job.is_some_and(|job| state.jobs.interned(job).slot_mode() == Some(Mode::Skip)) {
        state.jobs.exempt_from_skip(number);
    }
    state.scopes().expand_tenant_of(number, pool);
    state.scheduler().enqueue(number, pool);
    // If that was the old queue's last job, the pool may have a single queue again.
    state.scheduler().refresh_heads(pool, &next.queue, None);
}
