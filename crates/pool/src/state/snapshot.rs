//! Writes the state as a sequence of rows.
//!
//! A walk is an incremental scan that sees all tables as they were when it began, while later
//! entries are applied. It covers the header and tables; `engine/restore.rs` rebuilds the indexes.

use crate::model::access::{JobOrigin, KeyHash, StoredKey};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::format::{
    API_KEYS, AUDIT_VALUES, FORMAT_FIRST, MEMORY_BUDGET, QUOTAS, SHARED_PARAMS,
};
use crate::model::job::{
    Job, JobNumber, KindNumber, Params, ScopeNumber, ServerNumber, TermsNumber,
};
use crate::model::job_spec::Terms;
use crate::model::queue::{ManagedQueue, QueueKey};
use crate::model::quota::LaunchOptions;
use crate::model::scope::{Gate, Scope};
use crate::model::server::Server;
use crate::model::time::Instant;
use crate::state::Pool;
use crate::state::tables::{Header, StoredCategory, StoredEvent};
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;
use serde::{Deserialize, Serialize};

/// One row of a snapshot: the header, then the tables in this order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Row<'a> {
    /// The header and the digest of the whole state. Always the first row.
    Header(Box<Header>, u64),
    /// An event.
    Event(Cow<'a, StoredEvent>),
    /// A category.
    Category(Cow<'a, StoredCategory>),
    /// A server.
    Server(ServerNumber, Cow<'a, Server>),
    /// An interned job spec.
    Terms(TermsNumber, Cow<'a, Terms>),
    /// A pool or bucket.
    Scope(ScopeNumber, Cow<'a, Scope>),
    /// A job.
    Job(JobNumber, Cow<'a, Job>),
    /// The parameters of a job.
    Params(JobNumber, Cow<'a, Params>),
    /// Sliding window history: window number, time and number of starts.
    Run(u64, Instant, u32),
    /// A waiter class segment: class, order of the first head, and gate.
    Stretch(KindNumber, u64, Gate),
    /// An audit record and its number.
    Audit(u64, Cow<'a, AuditRecord>),
    /// The before and after values of the audit record with this number.
    AuditValues(u64, Cow<'a, AuditValues>),
    /// Inherited parameters and their key.
    SharedParams(u64, Cow<'a, Params>),
    /// The key of the parameters that a job inherited.
    ParamsKey(JobNumber, u64),
    /// The memory budget in bytes.
    MemoryBudget(u64),
    /// An API key.
    Key(StoredKey),
    /// The number of a revocation, and the hash of the revoked key.
    RevokedKey(u64, KeyHash),
    /// Whether nodes without a bootstrap key require keys.
    KeysRequired(bool),
    /// The owner and trace context of a job.
    JobOrigin(JobNumber, JobOrigin),
    /// The owner of a server.
    ServerOwner(ServerNumber, Arc<str>),
    /// The units of a [`Row::Run`] that exceed 32 bits.
    LargeRun(u64, Instant, u64),
    /// The count of a large override.
    LargeOverride(ScopeNumber, u64),
    /// The end of a backoff.
    Backoff(ScopeNumber, Instant),
    /// The costs and tenant of a job.
    JobOptions(JobNumber, Arc<LaunchOptions>),
    /// How often a job was requeued by a throttle.
    Throttles(JobNumber, u32),
    /// A queue whose head is managed.
    Queue(QueueKey, Cow<'a, ManagedQueue>),
    /// The number of turns taken.
    LastTurn(u64),
    /// An event that drops inherited rates.
    NoInheritedRates(Box<str>),
}

impl Row<'_> {
    /// The format that introduced this kind of row (S52).
    #[must_use]
    pub fn format(&self) -> u32 {
        match self {
            Row::Header(..)
            | Row::Event(..)
            | Row::Category(..)
            | Row::Server(..)
            | Row::Terms(..)
            | Row::Scope(..)
            | Row::Job(..)
            | Row::Params(..)
            | Row::Run(..)
            | Row::Stretch(..)
            | Row::Audit(..) => FORMAT_FIRST,
            Row::AuditValues(..) => AUDIT_VALUES,
            Row::SharedParams(..) | Row::ParamsKey(..) => SHARED_PARAMS,
            Row::MemoryBudget(_) => MEMORY_BUDGET,
            Row::Key(_)
            | Row::RevokedKey(..)
            | Row::KeysRequired(_)
            | Row::JobOrigin(..)
            | Row::ServerOwner(..) => API_KEYS,
            Row::LargeRun(..)
            | Row::LargeOverride(..)
            | Row::Backoff(..)
            | Row::JobOptions(..)
            | Row::Throttles(..)
            | Row::Queue(..)
            | Row::LastTurn(_)
            | Row::NoInheritedRates(_) => QUOTAS,
        }
    }
}

/// Another snapshot scan is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalkUnderWay;

impl fmt::Display for WalkUnderWay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a snapshot scan is already in progress")
    }
}

impl core::error::Error for WalkUnderWay {}

/// The progress of a snapshot scan.
#[derive(Debug)]
pub(crate) struct WalkState {
    /// The captured header and digest, until they are emitted.
    header: Option<(Box<Header>, u64)>,
    /// The table being scanned.
    table: u8,
}

impl Pool {
    /// Starts a point-in-time scan and returns its number of rows.
    ///
    /// # Errors
    /// Another scan is in progress.
    pub fn begin_walk(&mut self) -> Result<u64, WalkUnderWay> {
        if self.walk.is_some() {
            return Err(WalkUnderWay);
        }
        let header = Some((Box::new(self.header.clone()), self.digest()));
        self.walk = Some(WalkState { header, table: 0 });
        self.events.begin_walk();
        self.categories.begin_walk();
        self.servers.begin_walk();
        self.terms.begin_walk();
        self.scopes.begin_walk();
        self.jobs.begin_walk();
        self.params.begin_walk();
        self.history.runs.begin_walk();
        self.segments.begin_walk();
        self.audit.begin_walk();
        self.audit_values.begin_walk();
        self.shared_params.begin_walk();
        self.params_keys.begin_walk();
        self.memory_budget.begin_walk();
        self.keys.begin_walk();
        self.revoked_keys.begin_walk();
        self.keys_required.begin_walk();
        self.job_origins.begin_walk();
        self.server_owners.begin_walk();
        self.history.large_runs.begin_walk();
        self.large_overrides.begin_walk();
        self.backoffs.begin_walk();
        self.job_options.begin_walk();
        self.throttles.begin_walk();
        self.queues.begin_walk();
        self.last_turn.begin_walk();
        self.events_without_inherited_rates.begin_walk();
        let tables = [
            self.events.len(),
            self.categories.len(),
            self.servers.len(),
            self.terms.len(),
            self.scopes.len(),
            self.jobs.len(),
            self.params.len(),
            self.history.runs.len(),
            self.segments.len(),
            self.audit.len(),
            self.audit_values.len(),
            self.shared_params.len(),
            self.params_keys.len(),
            self.memory_budget.len(),
            self.keys.len(),
            self.revoked_keys.len(),
            self.keys_required.len(),
            self.job_origins.len(),
            self.server_owners.len(),
            self.history.large_runs.len(),
            self.large_overrides.len(),
            self.backoffs.len(),
            self.job_options.len(),
            self.throttles.len(),
            self.queues.len(),
            self.last_turn.len(),
            self.events_without_inherited_rates.len(),
        ];
        let header = 1;
        Ok(header + tables.into_iter().map(|rows| rows as u64).sum::<u64>())
    }

    /// Emits the next rows in [`Row`] order, up to `rows_max` (treated as at least 1). Returns
    /// false if the scan is finished or none is in progress.
    pub fn walk(&mut self, rows_max: usize, emit: &mut dyn FnMut(&Row<'_>)) -> bool {
        let mut left = rows_max.max(1);
        while left > 0 {
            let Some(walk) = &mut self.walk else {
                return false;
            };
            if let Some((header, digest)) = walk.header.take() {
                emit(&Row::Header(header, digest));
                left -= 1;
                continue;
            }
            let table = walk.table;
            let given = self.walk_one(table, left, emit);
            if given < left
                && let Some(walk) = &mut self.walk
            {
                walk.table += 1;
                if table == LAST_TABLE {
                    self.walk = None;
                    return false;
                }
            }
            left -= given;
        }
        true
    }

    fn walk_one(&mut self, table: u8, rows_max: usize, emit: &mut dyn FnMut(&Row<'_>)) -> usize {
        match table {
            0 => self
                .events
                .walk(rows_max, |_, it| emit(&Row::Event(Cow::Borrowed(it)))),
            1 => self.categories.walk(rows_max, |_, it| {
                emit(&Row::Category(Cow::Borrowed(it)));
            }),
            2 => self.servers.walk(rows_max, |key, it| {
                emit(&Row::Server(*key, Cow::Borrowed(it)));
            }),
            3 => self.terms.walk(rows_max, |key, it| {
                emit(&Row::Terms(*key, Cow::Borrowed(it)));
            }),
            4 => self.scopes.walk(rows_max, |key, it| {
                emit(&Row::Scope(*key, Cow::Borrowed(it)));
            }),
            5 => self.jobs.walk(rows_max, |key, it| {
                emit(&Row::Job(*key, Cow::Borrowed(it)));
            }),
            6 => self.params.walk(rows_max, |key, it| {
                emit(&Row::Params(*key, Cow::Borrowed(it)));
            }),
            7 => self.history.runs.walk(rows_max, |(window, at), starts| {
                emit(&Row::Run(*window, *at, *starts));
            }),
            8 => self.segments.walk(rows_max, |(class, begin), gate| {
                emit(&Row::Stretch(*class, *begin, *gate));
            }),
            9 => self.audit.walk(rows_max, |number, it| {
                emit(&Row::Audit(*number, Cow::Borrowed(it)));
            }),
            10 => self.audit_values.walk(rows_max, |number, it| {
                emit(&Row::AuditValues(*number, Cow::Borrowed(it)));
            }),
            11 => self.shared_params.walk(rows_max, |key, it| {
                emit(&Row::SharedParams(*key, Cow::Borrowed(it)));
            }),
            12 => self.params_keys.walk(rows_max, |number, key| {
                emit(&Row::ParamsKey(*number, *key));
            }),
            13 => self.memory_budget.walk(rows_max, |(), bytes| {
                emit(&Row::MemoryBudget(*bytes));
            }),
            14 => self
                .keys
                .walk(rows_max, |_, it| emit(&Row::Key(it.clone()))),
            15 => self.revoked_keys.walk(rows_max, |number, hash| {
                emit(&Row::RevokedKey(*number, *hash));
            }),
            16 => self.keys_required.walk(rows_max, |(), required| {
                emit(&Row::KeysRequired(*required));
            }),
            17 => self.job_origins.walk(rows_max, |number, it| {
                emit(&Row::JobOrigin(*number, it.clone()));
            }),
            18 => self.server_owners.walk(rows_max, |number, it| {
                emit(&Row::ServerOwner(*number, Arc::clone(it)));
            }),
            19 => self.history.large_runs.walk(rows_max, |(window, at), it| {
                emit(&Row::LargeRun(*window, *at, *it));
            }),
            20 => self.large_overrides.walk(rows_max, |scope, count| {
                emit(&Row::LargeOverride(*scope, *count));
            }),
            21 => self.backoffs.walk(rows_max, |scope, until| {
                emit(&Row::Backoff(*scope, *until));
            }),
            22 => self.job_options.walk(rows_max, |number, it| {
                emit(&Row::JobOptions(*number, Arc::clone(it)));
            }),
            23 => self.throttles.walk(rows_max, |number, count| {
                emit(&Row::Throttles(*number, *count));
            }),
            24 => self.queues.walk(rows_max, |key, it| {
                emit(&Row::Queue(key.clone(), Cow::Borrowed(it)));
            }),
            25 => self
                .last_turn
                .walk(rows_max, |(), turn| emit(&Row::LastTurn(*turn))),
            _ => self
                .events_without_inherited_rates
                .walk(rows_max, |id, ()| {
                    emit(&Row::NoInheritedRates(id.clone()));
                }),
        }
    }

    /// Cancels the current scan, if any.
    pub fn end_walk(&mut self) {
        self.walk = None;
        self.events.end_walk();
        self.categories.end_walk();
        self.servers.end_walk();
        self.terms.end_walk();
        self.scopes.end_walk();
        self.jobs.end_walk();
        self.params.end_walk();
        self.history.runs.end_walk();
        self.segments.end_walk();
        self.audit.end_walk();
        self.audit_values.end_walk();
        self.shared_params.end_walk();
        self.params_keys.end_walk();
        self.memory_budget.end_walk();
        self.keys.end_walk();
        self.revoked_keys.end_walk();
        self.keys_required.end_walk();
        self.job_origins.end_walk();
        self.server_owners.end_walk();
        self.history.large_runs.end_walk();
        self.large_overrides.end_walk();
        self.backoffs.end_walk();
        self.job_options.end_walk();
        self.throttles.end_walk();
        self.queues.end_walk();
        self.last_turn.end_walk();
        self.events_without_inherited_rates.end_walk();
    }
}

const LAST_TABLE: u8 = 26;
