//! Keeps long work from stopping the one thread that runs Raft.
//!
//! With one thread, a message passes from task to task without waking another. Work that can take long
//! first hands all other tasks, and thus the heartbeats, to a spare thread. That costs a wakeup, so short
//! work does not. On any other runtime, such as the simulation's, these functions only do the work.

use std::cell::Cell;
use std::sync::{LockResult, Mutex, MutexGuard, TryLockError};
use std::time::{Duration, Instant};

/// Most readers hold a lock for less time than a handoff takes.
const SPIN_TIME_MAX: Duration = Duration::from_micros(50);

thread_local! {
    static RUNS_RAFT: Cell<bool> = const { Cell::new(false) };
}

/// Marks a thread of the replica's own runtime.
pub(crate) fn mark_thread() {
    RUNS_RAFT.set(true);
}

/// Runs work that may take long, while Raft goes on.
#[expect(
    clippy::disallowed_methods,
    reason = "only a marked thread calls it, and its runtime is multi-threaded"
)]
pub(crate) fn long_work<R>(work: impl FnOnce() -> R) -> R {
    if RUNS_RAFT.get() {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Takes a lock that may be held for long, while Raft goes on.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> LockResult<MutexGuard<'_, T>> {
    let mut blocked_at = None;
    while RUNS_RAFT.get() {
        match mutex.try_lock() {
            Ok(guard) => return Ok(guard),
            Err(TryLockError::Poisoned(error)) => return Err(error),
            Err(TryLockError::WouldBlock) => std::hint::spin_loop(),
        }
        if blocked_at.get_or_insert_with(Instant::now).elapsed() >= SPIN_TIME_MAX {
            break;
        }
    }
    long_work(|| mutex.lock())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::{Arc, mpsc};

    #[test]
    fn other_tasks_run_while_one_waits_for_a_lock() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(1).on_thread_start(mark_thread);
        let runtime = builder.build().unwrap();
        let (mutex, (sender, events)) = (Arc::new(Mutex::new(())), mpsc::sync_channel(2));
        let (held, shared) = (mutex.lock().unwrap(), Arc::clone(&mutex));
        runtime.spawn(async move {
            let other = sender.clone();
            tokio::spawn(async move { other.send("heartbeat") });
            drop(lock(&shared));
            sender.send("locked")
        });
        let next = || events.recv_timeout(Duration::from_secs(60));
        assert_eq!(next(), Ok("heartbeat"));
        drop(held);
        assert_eq!(next(), Ok("locked"));
    }
}
