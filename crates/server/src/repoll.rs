//! Polls a connection again at once if it wakes itself.
//!
//! hyper's body channel wakes the connection's own task whenever a handler reads a request body.
//! tokio treats that as a yield: it notifies another worker and queues the task behind all others,
//! so the needless poll finds none of the connection's memory in the cache.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::AcqRel;
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

const POLLING: u8 = 1;
const WOKEN: u8 = 2;

#[derive(Default)]
struct Relay {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, AcqRel) & POLLING == 0 {
            self.task.wake();
        }
    }
}

/// A wake during the second poll goes to the scheduler, so the future can still yield.
pub(crate) fn repolled<F: Future>(mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
    let relay = Arc::<Relay>::default();
    let waker = Waker::from(Arc::clone(&relay));
    poll_fn(move |task| {
        relay.task.register(task.waker());
        let context = &mut Context::from_waker(&waker);
        relay.state.swap(POLLING, AcqRel);
        let polled = future.as_mut().poll(context);
        let was_woken = relay.state.swap(0, AcqRel) & WOKEN != 0;
        match was_woken && polled.is_pending() {
            true => future.as_mut().poll(context),
            false => polled,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::Ordering::Acquire;
    use std::task::Poll;

    use super::*;

    #[test]
    fn only_the_first_wake_of_a_poll_is_absorbed() {
        for (wakes, is_ready) in [(1, true), (2, false)] {
            let mut left = wakes;
            let future = pin!(poll_fn(|context| {
                if left == 0 {
                    return Poll::Ready(());
                }
                left -= 1;
                context.waker().wake_by_ref();
                Poll::Pending
            }));
            let task = Arc::<Relay>::default();
            let waker = Waker::from(Arc::clone(&task));
            let polled = pin!(repolled(future)).poll(&mut Context::from_waker(&waker));
            assert_eq!(polled.is_ready(), is_ready);
            assert_eq!(task.state.load(Acquire) == WOKEN, !is_ready);
        }
    }
}
