//! One read index round (S41). [`crate::core::read_index`] batches the callers.

use crate::core::Core;
use crate::model::request_error::ProposeError;
use openraft::ReadPolicy;
use openraft::error::{LinearizableReadError, RaftError};

/// Confirms with a quorum that this node is the leader.
pub(crate) async fn round(core: &Core) -> Result<(), ProposeError> {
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
