//! The state's format never exceeds what a node's binary supports, and rises once all support a
//! newer one.
//!
//! The digests include the format, so they would reveal a decrease.

use super::Observations;
use fermata_audit::quota::Span;
use fermata_pool::format::{FAIR_SCHEDULING, LANES};

pub(super) fn observe(
    observed: &mut Observations,
    node: u64,
    format: u32,
    format_max: u32,
    stamp_us: i64,
) {
    observed.format = observed.format.max(format);
    // A node reports its format before its entry, so the last recorded timestamp precedes the
    // upgrade.
    let last = observed.timestamps.last_key_value();
    let last_us = last.map_or(i64::MIN, |(_, (at_us, _))| *at_us);
    if format >= FAIR_SCHEDULING {
        observed.backfills_since_us.get_or_insert(last_us);
    }
    if format >= LANES {
        let migration = Span::new(last_us, stamp_us);
        observed.lane_migration.get_or_insert(migration);
    }
    if format > format_max {
        observed.violate(format!(
            "node {node} runs format {format} but supports only {format_max}"
        ));
    }
}

pub(super) fn check(observed: &mut Observations, supported_by_all: u32) {
    if observed.format < supported_by_all {
        observed.violate(format!(
            "all nodes support format {supported_by_all}, but the cluster is still at {}",
            observed.format
        ));
    }
}
