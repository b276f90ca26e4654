//! Moves a state of a released format to a newer one.
//!
//! Other code that only old formats run is in the `legacy` module beside the code that replaced it.

mod lane_migration;

use alloc::vec::Vec;

use crate::engine::{ClusterState, ledger};
use crate::model::format::Features;
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::outcome::Outcome;

pub(super) use lane_migration::migrate_lanes;

/// Raises the format. Each part that gains a feature is prepared for it.
pub(super) fn raise_format(state: &mut ClusterState, to: u32) -> Outcome {
    let before = state.features();
    let after = Features::of(state.header.format.max(to));
    let gains = |feature: fn(Features) -> bool| !feature(before) && feature(after);
    // Nested permits get lanes of their own, so they leave their queues under the old format.
    let mut nested = Vec::new();
    if gains(Features::orders_holds) {
        nested = dequeue_nested(state);
    }
    state.header.format = state.header.format.max(to);
    if gains(Features::has_lanes) {
        // The steps below look up the queues of jobs, and none has moved yet.
        lane_migration::begin(state);
    }
    state.definitions.order_ancestors(after);
    state.access.index_audit_records(after);
    if gains(Features::compacts_tenants) {
        state.windows.begin_migration(&state.header);
        for quota in Vec::from_iter(state.definitions.quotas_by_pool().map(|(quota, _)| quota)) {
            state.scheduler().refit_queues(quota, None);
        }
    }
    if gains(Features::records_usage) {
        state.recorder().begin_history();
    }
    if gains(Features::lends_single_slots) || gains(Features::schedules_fairly) {
        state.scheduler().reindex_heads();
    }
    if gains(Features::has_memory_budget) {
        state.jobs.set_first_budget();
    }
    if gains(Features::has_ledger) && state.ledger.is_kept(after) {
        ledger::legacy::begin_migration(&mut state.bookkeeper());
    }
    if gains(Features::counts_keys_per_job) {
        state.scheduler().dissolve_classes();
    }
    if gains(Features::orders_holds) {
        state.scheduler().reindex_heads();
        state.scheduler().release_kept_gates();
        state.scheduler().refresh_plain_heads();
        for (job, scope) in nested {
            state.scopes().enqueue(job, scope);
        }
    }
    if gains(Features::dedicates_events) {
        for worker in Vec::from_iter(state.fleet.iter().map(|(number, _)| number)) {
            state.dedicate_events_of(worker);
        }
    }
    if gains(Features::isolates_workers) {
        state.isolate_workers();
    }
    if gains(Features::records_declarations) {
        state.definitions.begin_declarations();
    }
    migrate_lanes(state);
    Outcome::Done
}

/// Takes the waiting nested permits out of their queues, and returns each with its pool.
fn dequeue_nested(state: &mut ClusterState) -> Vec<(JobNumber, ScopeNumber)> {
    let jobs = &state.jobs;
    let queued = jobs.all_nested().filter(|job| jobs.is_queued(*job));
    let mut queued = Vec::from_iter(queued.filter_map(|job| Some((job, jobs.get(job)?.pool?))));
    queued.reverse();
    for (job, scope) in &queued {
        state.scopes().dequeue(*job, *scope);
    }
    queued
}
