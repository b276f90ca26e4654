//! The leader's in-memory lease table (S41, S42, S46).
//!
//! Renewals are too frequent for the log. It records only what must survive a failover: a holder's
//! first renewal in a term, new incarnations and expiries. [`Leases`] tracks the rest in
//! monotonic time, with one row per server and per unfinished caller job.
//!
//! The table does no IO. Its owner proposes what [`Leases::due`] returns and reports the result.
//! Recording a renewal only postpones expiry; the holder gets its response once a quorum has
//! confirmed the leader after the renewal arrived.
//!
//! Invariant: an acknowledged renewal never expires early. [`Leases::due`] clears `seen`, so the
//! next renewal is committed after the expiry.
//!
//! A worker's jobs are kept for the longest lease that it may rely on: shorter settings apply once
//! it acknowledges them ([`Leases::shorten_server_lease`]). Going offline revokes nothing, so it
//! follows new settings at once.
//!
//! A new leader loads the table from the pool. The takeover grants a full lease to holders seen
//! since the previous takeover; the others keep their deadlines.

use crate::platform::time::to_us;
use fermata_pool::Pool;
use fermata_pool::command::Holder;
use fermata_pool::query::LeaseView;
use fermata_pool::server::Server;
use fermata_pool::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum expiries per batch.
pub(crate) const DUE_MAX: usize = 1_000;

/// Server lease timeouts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeouts {
    /// Time without a renewal until the server is offline.
    pub server_us: i64,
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
    /// The server goes offline.
    Offline(Holder),
    /// The server's jobs are lost.
    Lost(Holder),
    /// A caller's lease on this job expired.
    Expired(Box<str>),
}

/// The result of proposing an expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiryResult {
    Committed,
    /// The pool had nothing to expire.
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
struct ServerRow {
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

impl ServerRow {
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
        self.offline_us = heard_us.saturating_add(timeouts.server_us);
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
    servers: BTreeMap<Box<str>, ServerRow>,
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

    /// Loads a server after the takeover at `at`, which is `now_us` in monotonic time.
    pub(crate) fn load_server(&mut self, server: &Server, at: Instant, now_us: i64) {
        let Some(incarnation) = server.incarnation.clone() else {
            return;
        };
        let phase = match (server.online, server.jobs) {
            (true, _) => Phase::Online,
            (false, 0) => return,
            (false, _) => Phase::Offline,
        };
        let mut row = ServerRow::new(incarnation, phase);
        row.lost_us = now_us.saturating_add(server.told_until.since_us(at));
        let heard_us = now_us.saturating_sub(at.since_us(server.heard_at));
        row.renew(heard_us, self.timeouts);
        self.put_server(Box::from(&*server.definition.id), row);
    }

    /// Like [`Leases::load_server`], for a caller's lease.
    pub(crate) fn load_caller(&mut self, lease: &LeaseView<'_>, at: Instant, now_us: i64) {
        let heard_us = now_us.saturating_sub(at.since_us(lease.heard_at));
        self.put_caller(lease.job, lease.lease_s, heard_us, lease.seen);
    }

    /// The server must not have a row yet.
    fn put_server(&mut self, id: Box<str>, row: ServerRow) {
        match row.phase {
            Phase::Online => self.online.insert((row.offline_us, id.clone())),
            Phase::Offline => self.offline.insert((row.lost_us, id.clone())),
            Phase::Ending => false,
        };
        self.servers.insert(id, row);
    }

    fn remove_server(&mut self, id: &str) -> Option<ServerRow> {
        let row = self.servers.remove(id)?;
        self.online.remove(&(row.offline_us, Box::from(id)));
        self.offline.remove(&(row.lost_us, Box::from(id)));
        Some(row)
    }

    /// Records a worker's renewal. `is_online`: the pool has this incarnation online.
    pub(crate) fn renew_server(
        &mut self,
        holder: &Holder,
        arrived_us: i64,
        is_online: bool,
    ) -> Renewal {
        let Some(row) = self.servers.get_mut(&holder.server) else {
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
                if set.remove(&(before_us, holder.server.clone())) {
                    set.insert((now_us, holder.server.clone()));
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
    pub(crate) fn server_kept_us(&self, server: &str) -> Option<i64> {
        let row = self.servers.get(server)?;
        Some(row.lost_us.saturating_sub(row.heard_us))
    }

    /// Applies timeouts that the worker has acknowledged.
    pub(crate) fn shorten_server_lease(&mut self, worker: &Holder, timeouts: Timeouts) {
        let Some(mut row) = self.remove_server(&worker.server) else {
            return;
        };
        if row.incarnation == worker.incarnation {
            let lease_us = timeouts.server_us.saturating_add(timeouts.job_us);
            row.lost_us = row.lost_us.min(row.heard_us.saturating_add(lease_us));
        }
        self.put_server(worker.server.clone(), row);
    }

    /// Monotonic time of a server's last renewal in this term. Kept until its jobs are lost.
    pub(crate) fn server_heard_us(&self, server: &str) -> Option<i64> {
        let row = self.servers.get(server).filter(|row| row.is_heard)?;
        Some(row.heard_us)
    }

    /// Marks the server as online and seen.
    pub(crate) fn server_renewal_committed(&mut self, holder: &Holder, arrived_us: i64) {
        let before = self
            .remove_server(&holder.server)
            .filter(|row| row.incarnation == holder.incarnation);
        let new = || ServerRow::new(holder.incarnation.clone(), Phase::Online);
        let mut row = before.unwrap_or_else(new);
        row.renew(row.heard_us.max(arrived_us), self.timeouts);
        (row.is_heard, row.seen, row.phase) = (true, true, Phase::Online);
        self.put_server(holder.server.clone(), row);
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
            |row: &ServerRow| row.incarnation == holder.incarnation && row.phase == Phase::Ending;
        if !self.servers.get(&holder.server).is_some_and(is_ending) {
            return;
        }
        if let Some(row) = self.remove_server(&holder.server)
            && let Some(phase) = phase
        {
            self.put_server(holder.server.clone(), ServerRow { phase, ..row });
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

    /// Starts a caller's lease at `heard_us`. `seen`: the pool has a renewal in this term.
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
            && let Some(holder) = end_first(&mut self.offline, &mut self.servers, now_us)
        {
            due.push(Due::Lost(holder));
        }
        while due.len() < DUE_MAX
            && let Some(holder) = end_first(&mut self.online, &mut self.servers, now_us)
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
    servers: &mut BTreeMap<Box<str>, ServerRow>,
    until_us: i64,
) -> Option<Holder> {
    let (_, server) = take_first(set, until_us)?;
    let row = servers.get_mut(&server)?;
    row.phase = Phase::Ending;
    row.seen = false;
    Some(Holder {
        incarnation: row.incarnation.clone(),
        server,
    })
}

/// A server's lease, measured from when the worker *sent* its renewal (S42).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerLease {
    /// Time without a renewal until the server is offline.
    pub server_timeout: Duration,
    /// Additional time until its active jobs are lost.
    pub job_timeout: Duration,
}

impl ServerLease {
    /// The timeouts of the cluster's settings.
    #[must_use]
    pub fn of(pool: &Pool) -> ServerLease {
        let settings = pool.settings();
        ServerLease {
            server_timeout: Duration::from_secs(u64::from(settings.server_timeout_s)),
            job_timeout: Duration::from_secs(u64::from(settings.job_timeout_s)),
        }
    }

    pub(crate) fn timeouts(self) -> Timeouts {
        Timeouts {
            server_us: to_us(self.server_timeout),
            job_us: to_us(self.job_timeout),
        }
    }

    /// The lease that a worker may rely on if the settings change between request and response.
    pub(crate) fn or_shorter(self, other: ServerLease) -> ServerLease {
        ServerLease {
            server_timeout: self.server_timeout.min(other.server_timeout),
            job_timeout: self.job_timeout.min(other.job_timeout),
        }
    }

    /// The total duration. The worker must have stopped its jobs by its end.
    #[must_use]
    pub fn whole(&self) -> Duration {
        self.server_timeout + self.job_timeout
    }
}

#[cfg(test)]
mod tests;
