//! Wakes long polls when an applied entry affects their job or worker.
//!
//! A notification is only a hint; the waiter reads the state again. Spurious wakeups are therefore
//! harmless, and after missed entries (a slow reader or a snapshot) all waiters are woken.
//! Otherwise only the affected ones wake, so idle polls cost nothing.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fermata_pool::outcome::{Applied, JobStatus};
use fermata_replica::Replica;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::state::applied_entries::{AppliedEntries, Change};
use crate::state::watches::Watches;

/// All waiters on this node.
#[derive(Clone, Default)]
pub(crate) struct Notifications {
    /// Waiting for a job to change state.
    pub(crate) jobs: Waiters,
    /// Waiting for work for a worker.
    pub(crate) workers: Waiters,
    pub(crate) watches: Watches,
}

/// Waiters by id. An id is removed with its last waiter.
#[derive(Clone, Default)]
pub(crate) struct Waiters(Arc<WaiterTable>);

#[derive(Default)]
struct WaiterTable {
    by_name: Mutex<HashMap<Box<str>, Arc<Notify>>>,
    added: Notify,
}

/// A subscription that ends on drop.
pub(crate) struct Listener {
    waiters: Waiters,
    name: Box<str>,
    notify: Arc<Notify>,
}

impl Waiters {
    pub(crate) fn listen(&self, name: &str) -> Listener {
        let notify = Arc::clone(self.lock().entry(name.into()).or_default());
        self.0.added.notify_one();
        Listener {
            waiters: self.clone(),
            name: name.into(),
            notify,
        }
    }

    pub(crate) fn wake(&self, name: &str) {
        if let Some(notify) = self.lock().get(name) {
            notify.notify_waiters();
        }
    }

    fn wake_each<'a>(&self, names: impl Iterator<Item = &'a str>) {
        let waiters = self.lock();
        if waiters.is_empty() {
            return;
        }
        for notify in names.filter_map(|name| waiters.get(name)) {
            notify.notify_waiters();
        }
    }

    fn wake_all(&self) {
        for notify in self.lock().values() {
            notify.notify_waiters();
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Box<str>, Arc<Notify>>> {
        // Each update is one insertion or removal, so a poisoned lock is still consistent.
        self.0
            .by_name
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Listener {
    /// Returns the next notification, which is registered even before it is polled. Call this
    /// first, then read the state, then await it if needed.
    pub(crate) fn next(&self) -> Notified<'_> {
        self.notify.notified()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut waiters = self.waiters.lock();
        // Only the map and this listener remain, and the lock prevents new ones.
        if Arc::strong_count(&self.notify) == 2 {
            waiters.remove(&self.name);
        }
    }
}

impl Notifications {
    /// Sends notifications for applied entries until the replica closes.
    pub(crate) async fn follow(self, replica: Replica) {
        let mut entries = AppliedEntries::subscribe(&replica);
        loop {
            let has_waiters = !self.jobs.lock().is_empty() || !self.workers.lock().is_empty();
            let waiter_added = async {
                tokio::select! {
                    () = self.jobs.0.added.notified() => {}
                    () = self.workers.0.added.notified() => {}
                }
            };
            match entries.next_for_waiters(has_waiters, waiter_added).await {
                Some(Change::Applied(applied)) => self.notify_applied(&applied),
                Some(Change::Missed) => self.wake_all(),
                None => return,
            }
        }
    }

    fn wake_all(&self) {
        self.jobs.wake_all();
        self.workers.wake_all();
        self.watches.wake_all();
    }

    fn notify_applied(&self, applied: &Applied) {
        let moves = &applied.moves;
        self.watches.notify_applied(applied);
        self.jobs.wake_each(moves.iter().map(|moved| &*moved.job));
        // Wake a worker when one of its attempts starts, must stop or is taken away.
        self.workers.wake_each(moves.iter().flat_map(|moved| {
            let holds = match &moved.status {
                JobStatus::Starting { worker, .. } | JobStatus::Active { worker, .. } => {
                    worker.as_deref()
                }
                JobStatus::Delayed
                | JobStatus::Queued
                | JobStatus::Complete { .. }
                | JobStatus::Aborted { .. } => None,
            };
            holds.into_iter().chain(moved.left.as_deref())
        }));
    }
}

#[cfg(test)]
mod tests {
    use fermata_pool::outcome::Move;
    use fermata_pool::time::Instant;

    use super::*;

    fn applied(moves: &[(&str, JobStatus)]) -> Applied {
        Applied {
            index: 1,
            at: Instant::EPOCH,
            outcomes: Ok(Vec::new()),
            checks: Vec::new(),
            traces: Vec::new(),
            evictions: Vec::new(),
            moves: moves
                .iter()
                .map(|(job, status)| Move {
                    job: (*job).into(),
                    status: status.clone(),
                    left: None,
                })
                .collect(),
        }
    }

    fn starting(worker: &str) -> JobStatus {
        JobStatus::Starting {
            attempt: 1,
            worker: Some(worker.into()),
        }
    }

    #[test]
    fn job_change_wakes_only_its_job_and_worker() {
        let notifications = Notifications::default();
        let (job, other) = (
            notifications.jobs.listen("j"),
            notifications.jobs.listen("k"),
        );
        let (worker, idle) = (
            notifications.workers.listen("s"),
            notifications.workers.listen("t"),
        );
        let mut job = std::pin::pin!(job.next());
        let mut other = std::pin::pin!(other.next());
        let mut worker = std::pin::pin!(worker.next());
        let mut idle = std::pin::pin!(idle.next());
        notifications.notify_applied(&applied(&[("j", starting("s"))]));
        assert!(job.as_mut().enable(), "the job changed");
        assert!(worker.as_mut().enable(), "the server has work");
        assert!(!other.as_mut().enable(), "the other job is unchanged");
        assert!(!idle.as_mut().enable(), "the other server has no work");
    }

    #[test]
    fn notification_before_the_wait_is_not_lost() {
        let waiters = Waiters::default();
        let listener = waiters.listen("j");
        let next = listener.next();
        waiters.wake("j");
        let mut next = std::pin::pin!(next);
        assert!(next.as_mut().enable());
    }

    #[test]
    fn entry_is_removed_with_its_last_listener() {
        let waiters = Waiters::default();
        let (one, two) = (waiters.listen("j"), waiters.listen("j"));
        drop(one);
        assert_eq!(waiters.lock().len(), 1);
        drop(two);
        assert!(waiters.lock().is_empty());
    }
}
