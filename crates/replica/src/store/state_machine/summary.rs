//! The few values of the state that every request and every new entry needs.
//!
//! They are copied after each entry, so that their readers do not wait for the next one to apply.
//! On the replica's own threads, that wait would also hold up heartbeats.

use fermata_pool::ClusterState;
use fermata_pool::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Summary {
    /// The last applied timestamp.
    pub(crate) stamp: Instant,
    pub(crate) time_changes: u64,
    pub(crate) clock_step_s_max: u32,
    pub(crate) format: u32,
    pub(crate) has_caller_leases: bool,
}

impl Summary {
    pub(super) fn of(state: &ClusterState) -> Summary {
        Summary {
            stamp: state.stamp().at,
            time_changes: state.time_changes(),
            clock_step_s_max: state.settings().max_clock_step_s,
            format: state.format(),
            has_caller_leases: state.leases().next().is_some(),
        }
    }
}
