//! Exponential backoff with jitter.

use std::time::Duration;

/// The initial retry delay, which doubles with each retry.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// The maximum retry delay. It is short because a failover takes under a second.
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// Picks 50 to 100% of the delay, so that clients do not retry in lockstep.
pub(crate) fn jitter(pause: Duration) -> Duration {
    pause.mul_f64(rand::random_range(0.5..=1.0))
}

pub(crate) fn next_backoff(pause: Duration) -> Duration {
    (pause * 2).clamp(BACKOFF_MIN, BACKOFF_MAX)
}
