//! Rate-limited logging of failed handshakes, which a misconfigured node retries constantly.

use std::collections::HashSet;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(30);
const LINES_PER_PERIOD_MAX: usize = 8;
/// A reason can list the names in the other side's certificate.
const REASON_CHARS_MAX: usize = 400;

/// Logs each combination of host and reason once per period.
#[derive(Debug)]
pub(super) struct FailureLog {
    message: &'static str,
    period: Mutex<Period>,
}

#[derive(Debug)]
struct Period {
    started: Instant,
    logged: HashSet<(String, String)>,
}

impl FailureLog {
    pub(super) fn new(message: &'static str) -> Self {
        let period = Mutex::new(Period {
            started: Instant::now(),
            logged: HashSet::new(),
        });
        Self { message, period }
    }

    /// Warns only about TLS errors, since port probes and restarts cause the others.
    pub(super) fn error(&self, remote: &str, error: &io::Error) {
        match fermata_tls::handshake_failure(error) {
            Some(reason) => self.warn(remote, &reason),
            None => tracing::debug!(remote, %error, "{}", self.message),
        }
    }

    pub(super) fn warn(&self, remote: &str, reason: &str) {
        let reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
        if self.admit(remote, &reason, Instant::now()) {
            tracing::warn!(remote, reason, "{}", self.message);
        }
    }

    fn admit(&self, remote: &str, reason: &str, now: Instant) -> bool {
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        if now >= period.started + PERIOD {
            period.started = now;
            period.logged.clear();
        }
        period.logged.len() < LINES_PER_PERIOD_MAX
            && period.logged.insert((remote.to_owned(), reason.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_and_floods_wait_for_the_next_period() {
        let log = FailureLog::new("failed");
        let now = Instant::now();
        assert!(log.admit("a", "expired", now));
        assert!(!log.admit("a", "expired", now));
        let others = (0..100).filter(|host| log.admit(&host.to_string(), "expired", now));
        assert_eq!(others.count(), LINES_PER_PERIOD_MAX - 1);
        assert!(log.admit("a", "expired", now + PERIOD));
    }
}
