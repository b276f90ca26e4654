//! Keeps a slow disk from blocking the Raft task.
//!
//! A write to the log normally only fills a buffer. The write that begins a new file, however, syncs
//! the directory before it returns, and no heartbeat would be sent or answered meanwhile. That write,
//! and all writes while the disk is slow, are therefore queued for another thread. Reads wait for the queue.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::{fmt, io};
use tokio::sync::Notify;

type Write<T> = Box<dyn FnOnce(&mut T) -> io::Result<()> + Send>;

/// A value whose writes take effect in order, and before any later [`WriteBehind::read`].
pub(super) struct WriteBehind<T> {
    value: RwLock<T>,
    queue: Mutex<Queue<T>>,
    drained: Notify,
}

/// Bounded in time: a node whose disk stays stalled accepts no further entries.
struct Queue<T> {
    writes: VecDeque<Write<T>>,
    is_draining: bool,
    /// Set once a queued write has failed. No later one may take effect.
    failure: Option<String>,
}

#[expect(
    clippy::expect_used,
    reason = "a panic leaves the log inconsistent, so it must not be used"
)]
impl<T: Send + Sync + 'static> WriteBehind<T> {
    pub(super) fn new(value: T) -> Arc<Self> {
        Arc::new(Self {
            value: RwLock::new(value),
            queue: Mutex::new(Queue {
                writes: VecDeque::new(),
                is_draining: false,
                failure: None,
            }),
            drained: Notify::new(),
        })
    }

    /// Writes at once, unless the write `may_block` or earlier writes are still queued.
    pub(super) fn write(
        self: &Arc<Self>,
        may_block: bool,
        write: impl FnOnce(&mut T) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let mut queue = self.queue();
        if let Some(failure) = &queue.failure {
            return Err(io::Error::other(failure.clone()));
        }
        if !may_block && !queue.is_draining {
            drop(queue);
            return write(&mut self.value.write().expect("log lock poisoned"));
        }
        queue.writes.push_back(Box::new(write));
        if !std::mem::replace(&mut queue.is_draining, true) {
            let this = Arc::clone(self);
            tokio::task::spawn_blocking(move || this.drain());
        }
        Ok(())
    }

    fn drain(&self) {
        let next = || {
            let mut queue = self.queue();
            queue.is_draining = !queue.writes.is_empty();
            queue.writes.pop_front()
        };
        while let Some(write) = next() {
            let written = write(&mut self.value.write().expect("log lock poisoned"));
            if let Err(error) = written {
                tracing::error!(%error, "cannot write to the log");
                let mut queue = self.queue();
                queue.failure = Some(error.to_string());
                queue.writes.clear();
            }
        }
        self.drained.notify_waiters();
    }

    pub(super) async fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        loop {
            let drained = self.drained.notified();
            if let Some(value) = self.try_read() {
                return read(&value);
            }
            drained.await;
        }
    }

    /// `None` while writes are queued.
    pub(super) fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        let queue = self.queue();
        (!queue.is_draining).then(|| self.read_blocking())
    }

    /// May miss queued writes.
    pub(super) fn read_blocking(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().expect("log lock poisoned")
    }

    fn queue(&self) -> MutexGuard<'_, Queue<T>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> fmt::Debug for WriteBehind<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteBehind").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn writes_wait_behind_a_blocked_one_and_stop_if_it_fails() {
        for (result, expected) in [
            (Ok(()), vec![1, 2]),
            (Err(io::Error::other("full")), vec![1]),
        ] {
            let (log, fails) = (WriteBehind::new(Vec::new()), result.is_err());
            let (finish, finished) = oneshot::channel();
            let blocked = |log: &mut Vec<u8>| {
                log.push(1);
                finished.blocking_recv().unwrap()
            };
            log.write(true, blocked).unwrap();
            log.write(false, |log| io::Write::write_all(log, &[2]))
                .unwrap();
            assert!(log.try_read().is_none());
            finish.send(result).unwrap();
            assert_eq!(log.read(Vec::clone).await, expected);
            assert_eq!(log.write(false, |_| Ok(())).is_err(), fails);
        }
    }
}
