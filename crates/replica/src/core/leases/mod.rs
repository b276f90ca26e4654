//! The leader's in-memory lease table (S41, S42, S46).
//!
//! Renewals are too frequent for the log. It records only what must survive a failover: a holder's
//! first renewal in a term, new incarnations and expiries. [`Leases`] tracks the rest in
//! monotonic time, with one row per worker and per unfinished caller job.
//!
//! The table does no IO. Its owner proposes what [`Leases::due`] returns and reports the result.
//! Recording a renewal only postpones expiry; the holder gets its response once a quorum has
//! confirmed the leader after the renewal arrived.
//!
//! Invariant: an acknowledged renewal never expires early. [`Leases::due`] clears `seen`, so the
//! next renewal is committed after the expiry.
//!
//! A worker's jobs are kept for the longest lease that it may rely on: shorter settings apply once
//! it acknowledges them ([`Leases::shorten_worker_lease`]). Going offline revokes nothing, so it
//! follows new settings at once.
//!
//! A new leader loads the table from the state. The takeover grants a full lease to holders seen
//! since the previous takeover; the others keep their deadlines.

use crate::platform::time::to_us;
use fermata_pool::ClusterState;
use fermata_pool::command::Holder;
use fermata_pool::query::LeaseView;
use fermata_pool::time::Instant;
use fermata_pool::worker::Worker;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum expiries per batch.
pub(crate) const DUE_MAX: usize = 1_000;

/// Worker lease timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// Time without a renewal until the worker is offline.
    pub worker_us: i64,
    /// Additional time until its active jobs are lost.
    pub job_us: i64,
}

/// Whether a renewal needs a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// Recording it in the table is enough.
    InMemory,
    /// It must be committed first.
    Commit,
}

/// An expired lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The worker goes offline.
    Offline(Holder),
    /// The worker's jobs are lost.
    Lost(Holder),
    /// A caller's lease on this job expired.
    Expired(Box<str>),
}

/// The result of proposing an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiryResult {
    Committed,
    /// The state had nothing to expire.
    Refused,
    /// Not proposed, or the outcome is unknown. The lease falls due again.
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Online,
    Offline,
    /// An expiry is in flight.
    Ending,
}

#[derive(Debug)]
struct WorkerRow {
    incarnation: Box<str>,
    heard_us: i64,
    /// False if `heard_us` comes from a takeover instead of a renewal.
    is_heard: bool,
    offline_us: i64,
    lost_us: i64,
    /// Whether a renewal was committed in this term, with no expiry proposed since.
    seen: bool,
    phase: Phase,
}

impl WorkerRow {
    fn new(incarnation: Box<str>, phase: Phase) -> Self {
        Self {
            incarnation,
            heard_us: 0,
            is_heard: false,
            offline_us: 0,
            lost_us: 0,
            seen: false,
            phase,
        }
    }

    /// Restarts the timeouts from `heard_us`.
    fn renew(&mut self, heard_us: i64, timeouts: Timeouts) {
        self.heard_us = heard_us;
        self.offline_us = heard_us.saturating_add(timeouts.worker_us);
        let lost_us = self.offline_us.saturating_add(timeouts.job_us);
        self.lost_us = self.lost_us.max(lost_us);
    }
}

#[derive(Debug)]
struct CallerRow {
    deadline_us: i64,
    lease_us: i64,
    seen: bool,
    ending: bool,
}

/// The leases of one term.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// The timeouts for new renewals.
    timeouts: Timeouts,
    workers: BTreeMap<Box<str>, WorkerRow>,
    /// Ordered by `offline_us`.
    online: BTreeSet<(i64, Box<str>)>,
    /// Ordered by `lost_us`.
    offline: BTreeSet<(i64, Box<str>)>,
    callers: BTreeMap<Box<str>, CallerRow>,
    /// Ordered by `deadline_us`.
    expiring: BTreeSet<(i64, Box<str>)>,
}

impl Leases {
    /// Applies to future renewals only.
    pub(crate) fn set_timeouts(&mut self, timeouts: Timeouts) {
        self.timeouts = timeouts;
    }

    /// Loads a worker after the takeover at `at`, which is `now_us` in monotonic time.
    pub(crate) fn load_worker(&mut self, worker: &Worker, at: Instant, now_us: i64) {
        let Some(incarnation) = worker.incarnation.clone() else {
            return;
        };
        let phase = match (worker.online, worker.jobs) {
            (true, _) => Phase::Online,
            (false, 0) => return,
            (false, _) => Phase::Offline,
        };
        let mut row = WorkerRow::new(incarnation, phase);
        row.lost_us = now_us.saturating_add(worker.told_until.since_us(at));
        let heard_us = now_us.saturating_sub(at.since_us(worker.heard_at));
        row.renew(heard_us, self.timeouts);
        self.put_worker(Box::from(&*worker.definition.id), row);
    }

    /// Like [`Leases::load_worker`], for a caller's lease.
    pub(crate) fn load_caller(&mut self, lease: &LeaseView<'_>, at: Instant, now_us: i64) {
        let heard_us = now_us.saturating_sub(at.since_us(lease.heard_at));
        self.put_caller(lease.job, lease.lease_s, heard_us, lease.seen);
    }

    /// The worker must not have a row yet.
    fn put_worker(&mut self, id: Box<str>, row: WorkerRow) {
        match row.phase {
            Phase::Online => self.online.insert((row.offline_us, id.clone())),
            Phase::Offline => self.offline.insert((row.lost_us, id.clone())),
            Phase::Ending => false,
        };
        self.workers.insert(id, row);
    }

    fn remove_worker(&mut self, id: &str) -> Option<WorkerRow> {
        let row = self.workers.remove(id)?;
        self.online.remove(&(row.offline_us, Box::from(id)));
        self.offline.remove(&(row.lost_us, Box::from(id)));
        Some(row)
    }

    /// Records a worker's renewal. `is_online`: the state has this incarnation online.
    pub(crate) fn renew_worker(
        &mut self,
        holder: &Holder,
        arrived_us: i64,
        is_online: bool,
    ) -> Renewal {
        let Some(row) = self.workers.get_mut(&holder.worker) else {
            return Renewal::Commit;
        };
        if row.incarnation != holder.incarnation {
            return Renewal::Commit;
        }
        if row.heard_us < arrived_us {
            // Renew in every phase, so that no stale expiry follows the next commit.
            let (offline_us, lost_us) = (row.offline_us, row.lost_us);
            row.renew(arrived_us, self.timeouts);
            row.is_heard = true;
            let moves = [
                (&mut self.online, offline_us, row.offline_us),
                (&mut self.offline, lost_us, row.lost_us),
            ];
            for (set, before_us, now_us) in moves {
                if set.remove(&(before_us, holder.worker.clone())) {
                    set.insert((now_us, holder.worker.clone()));
                }
            }
        }
        if row.seen && row.phase == Phase::Online && is_online {
            Renewal::InMemory
        } else {
            Renewal::Commit
        }
    }

    /// How long a worker's jobs are kept after its last renewal.
    pub(crate) fn worker_kept_us(&self, worker: &str) -> Option<i64> {
        let row = self.workers.get(worker)?;
        Some(row.lost_us.saturating_sub(row.heard_us))
    }

    /// Applies timeouts that the worker has acknowledged.
    pub(crate) fn shorten_worker_lease(&mut self, holder: &Holder, timeouts: Timeouts) {
        let Some(mut row) = self.remove_worker(&holder.worker) else {
            return;
        };
        if row.incarnation == holder.incarnation {
            let lease_us = timeouts.worker_us.saturating_add(timeouts.job_us);
            row.lost_us = row.lost_us.min(row.heard_us.saturating_add(lease_us));
        }
        self.put_worker(holder.worker.clone(), row);
    }

    /// Monotonic time of a worker's last renewal in this term. Kept until its jobs are lost.
    pub(crate) fn worker_heard_us(&self, worker: &str) -> Option<i64> {
        let row = self.workers.get(worker).filter(|row| row.is_heard)?;
        Some(row.heard_us)
    }

    /// Marks the worker as online and seen.
    pub(crate) fn worker_renewal_committed(&mut self, holder: &Holder, arrived_us: i64) {
        let before = self
            .remove_worker(&holder.worker)
            .filter(|row| row.incarnation == holder.incarnation);
        let new = || WorkerRow::new(holder.incarnation.clone(), Phase::Online);
        let mut row = before.unwrap_or_else(new);
        row.renew(row.heard_us.max(arrived_us), self.timeouts);
        (row.is_heard, row.seen, row.phase) = (true, true, Phase::Online);
        self.put_worker(holder.worker.clone(), row);
    }

    /// Records the result of an expiry from [`Leases::due`].
    pub(crate) fn ended(&mut self, due: &Due, end: ExpiryResult) {
        let (holder, phase) = match (due, end) {
            (Due::Offline(holder), ExpiryResult::Committed) => (holder, Some(Phase::Offline)),
            (Due::Offline(holder), ExpiryResult::Failed) => (holder, Some(Phase::Online)),
            (Due::Lost(holder), ExpiryResult::Failed) => (holder, Some(Phase::Offline)),
            (Due::Lost(holder), ExpiryResult::Committed)
            | (Due::Offline(holder) | Due::Lost(holder), ExpiryResult::Refused) => (holder, None),
            (Due::Expired(job), end) => return self.caller_ended(job, end),
        };
        let is_ending =
            |row: &WorkerRow| row.incarnation == holder.incarnation && row.phase == Phase::Ending;
        if !self.workers.get(&holder.worker).is_some_and(is_ending) {
            return;
        }
        if let Some(row) = self.remove_worker(&holder.worker)
            && let Some(phase) = phase
        {
            self.put_worker(holder.worker.clone(), WorkerRow { phase, ..row });
        }
    }

    /// Adds a job's lease if it has none. An existing lease is not extended, because other changes
    /// to a job, such as an operator's, are not renewals.
    pub(crate) fn ensure_caller(&mut self, job: &str, lease_s: u32, now_us: i64, seen: bool) {
        match self.callers.get(job).map(|row| row.ending) {
            None => self.put_caller(job, lease_s, now_us, seen),
            // The next renewal must commit after the in-flight expiry.
            Some(true) => self.put_caller(job, lease_s, now_us, false),
            Some(false) => {}
        }
    }

    /// Starts a caller's lease at `heard_us`. `seen`: the state has a renewal in this term.
    pub(crate) fn put_caller(&mut self, job: &str, lease_s: u32, heard_us: i64, seen: bool) {
        let lease_us = i64::from(lease_s) * 1_000_000;
        let mut deadline_us = heard_us.saturating_add(lease_us);
        if let Some(before) = self.callers.remove(job) {
            self.expiring.remove(&(before.deadline_us, Box::from(job)));
            deadline_us = deadline_us.max(before.deadline_us);
        }
        self.expiring.insert((deadline_us, Box::from(job)));
        let row = CallerRow {
            deadline_us,
            lease_us,
            seen,
            ending: false,
        };
        self.callers.insert(Box::from(job), row);
    }

    /// Records a caller's renewal.
    pub(crate) fn renew_caller(&mut self, job: &str, arrived_us: i64) -> Renewal {
        let Some(row) = self.callers.get_mut(job).filter(|row| !row.ending) else {
            return Renewal::Commit;
        };
        let deadline_us = arrived_us.saturating_add(row.lease_us);
        if deadline_us > row.deadline_us {
            self.expiring.remove(&(row.deadline_us, Box::from(job)));
            row.deadline_us = deadline_us;
            self.expiring.insert((deadline_us, Box::from(job)));
        }
        if row.seen {
            Renewal::InMemory
        } else {
            Renewal::Commit
        }
    }

    /// Drops the lease of a finished job, if any.
    pub(crate) fn remove_caller(&mut self, job: &str) {
        if let Some(row) = self.callers.remove(job) {
            self.expiring.remove(&(row.deadline_us, Box::from(job)));
        }
    }

    fn caller_ended(&mut self, job: &str, end: ExpiryResult) {
        let Some(row) = self.callers.get_mut(job).filter(|row| row.ending) else {
            return;
        };
        if end == ExpiryResult::Failed {
            row.ending = false;
            self.expiring.insert((row.deadline_us, Box::from(job)));
        } else {
            self.callers.remove(job);
        }
    }

    /// Returns up to [`DUE_MAX`] expired leases, oldest first within each kind. A lease is not
    /// returned again before [`Leases::ended`] is called for it.
    pub(crate) fn due(&mut self, now_us: i64) -> Vec<Due> {
        let mut due = Vec::new();
        while due.len() < DUE_MAX
            && let Some(holder) = end_first(&mut self.offline, &mut self.workers, now_us)
        {
            due.push(Due::Lost(holder));
        }
        while due.len() < DUE_MAX
            && let Some(holder) = end_first(&mut self.online, &mut self.workers, now_us)
        {
            due.push(Due::Offline(holder));
        }
        while due.len() < DUE_MAX
            && let Some((_, job)) = take_first(&mut self.expiring, now_us)
        {
            if let Some(row) = self.callers.get_mut(&job) {
                row.ending = true;
                row.seen = false;
                due.push(Due::Expired(job));
            }
        }
        due
    }

    /// The next deadline, in monotonic time.
    pub(crate) fn next_due_us(&self) -> Option<i64> {
        let firsts = [&self.online, &self.offline, &self.expiring].map(BTreeSet::first);
        firsts.into_iter().flatten().map(|(us, _)| *us).min()
    }
}

fn take_first(set: &mut BTreeSet<(i64, Box<str>)>, until_us: i64) -> Option<(i64, Box<str>)> {
    if set.first()?.0 > until_us {
        return None;
    }
    set.pop_first()
}

fn end_first(
    set: &mut BTreeSet<(i64, Box<str>)>,
    workers: &mut BTreeMap<Box<str>, WorkerRow>,
    until_us: i64,
) -> Option<Holder> {
    let (_, worker) = take_first(set, until_us)?;
    let row = workers.get_mut(&worker)?;
    row.phase = Phase::Ending;
    row.seen = false;
    Some(Holder {
        incarnation: row.incarnation.clone(),
        worker,
    })
}

/// A worker's lease, measured from when it *sent* its renewal (S42).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerLease {
    /// Time without a renewal until the worker is offline.
    pub worker_timeout: Duration,
    /// Additional time until its active jobs are lost.
    pub job_timeout: Duration,
}

impl WorkerLease {
    /// The timeouts of the cluster's settings.
    #[must_use]
    pub fn of(state: &ClusterState) -> WorkerLease {
        let settings = state.settings();
        WorkerLease {
            worker_timeout: Duration::from_secs(u64::from(settings.server_timeout_s)),
            job_timeout: Duration::from_secs(u64::from(settings.job_timeout_s)),
        }
    }

    pub(crate) fn timeouts(self) -> Timeouts {
        Timeouts {
            worker_us: to_us(self.worker_timeout),
            job_us: to_us(self.job_timeout),
        }
    }

    /// The lease that a worker may rely on if the settings change between request and response.
    pub(crate) fn or_shorter(self, other: WorkerLease) -> WorkerLease {
        WorkerLease {
            worker_timeout: self.worker_timeout.min(other.worker_timeout),
            job_timeout: self.job_timeout.min(other.job_timeout),
        }
    }

    /// The total duration. The worker must have stopped its jobs by its end.
    #[must_use]
    pub fn whole(&self) -> Duration {
        self.worker_timeout + self.job_timeout
    }
}

#[cfg(test)]
mod tests;
