//! Stops this node when the leader finds that it lost acknowledged entries.
//!
//! See [`crate::peer::acknowledged`] for the detection.
//!
//! That happens if its directory was restored from an old copy. The node could then elect a leader that
//! lacks the same entries, so it verifies the loss, marks its directory and stops for good.

use crate::core::Core;
use crate::format::raft::Vote;
use crate::format::snapshot::RollbackMarker;
use crate::format::wire::Answer;

/// Verifies the leader's report of lost entries, and stops permanently if it is true.
pub(super) async fn handle(core: &Core, vote: Vote, acknowledged: u64, lacks: u64) -> Answer {
    // Read vote and log atomically. Acknowledged entries are never truncated while the leader's
    // vote holds, and an outdated report fails the check.
    let state = core.raft.with_raft_state(|state| {
        let last = state.log_ids.last().map(|last| last.index);
        (*state.vote_ref(), last)
    });
    let why = match state.await {
        Ok((own, last)) if own == vote && last.is_none_or(|last| last < lacks) => {
            let cause = core
                .recovery
                .mark_rolled_back(RollbackMarker { last, acknowledged })
                .await;
            let why = cause.to_string();
            core.state.halt(cause);
            // Raft has stopped either way.
            let _ = core.raft.shutdown().await;
            why
        }
        Ok((_, last)) => format!("this node's log ends at entry {last:?}"),
        Err(stopped) => stopped.to_string(),
    };
    Answer::Refused { why }
}
