//! The lease of a take that waits (S116).
//!
//! A take has no heartbeats. Whatever waits for its end renews it: a watch, a read, or a long poll.

use std::time::Duration;

use fermata_api::jobs::Job;
use tokio::time::timeout;

use super::AppState;

/// The lease of a take that may wait.
pub(crate) const LEASE_S: u32 = 10;
/// Leaves time for two renewals to fail.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
/// A renewal delays the request that makes it by at most this.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a job is a take that leaves the queue unless it is renewed.
pub(crate) fn is_leased(job: &Job) -> bool {
    job.take && job.lease_s.is_some() && !job.state.is_final()
}

impl AppState {
    /// A failure is harmless: the next renewal follows, and an expired take is not charged.
    pub(crate) async fn renew_takes(&self, ids: &[&str]) {
        let renewed = timeout(RENEWAL_TIMEOUT, self.replica.callers_heard(ids)).await;
        if !matches!(renewed, Ok(Ok(_))) {
            tracing::debug!(takes = ids.len(), "could not renew waiting takes");
        }
    }
}
