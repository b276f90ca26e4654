//! Makes the renewals of many leases fall due together, so that they share batches.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::LONE_MAX;
use crate::transport::Client;

/// A renewal is early by at most its interval divided by this.
const STEPS_PER_INTERVAL: u32 = 4;

/// The origin of a client's renewal times. The client holds one copy, and each lease another.
#[derive(Clone, Debug)]
pub(crate) struct Alignment(Arc<Instant>);

impl Alignment {
    pub(super) fn new() -> Self {
        Self(Arc::new(Instant::now()))
    }

    /// When to send the renewal that is due `interval` after `last`.
    pub(crate) fn next(&self, client: &Client, last: Instant, interval: Duration) -> Instant {
        let due = last + interval;
        let leases = Arc::strong_count(&self.0) - 1;
        // Without batches, a burst of renewals would only queue for connections.
        if leases <= LONE_MAX || !client.shared.combiner.support.is_likely() {
            return due;
        }
        let step = (interval / STEPS_PER_INTERVAL).as_nanos().max(1);
        let early = (due - *self.0).as_nanos() % step;
        due - Duration::from_nanos(u64::try_from(early).unwrap_or(0))
    }
}

impl Client {
    /// Counts one more lease, until the result is dropped.
    pub(crate) fn alignment(&self) -> Alignment {
        self.shared.combiner.alignment.clone()
    }
}
