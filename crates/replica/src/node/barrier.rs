//! Lets a read follow the proposals that are still under way.

use super::replica::Replica;
use crate::model::request_error::ProposeError;

impl Replica {
    /// Like [`Replica::confirm`], and also waits until every command that was proposed on this node
    /// before the call has been applied or never can be. Writes no entry.
    ///
    /// # Errors
    /// This node is not the leader, has no quorum or is overloaded.
    pub async fn confirm_proposals(&self) -> Result<(), ProposeError> {
        self.ensure_leader()?;
        let barrier = self.inner.core.queue.enqueue_barrier()?;
        self.confirm().await?;
        match barrier.await {
            Ok(Ok(_)) => Ok(()),
            // The barrier itself has no outcome that could be unknown.
            Ok(Err(_)) => Err(self.not_leader()),
            Err(_) => Err(ProposeError::Stopping),
        }
    }
}
