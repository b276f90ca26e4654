//! Renews the lease of a repeated launch with `confirm` (S41, S87).
//!
//! The response to such a launch may be the permit, and its holder counts the lease from when it
//! sent the request. A first launch starts the lease after that time. A repeat must renew it, or the
//! leader would count from the first one and could free the slot while the holder still runs.

use fermata_pool::attribute::Attribute;
use fermata_pool::outcome::{JobOutcome, Refusal};
use fermata_replica::HeardError;
use tokio::time::timeout_at;

use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

impl AppState {
    pub(super) fn needs_renewal(&self, outcome: &JobOutcome) -> bool {
        outcome.repeated
            && !outcome.standing.is_final()
            && self.replica.read(|pool| {
                // The renewal reports a job that is gone.
                let job = pool.job(&outcome.job);
                job.is_none_or(|it| pool.job_attributes(it.number).contains(&Attribute::Confirm))
            })
    }

    /// Renews the lease, or updates `outcome` if the job has ended meanwhile.
    pub(super) async fn renew_repeated(
        &self,
        deadline: Deadline,
        outcome: &mut JobOutcome,
    ) -> Result<(), ApiError> {
        match timeout_at(deadline.at, self.replica.caller_heard(&outcome.job)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(HeardError::Refused(Refusal::Final))) => {
                let standing = self.replica.read(|pool| pool.standing(&outcome.job));
                outcome.standing = standing.ok_or_else(ApiError::unknown)?;
                Ok(())
            }
            // Not `no_leader`, because other items of a batch may have been launched.
            Ok(Err(_)) | Err(_) => Err(ApiError::unknown()),
        }
    }
}
