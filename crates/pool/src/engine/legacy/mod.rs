//! Moves a state of a released format to a newer one.
//!
//! Other code that only old formats run is in the `legacy` module beside the code that replaced it.

mod lane_migration;

use alloc::vec::Vec;

use crate::engine::{Pool, ledger};
use crate::model::format::Features;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::outcome::Outcome;

pub(super) use lane_migration::migrate_lanes;

/// Raises the format. Each part that gains a feature is prepared for it.
pub(super) fn raise_format(pool: &mut Pool, to: u32) -> Outcome {
    let before = pool.features();
    let after = Features::of(pool.header.format.max(to));
    let gains = |feature: fn(Features) -> bool| !feature(before) && feature(after);
    // Nested permits get lanes of their own, so they leave their queues under the old format.
    let mut nested = Vec::new();
    if gains(Features::orders_holds) {
        nested = dequeue_nested(pool);
    }
    pool.header.format = pool.header.format.max(to);
    if gains(Features::has_lanes) {
        // The steps below look up the queues of jobs, and none has moved yet.
        lane_migration::begin(pool);
    }
    pool.definitions.order_ancestors(after);
    pool.access.index_audit_records(after);
    if gains(Features::compacts_tenants) {
        pool.windows.begin_migration(&pool.header);
        for quota in Vec::from_iter(pool.definitions.quotas_by_pool().map(|(quota, _)| quota)) {
            pool.scheduler().refit_queues(quota, None);
        }
    }
    if gains(Features::records_usage) {
        pool.recorder().begin_history();
    }
    if gains(Features::lends_single_slots) || gains(Features::schedules_fairly) {
        pool.scheduler().reindex_heads();
    }
    if gains(Features::has_memory_budget) {
        pool.jobs.set_first_budget();
    }
    if gains(Features::has_ledger) && pool.ledger.is_kept(after) {
        ledger::legacy::begin_migration(&mut pool.bookkeeper());
    }
    if gains(Features::counts_keys_per_job) {
        pool.scheduler().dissolve_classes();
    }
    if gains(Features::orders_holds) {
        pool.scheduler().reindex_heads();
        pool.scheduler().release_kept_gates();
        pool.scheduler().refresh_plain_heads();
        for (job, scope) in nested {
            pool.scopes().enqueue(job, scope);
        }
    }
    if gains(Features::dedicates_events) {
        for server in Vec::from_iter(pool.fleet.iter().map(|(number, _)| number)) {
            pool.dedicate_events_of(server);
        }
    }
    if gains(Features::isolates_workers) {
        pool.isolate_servers();
    }
    if gains(Features::records_declarations) {
        pool.definitions.begin_declarations();
    }
    migrate_lanes(pool);
    Outcome::Done
}

/// Takes the waiting nested permits out of their queues, and returns each with its pool.
fn dequeue_nested(pool: &mut Pool) -> Vec<(JobNumber, ScopeNumber)> {
    let jobs = &pool.jobs;
    let queued = jobs.all_nested().filter(|job| jobs.is_queued(*job));
    let mut queued = Vec::from_iter(queued.filter_map(|job| Some((job, jobs.get(job)?.pool?))));
    queued.reverse();
    for (job, scope) in &queued {
        pool.scopes().dequeue(*job, *scope);
    }
    queued
}
