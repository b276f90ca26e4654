//! Pauses the heartbeats of a leader that has lost its quorum, or that fails to hand over.
//!
//! Followers that still hear such a leader would never vote for another. Pauses alternate with
//! probes, in case the quorum returns. openraft's own version pauses as soon as the lease expires,
//! which turns every slow reconnect into an election.

use super::handover::needed_successor;
use crate::core::Core;
use tokio::time::Instant;

/// The length of the grace period, each pause and each probe. An election starts within two leases.
const PHASE_LEASES: u32 = 3;

/// Runs until cancelled at the end of the term.
pub(super) async fn pause_heartbeats(core: &Core) {
    let elected = Instant::now();
    let lease = core.timers.lease();
    let mut fit_at = elected;
    loop {
        if needed_successor(core).is_none() {
            fit_at = Instant::now();
        }
        // A transfer needs the leader's log, which a hung disk may not let it read.
        let must_yield = fit_at.elapsed() > lease * 2 + core.network.disks.write_time();
        let silent = core.quorum_ack_age().unwrap_or_else(|| elected.elapsed());
        let phase = silent.as_millis() / (lease * PHASE_LEASES).as_millis();
        core.network.pause_heartbeats(must_yield || phase % 2 == 1);
        core.network.wakeups.sleep_at_most(lease / 2).await;
    }
}
