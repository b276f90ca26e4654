//! Rebuilds a [`Pool`] and its indexes from snapshot rows, and verifies the digest.
//!
//! Snapshots omit the scheduling work left over when an entry exhausts its budget. The scheduler
//! recovers it from the rows: due heads are marked, and only such leftover work waits at an open
//! gate.

use crate::collections::digest::hash_of;
use crate::collections::sorted::SortedSet;
use crate::model::format::FORMAT_FIRST;
use crate::model::job::{Job, JobNumber, ScopeNumber, ServerNumber, State};
use crate::model::queue::ManagedQueue;
use crate::model::queue_order::order_of;
use crate::model::retention::Tier;
use crate::model::scope::{Head, Scope, Waits};
use crate::state::Pool;
use crate::state::tables::Row;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

/// Why a snapshot cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreError {
    /// A row is out of order or refers to a missing row.
    Inconsistent(&'static str),
    /// The rows do not match the snapshot's digest.
    Digest,
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreError::Inconsistent(what) => write!(f, "inconsistent snapshot: {what}"),
            RestoreError::Digest => f.write_str("snapshot digest mismatch"),
        }
    }
}

impl core::error::Error for RestoreError {}

/// Builds a [`Pool`] from snapshot rows in their original order.
#[derive(Debug, Default)]
pub struct Restore {
    pool: Pool,
    digest: Option<u64>,
}

impl Restore {
    /// Adds the next row.
    ///
    /// # Errors
    /// The row is inconsistent with earlier rows.
    pub fn push(&mut self, row: Row<'_>) -> Result<(), RestoreError> {
        let pool = &mut self.pool;
        if self.digest.is_none() != matches!(row, Row::Header(..)) {
            return Err(RestoreError::Inconsistent(
                "the header is not the first row",
            ));
        }
        if row.format() > pool.header.format.max(FORMAT_FIRST) {
            return Err(RestoreError::Inconsistent(
                "a row is newer than the snapshot's format",
            ));
        }
        if let Row::Header(_, digest) = row {
            self.digest = Some(digest);
        }
        match row {
            // These indexes read the row from its table.
            Row::Terms(number, _) => {
                pool.insert_row(row);
                if let Some(terms) = pool.terms.get(&number) {
                    pool.index.interner.insert(number, Arc::clone(terms));
                }
            }
            Row::JobAttributes(number, _) => {
                pool.insert_row(row);
                let is_queued = pool
                    .jobs
                    .get(&number)
                    .is_some_and(|it| it.state == State::Queued);
                pool.track_queue_deadline(number, is_queued);
            }
            _ => {
                pool.index_row(&row)?;
                pool.insert_row(row);
            }
        }
        Ok(())
    }

    /// Verifies the digest and finishes the indexes.
    ///
    /// # Errors
    /// The rows are inconsistent or do not match the digest.
    pub fn finish(mut self) -> Result<Pool, RestoreError> {
        if self.digest != Some(self.pool.digest()) {
            return Err(RestoreError::Digest);
        }
        if self.pool.index.interner.has_unused() {
            return Err(RestoreError::Inconsistent("a job spec is unused"));
        }
        self.pool.index.usage = self.pool.recount_usage();
        self.pool.restore_listing();
        self.pool.restore_waiting();
        Ok(self.pool)
    }

    /// Finishes a partial copy for a dry run, without verification.
    pub(crate) fn finish_partial(mut self) -> Pool {
        self.pool.restore_listing();
        self.pool.restore_waiting();
        self.pool.is_partial = true;
        self.pool
    }
}

impl Pool {
    /// Adds a row to the indexes, if it has any.
    fn index_row(&mut self, row: &Row<'_>) -> Result<(), RestoreError> {
        match row {
            Row::Server(number, server) => {
                let fleet = &mut self.index.fleet;
                fleet.place(&server.definition.id, *number, Some(server));
                fleet.define(*number, &[], &server.definition.groups);
            }
            Row::Scope(number, scope) => self.index_scope(*number, scope),
            Row::Job(number, job) => self.index_job(*number, job)?,
            Row::ParamsKey(_, key) if self.shared_params.get(key).is_none() => {
                return Err(RestoreError::Inconsistent("a job's parameters are missing"));
            }
            Row::ServerExpiry(server, at) => {
                self.index
                    .server_expiries
                    .extend(at.map(|at| (at, *server)));
            }
            Row::Series(number, series) => self.index.series.add(*number, series),
            Row::SeriesPoint(key, point) => self.index.series.add_point(key, point),
            Row::Quota(pool, stored) => self.index_quota(*pool, stored),
            Row::Key(stored) => self.index_key(&stored.key),
            Row::KeyRestrictions(key, restrictions) => self.index_targets(key, restrictions),
            Row::Backoff(scope, until) => self.index_backoff(*scope, *until),
            _ => {}
        }
        Ok(())
    }

    fn index_scope(&mut self, number: ScopeNumber, scope: &Scope) {
        self.index
            .scope_names
            .insert(Arc::from(&*scope.name), number);
        self.index.scopes.insert(number, Box::default());
        if let Some(sizes) = &scope.sizes {
            self.index.overrides.insert(number);
            self.index
                .override_ends
                .extend(sizes.expires_at.map(|at| (at, number)));
        }
    }

    fn index_job(&mut self, number: JobNumber, job: &Job) -> Result<(), RestoreError> {
        let interned = self.index.interner.acquire_spec(job.terms);
        let interned = interned.ok_or(RestoreError::Inconsistent("a job's spec is missing"))?;
        let hash = hash_of(&*job.id);
        self.index.job_ids.insert(hash, number);
        if job.lease.is_some() {
            self.index.leased.insert(number);
        }
        if let Some(pool) = job.pool {
            let known = self.index.scopes.get_mut(&pool);
            let known = known.ok_or(RestoreError::Inconsistent("a job's pool is missing"))?;
            match &job.state {
                State::Queued => {
                    let order = order_of(number, job);
                    known.queue.insert(order);
                    self.index.queue_ages.add(job);
                    self.index.demand.update(true, &interned, (order, pool));
                }
                State::Delayed { .. } => known.delayed += 1,
                _ => {}
            }
            self.index.members.join(pool, job.terms, &interned, number);
        }
        match &job.state {
            State::Queued => {}
            State::Delayed { due } => {
                self.index.delayed.insert((*due, number));
            }
            State::Starting(attempt) | State::Active(attempt) => {
                self.track_running(job.pool.unwrap_or_default(), number, true);
                self.index
                    .held
                    .extend(attempt.server.map(|server| (server, number)));
                let by_deadline = match &job.state {
                    State::Starting(_) => &mut self.index.starting,
                    _ => &mut self.index.time_limits,
                };
                by_deadline.extend(attempt.deadline.map(|deadline| (deadline, number)));
            }
            State::Ended(end) => {
                let tier = Tier::of(job, &interned.terms);
                self.index.finished.insert(tier, (end.at, number));
            }
        }
        Ok(())
    }

    /// Counts a running job for its tenant. Moves a take, or a queued job with a tenant, out of the
    /// queue that [`Pool::index_job`] put it in.
    fn index_options(&mut self, number: JobNumber) {
        let Some(job) = self.jobs.get(&number) else {
            return;
        };
        let (pool, order) = (job.pool.unwrap_or_default(), order_of(number, job));
        let (is_running, is_queued) = (job.current().is_some(), job.state == State::Queued);
        let tenant_queue = self.tenant_queue_of(number);
        if is_queued {
            self.index_costs(number, (order, pool), tenant_queue.as_ref(), true);
        }
        if is_running {
            self.track_tenant(pool, number, true);
        } else if let Some(queue) = tenant_queue
            && let Some(known) = self.index.scopes.get_mut(&pool)
            && known.queue.remove(order)
        {
            known.tenant_jobs.insert(order);
            self.index_tenant_job(&queue, order, true);
        }
    }

    /// Registers heads at their gates, and wakes those whose gate is open.
    fn restore_waiting(&mut self) {
        // A job's queue depends on its attributes, whose row follows that of its options.
        for number in Vec::from_iter(self.job_options.iter().map(|(number, _)| number)) {
            self.index_options(number);
        }
        let mut windows = alloc::collections::BTreeSet::new();
        let scopes: Vec<(ScopeNumber, Option<Head>)> = self
            .scopes
            .iter()
            .map(|(number, scope)| (*number, scope.head))
            .collect();
        for (_, scope) in self.scopes.iter() {
            windows.extend(scope.window.as_ref().map(|window| window.number));
        }
        for (pool, head) in &scopes {
            match head.map(|head| (head, head.waits)) {
                Some((head, Waits::Alone(_))) => self.register(*pool, head, true),
                Some((head, Waits::InKind(class))) => self.restore_class_member(class, *pool, head),
                None => {}
            }
        }
        self.restore_segments();
        let managed: Vec<ManagedQueue> = self.queues.iter().map(|(_, it)| it.clone()).collect();
        for queue in &managed {
            self.index_head(queue);
        }
        for (scope, _) in &scopes {
            self.refresh_deadlines(*scope);
        }
        self.update_stale_spares();
        // Sets aside the heads that are held back, so that they do not count as leftover work.
        self.index.managed.lines.next();
        let servers: Vec<ServerNumber> = self.servers.iter().map(|(number, _)| *number).collect();
        for server in servers {
            self.offer_server(server);
        }
        // Every command ends with its rechecks done, and more of them could wake a head earlier.
        self.index.managed.to_recheck = SortedSet::default();
        let mut dead = SortedSet::default();
        let mut last = None;
        for ((window, _), _) in self.history.runs.iter() {
            if last != Some(*window) && !windows.contains(window) {
                dead.insert(*window);
            }
            last = Some(*window);
        }
        self.index.closed_windows = dead;
    }
}
