//! Polls a condition with a deadline.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::{Instant, sleep};

/// Long enough for any single step on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);

/// Longer waits are logged, to show where a test spends its time.
const LOGGED_WAIT_MIN: Duration = Duration::from_secs(1);

/// The time between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls until `check` returns a value. Panics with the description `what` after `deadline`.
pub async fn wait_for<T>(
    what: &str,
    deadline: Duration,
    mut check: impl AsyncFnMut() -> Option<T>,
) -> T {
    let started_at = Instant::now();
    loop {
        let value = check().await;
        let waited = started_at.elapsed();
        if value.is_some() && waited >= LOGGED_WAIT_MIN {
            println!("waited {} ms until {what}", waited.as_millis());
        }
        if let Some(value) = value {
            return value;
        }
        assert!(
            waited < deadline,
            "timed out after {deadline:?} waiting until {what}"
        );
        sleep(POLL_INTERVAL).await;
    }
}

/// The Unix time in microseconds, for audit records.
#[must_use]
#[expect(
    clippy::disallowed_methods,
    reason = "history records carry wall-clock times"
)]
pub fn now_us() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_micros()).unwrap_or(i64::MAX)
}
