//! The leader's watches: lists of jobs for which one long poll waits. They are not replicated.
//!
//! A job's status change only marks its entries as pending. The watch's request then checks those
//! against the state, so a stale or repeated mark is harmless.
//!
//! The table is locked before the replica, so that applying entries never waits for the table.

mod entry;
mod explanations;
mod watch;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_api::watches::{IDLE_MS_MAX, WaitCause, WatchRequest};
use fermata_pool::access::ApiKey;
use fermata_pool::command::Term;
use fermata_pool::outcome::Applied;
use fermata_replica::{Leadership, Replica};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout};

use self::entry::Reader;
pub(crate) use self::watch::Reports;
use self::watch::{Name, Watch, Watchers};
use crate::convert::visibility::Visibility;
use crate::protocol::response::ApiError;
use crate::state::budget::Budget;

/// Maximum jobs in all watches of a node. Each takes about 400 bytes.
const WATCHED_JOBS_MAX: usize = 500_000;
/// A watch itself counts as this many jobs.
const WATCH_WEIGHT: usize = 4;
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(crate) struct Watches {
    table: Arc<Mutex<Table>>,
    budget: Arc<Budget>,
}

#[derive(Default)]
struct Table {
    watches: HashMap<Name, Watch>,
    watchers: Watchers,
    last_turn: u64,
}

/// One request's use of a watch. Unless it is finished, reports may be lost, so dropping it drops
/// the watch.
pub(crate) struct Turn {
    watches: Watches,
    name: Name,
    number: u64,
    notify: Arc<Notify>,
    wants_full_jobs: bool,
    is_finished: bool,
}

/// What a request does after it has collected reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Collect,
    Wait,
    Respond,
}

impl Default for Watches {
    fn default() -> Self {
        Self {
            table: Arc::default(),
            budget: Budget::new(WATCHED_JOBS_MAX),
        }
    }
}

impl Watches {
    /// Changes a watch and ends its previous request. Returns `None` if the watch has expired.
    pub(crate) fn begin(
        &self,
        key: Option<&ApiKey>,
        id: Box<str>,
        term: Term,
        request: WatchRequest,
    ) -> Result<Option<Turn>, ApiError> {
        let reserve = |weight| {
            let share = self.budget.take(key.map(|it| &it.owner), weight);
            share.ok_or_else(|| ApiError::overloaded("too many watched jobs on this node"))
        };
        let name = Name::new((key.map(|it| it.hash), id));
        let table = &mut *self.lock();
        if table.watches.get(&name).is_some_and(|it| it.term != term) {
            table.remove(&name);
        }
        let watch = match table.watches.entry(Arc::clone(&name)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(_) if !request.new => return Ok(None),
            Entry::Vacant(free) => {
                free.insert(Watch::new(Arc::clone(&name), term, reserve(WATCH_WEIGHT)?))
            }
        };
        table.last_turn += 1;
        (watch.turn, watch.used_at) = (table.last_turn, Instant::now());
        let notify = Arc::clone(&watch.notify);
        notify.notify_waiters();
        let wants_full_jobs = request.full;
        if let Err(error) = watch.change(request, &mut table.watchers, reserve) {
            table.remove(&name);
            return Err(error);
        }
        Ok(Some(Turn {
            watches: self.clone(),
            name,
            number: table.last_turn,
            notify,
            wants_full_jobs,
            is_finished: false,
        }))
    }

    pub(super) fn notify_applied(&self, applied: &Applied) {
        let table = &mut *self.lock();
        if table.watchers.is_empty() {
            return;
        }
        for moved in &applied.moves {
            for (name, id) in table.watchers.get(&moved.job).into_iter().flatten() {
                if let Some(watch) = table.watches.get_mut(name) {
                    watch.observe(id, moved, applied);
                }
            }
        }
    }

    /// Marks every job as pending, because status changes were missed.
    pub(super) fn wake_all(&self) {
        self.lock().watches.values_mut().for_each(Watch::recheck);
    }

    /// Drops idle watches, and all at the end of leadership, until the replica closes.
    pub(crate) async fn expire(self, replica: Replica) {
        let mut leadership = replica.leadership();
        while let Ok(Ok(())) | Err(_) = timeout(SWEEP_INTERVAL, leadership.changed()).await {
            let leadership = leadership.borrow_and_update().clone();
            self.sweep(&leadership, Instant::now());
        }
    }

    fn sweep(&self, leadership: &Leadership, now: Instant) {
        let is_over = |watch: &&Watch| {
            *leadership != Leadership::Leader { term: watch.term }
                || now >= watch.used_at + Duration::from_millis(IDLE_MS_MAX)
        };
        let mut table = self.lock();
        let over = table.watches.values().filter(is_over);
        for name in Vec::from_iter(over.map(|watch| Arc::clone(&watch.name))) {
            table.remove(&name);
        }
        if table.watches.is_empty() {
            (table.watches, table.watchers) = Default::default();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        // A half-updated watch is dropped with its request.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn remove(&mut self, name: &Name) {
        if let Some(watch) = self.watches.remove(name) {
            watch.close(&mut self.watchers);
        }
    }
}

impl Turn {
    /// Returns the next notification. Call this before [`Self::collect`].
    pub(crate) fn notified(&self) -> Notified<'_> {
        self.notify.notified()
    }

    /// Checks some pending jobs, and moves those that have reached their state to `reports`.
    pub(crate) fn collect(
        &self,
        replica: &Replica,
        visibility: &Visibility,
        reports: &mut Reports,
    ) -> Next {
        let table = &mut *self.watches.lock();
        let watch = table.watches.get_mut(&self.name);
        let Some(watch) = watch.filter(|it| it.turn == self.number) else {
            return Next::Respond;
        };
        watch.used_at = Instant::now();
        if watch.has_pending() {
            let applied = replica.applied();
            replica.read(|state| {
                let reader = Reader {
                    state,
                    visibility,
                    index: *applied.borrow(),
                    wants_full_jobs: self.wants_full_jobs,
                };
                watch.check(&reader, &mut table.watchers, reports);
            });
        }
        match watch.has_pending() {
            true if !reports.is_full() => Next::Collect,
            false if reports.is_empty() => Next::Wait,
            _ => Next::Respond,
        }
    }

    /// The job whose wait to check next, and when.
    pub(crate) fn next_explanation(&self) -> Option<(Instant, Arc<str>)> {
        let table = self.watches.lock();
        let watch = table.watches.get(&self.name)?;
        watch
            .explanations
            .next()
            .filter(|_| watch.turn == self.number)
    }

    /// Adds the result of that check to `reports`, if its message has changed.
    pub(crate) fn record_explanation(
        &self,
        id: &str,
        cause: Option<WaitCause>,
        reports: &mut Reports,
    ) {
        if let Some(watch) = self.watches.lock().watches.get_mut(&self.name) {
            let changed = watch.explanations.record(id, cause, Instant::now());
            reports.body.waits.extend(changed);
        }
    }

    /// The waiting takes whose leases are due for renewal, or `None` if the watch has no such takes.
    pub(crate) fn takes_to_renew(&self) -> Option<Vec<Arc<str>>> {
        let mut table = self.watches.lock();
        table.watches.get_mut(&self.name)?.takes_to_renew()
    }

    /// Keeps the watch for the next request.
    pub(crate) fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if !self.is_finished {
            self.watches.lock().remove(&self.name);
        }
    }
}

#[cfg(test)]
mod tests;
