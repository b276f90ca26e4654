//! The header and tables, which are everything that a snapshot stores.

use crate::collections::digest::hash_of;
use crate::collections::table::{PagedTable, Table};
use crate::model::access::{JobOrigin, KeyHash, StoredKey};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::command::Claim;
use crate::model::definitions::{Category, Event, Settings};
use crate::model::format::FORMAT_FIRST;
use crate::model::job::{
    Job, JobNumber, KindNumber, Params, ScopeNumber, ServerNumber, TermsNumber,
};
use crate::model::job_spec::Terms;
use crate::model::queue::{ManagedQueue, QueueKey};
use crate::model::quota::LaunchOptions;
use crate::model::scope::{Gate, Scope};
use crate::model::server::Server;
use crate::model::stats::Stats;
use crate::model::time::{Instant, Stamp};
use crate::model::window::history::History;
use crate::state::index::Index;
use crate::state::snapshot::WalkState;
use alloc::boxed::Box;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The cluster-wide values of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The format version of the state and its rules. Starts at [`FORMAT_FIRST`] and never
    /// decreases.
    pub format: u32,
    /// The current leader term (S39).
    pub claim: Claim,
    /// The number of takeovers.
    pub takeovers: u64,
    /// The latest timestamp.
    pub stamp: Stamp,
    /// The sequence counters.
    pub last: LastNumbers,
    /// The last pick of `round_robin` for launches without an event (S18).
    pub last_pick: Option<Arc<str>>,
    /// Unfinished jobs.
    pub unfinished: u64,
    /// The settings.
    pub settings: Settings,
    /// Counts the edits of the settings.
    pub settings_revision: u64,
    /// The counters.
    pub stats: Stats,
}

/// The last number allocated in each sequence. Numbers are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "named after their tables")]
pub struct LastNumbers {
    pub job: u64,
    pub terms: u64,
    pub scope: u64,
    pub server: u32,
    pub window: u64,
    pub kind: u64,
    pub audit: u64,
    /// The highest revision of any deleted definition. New definitions start above it, so a stale
    /// conditional update cannot match a recreated one.
    pub deleted_revision: u64,
}

/// A row of the event table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredEvent {
    /// The definition.
    pub event: Event,
    /// Increases with each update.
    pub revision: u64,
    /// The last pick of `round_robin` (S18).
    pub last_pick: Option<Arc<str>>,
}

/// A row of the category table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCategory {
    /// The definition.
    pub category: Category,
    /// Increases with each update.
    pub revision: u64,
}

/// The replicated state machine, which holds all pools of a cluster.
#[derive(Debug, Default)]
pub struct Pool {
    pub(crate) header: Header,
    pub(crate) events: Table<Box<str>, Box<StoredEvent>>,
    pub(crate) categories: Table<Box<str>, Box<StoredCategory>>,
    pub(crate) servers: Table<ServerNumber, Box<Server>>,
    pub(crate) terms: Table<TermsNumber, Arc<Terms>>,
    pub(crate) scopes: Table<ScopeNumber, Box<Scope>>,
    pub(crate) jobs: PagedTable<JobNumber, Job>,
    pub(crate) params: PagedTable<JobNumber, Params>,
    pub(crate) history: History,
    /// The gate of each waiter class segment, keyed by class and first order.
    pub(crate) segments: Table<(KindNumber, u64), Gate>,
    pub(crate) audit: Table<u64, Box<AuditRecord>>,
    pub(crate) audit_values: Table<u64, AuditValues>,
    /// Inherited parameters, keyed by their hash (S56).
    pub(crate) shared_params: Table<u64, Params>,
    /// Each job's key into `shared_params`. Such a job has no row in `params`.
    pub(crate) params_keys: PagedTable<JobNumber, u64>,
    /// At most one row. Without it, the default applies (S57).
    pub(crate) memory_budget: Table<(), u64>,
    pub(crate) keys: Table<Box<str>, StoredKey>,
    /// The hashes of the latest revoked keys, numbered from 1 (S58).
    pub(crate) revoked_keys: Table<u64, KeyHash>,
    /// At most one row. Without it, keys are not required.
    pub(crate) keys_required: Table<(), bool>,
    pub(crate) job_origins: PagedTable<JobNumber, JobOrigin>,
    pub(crate) server_owners: Table<ServerNumber, Arc<str>>,
    /// The counts that replace those of the scopes' overrides (S68).
    pub(crate) large_overrides: Table<ScopeNumber, u64>,
    /// When each backoff ends. One that has ended may await its sweep (S66).
    pub(crate) backoffs: Table<ScopeNumber, Instant>,
    pub(crate) job_options: PagedTable<JobNumber, Arc<LaunchOptions>>,
    /// How often each job was requeued by a throttle (S67).
    pub(crate) throttles: PagedTable<JobNumber, u32>,
    pub(crate) queues: Table<QueueKey, ManagedQueue>,
    /// At most one row: the number of turns taken (S69).
    pub(crate) last_turn: Table<(), u64>,
    pub(crate) events_without_inherited_rates: Table<Box<str>, ()>,
    pub(crate) index: Index,
    pub(crate) walk: Option<WalkState>,
    pub(crate) records_rate_checks: bool,
    /// Set on the partial copy of a dry run, for which the invariants do not hold.
    pub(crate) is_partial: bool,
}

impl Pool {
    /// The sum of the digests of all tables.
    pub(crate) fn digest_of_tables(&self) -> u64 {
        [
            self.events.digest(),
            self.categories.digest(),
            self.servers.digest(),
            self.terms.digest(),
            self.scopes.digest(),
            self.jobs.digest(),
            self.params.digest(),
            self.history.runs.digest(),
            self.segments.digest(),
            self.audit.digest(),
            self.audit_values.digest(),
            self.shared_params.digest(),
            self.params_keys.digest(),
            self.memory_budget.digest(),
            self.keys.digest(),
            self.revoked_keys.digest(),
            self.keys_required.digest(),
            self.job_origins.digest(),
            self.server_owners.digest(),
            self.history.large_runs.digest(),
            self.large_overrides.digest(),
            self.backoffs.digest(),
            self.job_options.digest(),
            self.throttles.digest(),
            self.queues.digest(),
            self.last_turn.digest(),
            self.events_without_inherited_rates.digest(),
        ]
        .into_iter()
        .fold(0, u64::wrapping_add)
    }

    /// Brings the digests of all tables up to date.
    pub(crate) fn seal(&mut self) {
        self.events.seal();
        self.categories.seal();
        self.servers.seal();
        self.terms.seal();
        self.scopes.seal();
        self.jobs.seal();
        self.params.seal();
        self.history.runs.seal();
        self.segments.seal();
        self.audit.seal();
        self.audit_values.seal();
        self.shared_params.seal();
        self.params_keys.seal();
        self.memory_budget.seal();
        self.keys.seal();
        self.revoked_keys.seal();
        self.keys_required.seal();
        self.job_origins.seal();
        self.server_owners.seal();
        self.history.large_runs.seal();
        self.large_overrides.seal();
        self.backoffs.seal();
        self.job_options.seal();
        self.throttles.seal();
        self.queues.seal();
        self.last_turn.seal();
        self.events_without_inherited_rates.seal();
    }

    /// Creates an empty state.
    #[must_use]
    pub fn new() -> Pool {
        let mut pool = Pool::default();
        pool.header.format = FORMAT_FIRST;
        pool
    }

    /// A checksum that is equal on all replicas that applied the same entries (S37).
    #[must_use]
    pub fn digest(&self) -> u64 {
        hash_of(&self.header).wrapping_add(self.digest_of_tables())
    }
}
