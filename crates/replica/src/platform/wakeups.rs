//! Lets periodic checks run when a heartbeat has woken the thread anyway.
//!
//! Waking the thread costs more than any of the checks, and is most of what an idle node does.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// tokio wakes the thread up to this long before a timer is due, to move it to the finest level of its wheel.
const TIMER_LEAD: Duration = Duration::from_millis(64);

/// Each has the time from which a heartbeat ends its sleep.
type Sleepers = Vec<(Instant, oneshot::Sender<()>)>;

/// Clones share their sleepers.
#[derive(Clone, Debug)]
pub(crate) struct Wakeups {
    heartbeat: Duration,
    sleepers: Arc<Mutex<Sleepers>>,
}

impl Wakeups {
    pub(crate) fn new(heartbeat: Duration) -> Wakeups {
        Wakeups {
            heartbeat,
            sleepers: Arc::default(),
        }
    }

    /// Sleeps for `time`, or until the last heartbeat before that timer would wake the thread.
    pub(crate) async fn sleep_at_most(&self, time: Duration) {
        // Every read sends a heartbeat, so without a minimum a check could run for each.
        let earliest = time
            .saturating_sub(self.heartbeat + TIMER_LEAD)
            .max(self.heartbeat / 2);
        let (wake, woken) = oneshot::channel();
        {
            let mut sleepers = self.sleepers();
            sleepers.retain(|(_, wake)| !wake.is_closed());
            sleepers.push((Instant::now() + earliest, wake));
        }
        let _ = timeout(time, woken).await;
    }

    /// Call when a heartbeat is sent or received.
    pub(crate) fn on_heartbeat(&self) {
        let now = Instant::now();
        for (_, wake) in self.sleepers().extract_if(.., |(at, _)| *at <= now) {
            // The sleep may have ended.
            let _ = wake.send(());
        }
    }

    fn sleepers(&self) -> MutexGuard<'_, Sleepers> {
        self.sleepers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::interval;

    #[tokio::test(start_paused = true)]
    async fn sleep_ends_at_a_late_heartbeat_or_on_time() {
        let ms = Duration::from_millis;
        for (time, heartbeats_every, expected) in
            [(1_000, 50, 900), (1_000, 5_000, 1_000), (60, 10, 30)]
        {
            let (wakeups, began) = (Wakeups::new(ms(50)), Instant::now());
            let heartbeats = async {
                let mut ticks = interval(ms(heartbeats_every));
                loop {
                    ticks.tick().await;
                    wakeups.on_heartbeat();
                }
            };
            tokio::select! {
                () = wakeups.sleep_at_most(ms(time)) => {}
                () = heartbeats => {}
            }
            assert_eq!(began.elapsed(), ms(expected));
        }
    }
}
