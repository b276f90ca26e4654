//! Limits the open connections, without letting that limit block the probes.
//!
//! A connection that is never accepted cannot say whether it is a probe. Further connections are
//! therefore accepted too. Their probes are served, and their other requests wait for a slot. Once too
//! many wait, the oldest is turned away.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::sleep;

const WAITING_MAX: usize = 32;
/// Connections beyond the limit, including those that were turned away and have not closed yet.
const EXTRA_MAX: usize = 2 * WAITING_MAX;
/// How long a connection that was turned away has to receive its response.
const CLOSE_DELAY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    Admitted,
    TurnedAway,
}

pub(crate) struct ConnectionSlots {
    regular: Arc<Semaphore>,
    extra: Arc<Semaphore>,
    /// Oldest first.
    waiting: VecDeque<Weak<ConnectionSlot>>,
}

/// The slot of one connection.
pub(crate) struct ConnectionSlot {
    regular: Arc<Semaphore>,
    /// A regular permit once it is admitted, and otherwise an extra one.
    permit: Mutex<OwnedSemaphorePermit>,
    state: watch::Sender<State>,
}

impl ConnectionSlots {
    pub(crate) fn new(connections_max: usize) -> Self {
        Self {
            regular: Arc::new(Semaphore::new(connections_max)),
            extra: Arc::new(Semaphore::new(EXTRA_MAX)),
            waiting: VecDeque::new(),
        }
    }

    /// Finds a slot for a new connection, within [`CLOSE_DELAY`].
    pub(crate) async fn assign(&mut self) -> Option<Arc<ConnectionSlot>> {
        if let Ok(permit) = Arc::clone(&self.regular).try_acquire_owned() {
            return Some(self.slot(permit, State::Admitted));
        }
        let is_waiting = |slot: Arc<ConnectionSlot>| *slot.state.borrow() == State::Waiting;
        self.waiting
            .retain(|it| it.upgrade().is_some_and(is_waiting));
        if self.waiting.len() >= WAITING_MAX
            && let Some(oldest) = self.waiting.pop_front().and_then(|it| it.upgrade())
        {
            oldest.end_wait(State::TurnedAway);
        }
        let permit = Arc::clone(&self.extra).acquire_owned().await.ok()?;
        let slot = self.slot(permit, State::Waiting);
        self.waiting.push_back(Arc::downgrade(&slot));
        Some(slot)
    }

    fn slot(&self, permit: OwnedSemaphorePermit, state: State) -> Arc<ConnectionSlot> {
        Arc::new(ConnectionSlot {
            regular: Arc::clone(&self.regular),
            permit: Mutex::new(permit),
            state: watch::Sender::new(state),
        })
    }
}

impl ConnectionSlot {
    pub(crate) fn is_admitted(&self) -> bool {
        *self.state.borrow() == State::Admitted
    }

    /// Waits until the connection may make any request. False if it is turned away first.
    pub(crate) async fn admission(&self) -> bool {
        let mut state = self.state.subscribe();
        let decided = state.wait_for(|it| *it != State::Waiting);
        decided.await.is_ok_and(|it| *it == State::Admitted)
    }

    /// Admits the connection when a slot is free. Resolves only if it must be closed.
    pub(crate) async fn wait_or_close(&self) {
        let acquire = async {
            if let Ok(permit) = Arc::clone(&self.regular).acquire_owned().await
                && self.end_wait(State::Admitted)
            {
                *self.permit.lock().unwrap_or_else(PoisonError::into_inner) = permit;
            }
        };
        tokio::select! {
            biased;
            _ = self.admission() => {}
            () = acquire => {}
        }
        if self.is_admitted() {
            std::future::pending::<()>().await;
        }
        sleep(CLOSE_DELAY).await;
    }

    fn end_wait(&self, result: State) -> bool {
        self.state.send_if_modified(|state| {
            let was_waiting = *state == State::Waiting;
            if was_waiting {
                *state = result;
            }
            was_waiting
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn oldest_waiter_is_turned_away_and_the_next_gets_a_free_slot() {
        let mut slots = ConnectionSlots::new(1);
        let first = slots.assign().await.unwrap();
        let mut further = Vec::new();
        for _ in 0..=WAITING_MAX {
            further.push(slots.assign().await.unwrap());
        }
        assert!(first.admission().await);
        assert!(!further[0].admission().await);
        further[0].wait_or_close().await;

        let mut next = Box::pin(further[1].wait_or_close());
        assert!(next.as_mut().now_or_never().is_none() && !further[1].is_admitted());
        drop(first);
        assert!(next.as_mut().now_or_never().is_none() && further[1].is_admitted());
    }
}
