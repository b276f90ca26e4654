//! Decides when a lease holder accepts that its API key is no longer valid.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::{Cause, ClientError};

/// Time to ask the other nodes, since one misconfigured node must not stop running jobs.
const RETRY_FOR: Duration = Duration::from_secs(2);

/// The current run of 401 and 403 responses.
#[derive(Default)]
pub(crate) struct Denials {
    first: Option<Instant>,
}

impl Denials {
    /// Records a failure, and returns whether the key now counts as rejected.
    pub(crate) fn record(&mut self, error: &ClientError) -> bool {
        if error.is_denial() {
            return self.first.get_or_insert_with(Instant::now).elapsed() >= RETRY_FOR;
        }
        // A node that is up may accept the key once it has a leader.
        if !matches!(
            error.cause(),
            Some(Cause::Connect { .. } | Cause::Tls { .. })
        ) {
            self.clear();
        }
        false
    }

    pub(crate) fn clear(&mut self) {
        self.first = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failover_resets_denial_timer_but_dead_node_does_not() {
        let denial = ClientError::Unauthenticated {
            detail: String::new(),
        };
        let (url, source) = (String::new, "refused".into());
        for (cause, is_final) in [
            (Cause::LeaderChanged { url: url() }, false),
            (Cause::Connect { url: url(), source }, true),
        ] {
            let (mut denials, waited) = (Denials::default(), RETRY_FOR);
            assert!(!denials.record(&denial));
            tokio::time::advance(waited).await;
            assert!(!denials.record(&ClientError::Unavailable { waited, cause }));
            assert_eq!(denials.record(&denial), is_final);
        }
    }
}
