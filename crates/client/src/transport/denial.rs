//! Decides when a lease holder accepts that its API key is no longer valid.

use std::time::Duration;

use tokio::time::Instant;

/// Time to ask the other nodes, since one misconfigured node must not stop running jobs.
const RETRY_FOR: Duration = Duration::from_secs(2);

/// The 401 and 403 responses since the last success.
#[derive(Default)]
pub(crate) struct Denials {
    first: Option<Instant>,
}

impl Denials {
    /// Records a denial and returns whether to try again.
    pub(crate) fn should_retry(&mut self) -> bool {
        self.first.get_or_insert_with(Instant::now).elapsed() < RETRY_FOR
    }

    pub(crate) fn clear(&mut self) {
        self.first = None;
    }
}
