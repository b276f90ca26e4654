//! Batches leadership checks into shared read index rounds (S41).
//!
//! Each caller waits for a round that starts after it arrived. Callers that arrive during a round
//! share the next one, so any number of reads and renewals costs one round trip at a time.

use crate::model::request_error::ProposeError;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

/// Maximum callers waiting for a round.
const WAITING_MAX: usize = 65_536;
type Waiter = oneshot::Sender<Result<(), ProposeError>>;

/// The callers' end of the queue.
#[derive(Clone)]
pub(crate) struct ReadIndexQueue {
    waiters: mpsc::Sender<Waiter>,
}

impl ReadIndexQueue {
    pub(crate) fn new() -> (ReadIndexQueue, ReadIndexRounds) {
        let (waiters, waiting) = mpsc::channel(WAITING_MAX);
        (ReadIndexQueue { waiters }, ReadIndexRounds { waiting })
    }

    /// Returns once a quorum has confirmed this leader after the call, and everything committed by
    /// then is applied locally.
    pub(crate) async fn confirm(&self) -> Result<(), ProposeError> {
        let (waiter, answered) = oneshot::channel();
        self.waiters.try_send(waiter).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => ProposeError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => ProposeError::Stopping,
        })?;
        answered.await.unwrap_or(Err(ProposeError::Stopping))
    }
}

pub(crate) struct ReadIndexRounds {
    waiting: mpsc::Receiver<Waiter>,
}

impl ReadIndexRounds {
    /// Runs rounds while there are waiters. A round with several waiters starts at least `interval`
    /// before the next one. A round with one waiter adds no delay.
    pub(crate) async fn run(
        mut self,
        interval: Duration,
        round: impl AsyncFn() -> Result<(), ProposeError>,
    ) {
        let mut waiters = Vec::new();
        while self.waiting.recv_many(&mut waiters, WAITING_MAX).await > 0 {
            let (is_shared, next_at) = (waiters.len() > 1, Instant::now() + interval);
            let confirmed = round().await;
            for waiter in waiters.drain(..) {
                // The receiver may have been dropped.
                let _ = waiter.send(confirmed.clone());
            }
            if is_shared && Instant::now() < next_at {
                sleep_until(next_at).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::rc::Rc;
    use tokio::task::LocalSet;

    const ROUND: Duration = Duration::from_millis(7);

    /// Advances tokio's paused clock; no real time passes.
    async fn advance(time: Duration) {
        sleep_until(Instant::now() + time).await;
    }

    #[tokio::test(start_paused = true)]
    async fn reads_wait_for_the_next_round() {
        let all = async {
            let (read_index, rounds) = ReadIndexQueue::new();
            let round_count = Rc::new(RefCell::new(0));
            let counted = Rc::clone(&round_count);
            tokio::task::spawn_local(rounds.run(Duration::ZERO, async move || {
                *counted.borrow_mut() += 1;
                advance(ROUND).await;
                Ok(())
            }));
            let read_after = async |after: Duration| {
                advance(after).await;
                let arrived_at = Instant::now();
                assert_eq!(read_index.confirm().await, Ok(()));
                arrived_at.elapsed()
            };
            let later = Duration::from_millis(2);
            let (first, second, third) = tokio::join!(
                read_after(Duration::ZERO),
                read_after(later),
                read_after(later)
            );
            assert_eq!(first, ROUND);
            assert_eq!((second, third), (ROUND * 2 - later, ROUND * 2 - later));
            assert_eq!(*round_count.borrow(), 2, "the later reads share a round");
        };
        LocalSet::new().run_until(all).await;
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_shared_round_delays_the_next() {
        let all = async {
            let (read_index, rounds) = ReadIndexQueue::new();
            tokio::task::spawn_local(rounds.run(ROUND * 3, async || {
                advance(ROUND).await;
                Ok(())
            }));
            let read = async || {
                let arrived_at = Instant::now();
                assert_eq!(read_index.confirm().await, Ok(()));
                arrived_at.elapsed()
            };
            assert_eq!([read().await, read().await], [ROUND, ROUND]);
            assert_eq!(tokio::join!(read(), read()), (ROUND, ROUND));
            assert_eq!([read().await, read().await], [ROUND * 3, ROUND]);
        };
        LocalSet::new().run_until(all).await;
    }
}
