//! Decides when an otherwise idle leader proposes an entry.
//!
//! Only applying an entry frees finished jobs, receipts and tenants (S47). Without one, an idle cluster
//! would keep them in memory and on disk forever.

use fermata_pool::Pool;
use fermata_pool::time::Instant;

/// While they take less than this, they wait for the next write.
const FINISHED_BYTES_MIN: u64 = 1 << 20;
/// Jobs that expire in quick succession share one entry.
const SWEEP_INTERVAL_S: u64 = 1;

/// The pool's next deadline, or the next sweep if that is earlier.
pub(super) fn next_entry(pool: &Pool) -> Option<Instant> {
    pool.next_deadline()
        .into_iter()
        .chain(next_sweep(pool))
        .min()
}

fn next_sweep(pool: &Pool) -> Option<Instant> {
    if pool.has_maintenance() {
        return Some(pool.stamp().at);
    }
    let memory = pool.memory();
    if memory.used_bytes.saturating_sub(memory.unfinished_bytes) < FINISHED_BYTES_MIN {
        return None;
    }
    let (expiry, last) = (pool.next_sweep()?, pool.stamp().at);
    // An entry evicts a bounded number of jobs, and the rest follow at once.
    Some(match expiry <= last {
        true => last,
        false => expiry.max(last.plus_s(SWEEP_INTERVAL_S)),
    })
}
