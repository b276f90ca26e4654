//! Wall and monotonic time in microseconds.

use super::environment::WallClock;
use std::sync::Arc;
use std::time::Duration;

/// The node's wall and monotonic clocks.
#[derive(Clone, Debug)]
pub(crate) struct Clocks {
    began: tokio::time::Instant,
    wall: Arc<dyn WallClock>,
}

impl Clocks {
    pub(crate) fn new(wall: Arc<dyn WallClock>) -> Clocks {
        Clocks {
            began: tokio::time::Instant::now(),
            wall,
        }
    }

    /// Microseconds since construction.
    pub(crate) fn monotonic_us(&self) -> i64 {
        to_us(self.began.elapsed())
    }

    pub(crate) fn wall_us(&self) -> i64 {
        self.wall.now_us()
    }
}

/// Converts to microseconds, saturating.
pub(crate) fn to_us(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// Converts from microseconds; negative values give zero.
pub(crate) fn from_us(us: i64) -> Duration {
    Duration::from_micros(u64::try_from(us).unwrap_or(0))
}
