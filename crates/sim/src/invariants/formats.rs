//! The state's format never exceeds what a node's binary supports, and rises once all support a
//! newer one.
//!
//! The digests include the format, so they would reveal a decrease.

use super::Observations;

pub(super) fn observe(observed: &mut Observations, node: u64, format: u32, format_max: u32) {
    observed.format = observed.format.max(format);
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
