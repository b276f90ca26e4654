//! Moves a state of a released format to a newer one.
//!
//! Other code that only old formats run is in the `legacy` module beside the code that replaced it.

mod lane_migration;

use alloc::vec::Vec;

use crate::engine::{Pool, ledger};
use crate::model::format::Features;
use crate::model::outcome::Outcome;

pub(super) use lane_migration::migrate_lanes;

/// Raises the format. Each part that gains a feature is prepared for it.
pub(super) fn raise_format(pool: &mut Pool, to: u32) -> Outcome {
    let before = pool.features();
    pool.header.format = pool.header.format.max(to);
    let after = pool.features();
    let gains = |feature: fn(Features) -> bool| !feature(before) && feature(after);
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
    migrate_lanes(pool);
    Outcome::Done
}
