//! Read index rounds (S41). [`crate::core::read_index`] batches the callers.

use crate::core::Core;
use crate::core::read_index::ReadIndexRounds;
use crate::model::request_error::ProposeError;
use openraft::ReadPolicy;
use openraft::error::{LinearizableReadError, RaftError};
use std::sync::Arc;
use std::time::Duration;

/// No disk paces these rounds. Back to back, those of a flood of denied takes would keep the Raft
/// threads of all nodes busy, and delay commits.
const BARRIER_INTERVAL: Duration = Duration::from_millis(3);

pub(crate) async fn serve_reads(core: Arc<Core>, rounds: ReadIndexRounds) {
    let confirm = async move || round(&core).await;
    rounds.run(Duration::ZERO, confirm).await;
}

pub(crate) async fn serve_barriers(core: Arc<Core>, rounds: ReadIndexRounds) {
    let confirm = async move || barrier_round(&core).await;
    rounds.run(BARRIER_INTERVAL, confirm).await;
}

/// Confirms the leader, and waits until no earlier proposal can still be applied.
async fn barrier_round(core: &Core) -> Result<(), ProposeError> {
    let barrier = core.queue.enqueue_barrier()?;
    core.read_index.confirm().await?;
    match barrier.await {
        Ok(Ok(_)) => Ok(()),
        // The barrier itself has no outcome that could be unknown.
        Ok(Err(_)) => Err(ProposeError::NotLeader {
            leader: core.other_leader(),
        }),
        Err(_) => Err(ProposeError::Stopping),
    }
}

/// Confirms with a quorum that this node is the leader.
async fn round(core: &Core) -> Result<(), ProposeError> {
    let not_leader = |leader| Err(ProposeError::NotLeader { leader });
    match core.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
        Ok(_) => Ok(()),
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(_))) => {
            not_leader(core.other_leader())
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => not_leader(None),
        Err(RaftError::Fatal(_)) => Err(ProposeError::Stopping),
    }
}
