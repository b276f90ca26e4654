//! Decides when an otherwise idle leader proposes an entry.
//!
//! Only applying an entry frees finished jobs, receipts and tenants (S47). Without one, an idle cluster
//! would keep them in memory and on disk forever.

use fermata_pool::ClusterState;
use fermata_pool::time::Instant;

/// While they take less than this, they wait for the next write.
const FINISHED_BYTES_MIN: u64 = 1 << 20;
/// Jobs that expire in quick succession share one entry.
const SWEEP_INTERVAL_S: u64 = 1;

/// The state's next deadline, or the next sweep if that is earlier.
pub(super) fn next_entry(state: &ClusterState) -> Option<Instant> {
    state
        .next_deadline()
        .into_iter()
        .chain(next_sweep(state))
        .min()
}

fn next_sweep(state: &ClusterState) -> Option<Instant> {
    if state.has_maintenance() {
        return Some(state.stamp().at);
    }
    let memory = state.memory();
    if memory.used_bytes.saturating_sub(memory.unfinished_bytes) < FINISHED_BYTES_MIN {
        return None;
    }
    let (expiry, last) = (state.next_sweep()?, state.stamp().at);
    // An entry evicts a bounded number of jobs, and the rest follow at once.
    Some(match expiry <= last {
        true => last,
        false => expiry.max(last.plus_s(SWEEP_INTERVAL_S)),
    })
}
