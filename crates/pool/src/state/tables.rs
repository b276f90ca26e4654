//! The tables, which with the header are everything that a snapshot stores.
//!
//! Each table is declared once. Rows are encoded by position, so only append to the list.

use crate::collections::digest::hash_of;
use crate::collections::table::{PagedTable, Table};
use crate::model::access::{GroupSource, JobOrigin, KeyHash, Restrictions, StoredKey};
use crate::model::attribute::{Attribute, DefinitionId};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::calendar::{Period, ZoneCalendar};
use crate::model::format::{
    API_KEYS, ATTRIBUTES, AUDIT_VALUES, FAILED_JOBS, FAIR_SCHEDULING, FORMAT_FIRST, Features,
    MEMORY_BUDGET, NAMED_QUOTAS, QUOTAS, SEPARATE_SENDERS, SHARED_CLUSTERS, SHARED_PARAMS,
    USAGE_HISTORY, WORKER_CHURN,
};
use crate::model::job::{
    Job, JobNumber, KindNumber, Params, PastAttempts, ScopeNumber, ServerNumber, TermsNumber,
};
use crate::model::job_spec::Terms;
use crate::model::queue::{HeadGates, ManagedQueue, QueueKey, Tagged};
use crate::model::quota::LaunchOptions;
use crate::model::scope::{Gate, Scope};
use crate::model::series::{Point, PointKey, Series, SeriesNumber, Step, TrackedTenant};
use crate::model::server::Server;
use crate::model::session::EndedSessions;
use crate::model::share::ShareClock;
use crate::model::time::Instant;
use crate::model::window::history::History;
use crate::state::declare::tables;
use crate::state::header::{Header, StoredCategory, StoredEvent};
use crate::state::index::Index;
use crate::state::quotas::StoredQuota;
use crate::state::snapshot::WalkState;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;

tables! {
    /// The replicated state machine, which holds all pools of a cluster.
    pub struct Pool {
        history: History,
        index: Index,
        walk: Option<WalkState>,
        records_rate_checks: bool,
        /// Set on the partial copy of a dry run, for which the invariants do not hold.
        is_partial: bool,
        /// Set only by a benchmark.
        skips_usage: bool,
    }

    /// An event.
    Event(stored: Cow<'a, StoredEvent>) since FORMAT_FIRST
    in events: Table<Box<str>, Box<StoredEvent>>,
        write |_, it| (Cow::Borrowed(it)),
        read (stored.event.id.clone(), Box::new(stored.into_owned()));

    /// A category.
    Category(stored: Cow<'a, StoredCategory>) since FORMAT_FIRST
    in categories: Table<Box<str>, Box<StoredCategory>>,
        write |_, it| (Cow::Borrowed(it)),
        read (stored.category.id.clone(), Box::new(stored.into_owned()));

    /// A server.
    Server(number: ServerNumber, server: Cow<'a, Server>) since FORMAT_FIRST
    in servers: Table<ServerNumber, Box<Server>>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, Box::new(server.into_owned()));

    /// An interned job spec.
    Terms(number: TermsNumber, spec: Cow<'a, Terms>) since FORMAT_FIRST
    in terms: Table<TermsNumber, Arc<Terms>>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, Arc::new(spec.into_owned()));

    /// A pool or bucket.
    Scope(number: ScopeNumber, scope: Cow<'a, Scope>) since FORMAT_FIRST
    in scopes: Table<ScopeNumber, Box<Scope>>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, Box::new(scope.into_owned()));

    /// A job.
    Job(number: JobNumber, job: Cow<'a, Job>) since FORMAT_FIRST
    in jobs: PagedTable<JobNumber, Job>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, job.into_owned());

    /// The parameters of a job.
    Params(job: JobNumber, params: Cow<'a, Params>) since FORMAT_FIRST
    in params: PagedTable<JobNumber, Params>,
        write |job, it| (*job, Cow::Borrowed(it)),
        read (job, params.into_owned());

    /// Sliding window history: window number, time and number of starts.
    Run(window: u64, at: Instant, starts: u32) since FORMAT_FIRST
    in history.runs,
        write |(window, at), starts| (*window, *at, *starts),
        read ((window, at), starts);

    /// A waiter class segment: class, order of the first head, and gate.
    Stretch(class: KindNumber, begin: u64, gate: Gate) since FORMAT_FIRST
    in segments: Table<(KindNumber, u64), Gate>,
        write |(class, begin), gate| (*class, *begin, *gate),
        read ((class, begin), gate);

    /// An audit record and its number.
    Audit(number: u64, record: Cow<'a, AuditRecord>) since FORMAT_FIRST
    in audit: Table<u64, Box<AuditRecord>>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, Box::new(record.into_owned()));

    /// The before and after values of the audit record with this number.
    AuditValues(number: u64, values: Cow<'a, AuditValues>) since AUDIT_VALUES
    in audit_values: Table<u64, AuditValues>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, values.into_owned());

    /// Inherited parameters, keyed by their hash (S56).
    SharedParams(key: u64, params: Cow<'a, Params>) since SHARED_PARAMS
    in shared_params: Table<u64, Params>,
        write |key, it| (*key, Cow::Borrowed(it)),
        read (key, params.into_owned());

    /// The key of the parameters that a job inherited. Such a job has no [`Row::Params`].
    ParamsKey(job: JobNumber, key: u64) since SHARED_PARAMS
    in params_keys: PagedTable<JobNumber, u64>,
        write |job, key| (*job, *key),
        read (job, key);

    /// The memory budget in bytes. Without this row, the default applies (S57).
    MemoryBudget(bytes: u64) since MEMORY_BUDGET
    in memory_budget: Table<(), u64>,
        write |(), bytes| (*bytes),
        read ((), bytes);

    /// An API key.
    Key(stored: StoredKey) since API_KEYS
    in keys: Table<Box<str>, StoredKey>,
        write |_, stored| (stored.clone()),
        read (Box::from(&*stored.key.id), stored);

    /// The number of a revocation, from 1, and the hash of the revoked key (S58).
    RevokedKey(number: u64, hash: KeyHash) since API_KEYS
    in revoked_keys: Table<u64, KeyHash>,
        write |number, hash| (*number, *hash),
        read (number, hash);

    /// Whether nodes without a bootstrap key require keys. Without this row, they do not.
    KeysRequired(required: bool) since API_KEYS
    in keys_required: Table<(), bool>,
        write |(), required| (*required),
        read ((), required);

    /// The owner of a job, and its trace context if it was launched on format 2.
    JobOrigin(job: JobNumber, origin: JobOrigin) since API_KEYS
    in job_origins: PagedTable<JobNumber, JobOrigin>,
        write |job, origin| (*job, origin.clone()),
        read (job, origin);

    /// The owner of a server.
    ServerOwner(server: ServerNumber, owner: Arc<str>) since API_KEYS
    in server_owners: Table<ServerNumber, Arc<str>>,
        write |server, owner| (*server, Arc::clone(owner)),
        read (server, owner);

    /// The units of a [`Row::Run`] that exceed 32 bits.
    LargeRun(window: u64, at: Instant, units: u64) since QUOTAS
    in history.large_runs,
        write |(window, at), units| (*window, *at, *units),
        read ((window, at), units);

    /// The count that replaces that of a scope's override (S68).
    LargeOverride(scope: ScopeNumber, count: u64) since QUOTAS
    in large_overrides: Table<ScopeNumber, u64>,
        write |scope, count| (*scope, *count),
        read (scope, count);

    /// The end of a backoff. One that has ended may await its sweep (S66).
    Backoff(scope: ScopeNumber, until: Instant) since QUOTAS
    in backoffs: Table<ScopeNumber, Instant>,
        write |scope, until| (*scope, *until),
        read (scope, until);

    /// The costs and tenant of a job.
    JobOptions(job: JobNumber, options: Arc<LaunchOptions>) since QUOTAS
    in job_options: PagedTable<JobNumber, Arc<LaunchOptions>>,
        write |job, options| (*job, Arc::clone(options)),
        read (job, options);

    /// How often a job was requeued by a throttle (S67).
    Throttles(job: JobNumber, count: u32) since QUOTAS
    in throttles: PagedTable<JobNumber, u32>,
        write |job, count| (*job, *count),
        read (job, count);

    /// A queue whose head is managed.
    Queue(key: QueueKey, queue: Cow<'a, ManagedQueue>) since QUOTAS
    in queues: Table<QueueKey, ManagedQueue>,
        write |key, it| (key.clone(), Cow::Borrowed(it)),
        read (key, queue.into_owned());

    /// The number of turns taken (S69).
    LastTurn(turn: u64) since QUOTAS
    in last_turn: Table<(), u64>,
        write |(), turn| (*turn),
        read ((), turn);

    /// An event that was stored on format 2 and drops inherited rates.
    NoInheritedRates(event: Box<str>) since QUOTAS
    in events_without_inherited_rates: Table<Box<str>, ()>,
        write |event, ()| (event.clone()),
        read (event, ());

    /// The attributes of a job (S74).
    JobAttributes(job: JobNumber, list: Arc<[Attribute]>) since ATTRIBUTES
    in job_attributes: PagedTable<JobNumber, Arc<[Attribute]>>,
        write |job, list| (*job, Arc::clone(list)),
        read (job, list);

    /// The attributes of a definition (S74).
    DefinitionAttributes(id: DefinitionId, list: Arc<[Attribute]>) since ATTRIBUTES
    in definition_attributes: Table<DefinitionId, Arc<[Attribute]>>,
        write |id, list| (id.clone(), Arc::clone(list)),
        read (id, list);

    /// The earlier attempts of an unfinished job (S75, S76).
    PastAttempts(job: JobNumber, past: Cow<'a, PastAttempts>) since WORKER_CHURN
    in past_attempts: PagedTable<JobNumber, PastAttempts>,
        write |job, it| (*job, Cow::Borrowed(it)),
        read (job, past.into_owned());

    /// A server that no admin configured, and when it expires if it is idle (S77).
    ServerExpiry(server: ServerNumber, at: Option<Instant>) since WORKER_CHURN
    in server_expiries: Table<ServerNumber, Option<Instant>>,
        write |server, at| (*server, *at),
        read (server, at);

    /// A quota, by its pool (S78).
    Quota(pool: ScopeNumber, stored: Cow<'a, StoredQuota>) since NAMED_QUOTAS
    in quotas: Table<ScopeNumber, Arc<StoredQuota>>,
        write |pool, it| (*pool, Cow::Borrowed(it)),
        read (pool, Arc::new(stored.into_owned()));

    /// A calendar that a quota uses (S83).
    Calendar(calendar: Cow<'a, ZoneCalendar>) since NAMED_QUOTAS
    in calendars: Table<(Box<str>, Period), ZoneCalendar>,
        write |_, it| (Cow::Borrowed(it)),
        read (calendar.key(), calendar.into_owned());

    /// The gates that a managed head has cleared and keeps (S93).
    HeadGates(job: JobNumber, gates: Cow<'a, HeadGates>) since FAIR_SCHEDULING
    in head_gates: Table<JobNumber, HeadGates>,
        write |job, it| (*job, Cow::Borrowed(it)),
        read (job, gates.into_owned());

    /// The tag and place of a head in a quota's pool (S95).
    HeadTag(job: JobNumber, tagged: Tagged) since FAIR_SCHEDULING
    in head_tags: Table<JobNumber, Tagged>,
        write |job, it| (*job, *it),
        read (job, tagged);

    /// The clock of a quota's pool at one priority (S95).
    ShareClock(pool: ScopeNumber, priority: i8, clock: Cow<'a, ShareClock>) since FAIR_SCHEDULING
    in share_clocks: Table<(ScopeNumber, i8), ShareClock>,
        write |(pool, priority), it| (*pool, *priority, Cow::Borrowed(it)),
        read ((pool, priority), clock.into_owned());

    /// An account by pool, priority and tenant, and its balance in microseconds (S95).
    ShareAccount(key: (ScopeNumber, i8, Option<Arc<str>>), balance: u64) since FAIR_SCHEDULING
    in share_accounts: Table<(ScopeNumber, i8, Option<Arc<str>>), u64>,
        write |key, balance| (key.clone(), *balance),
        read (key, balance);

    /// The number of an audit record whose sender was not an admin (S110).
    NonAdminAudit(number: u64) since SEPARATE_SENDERS
    in non_admin_audit: Table<u64, ()>,
        write |number, ()| (*number),
        read (number, ());

    /// The ended sessions of an API key or the bootstrap key (S112).
    EndedSessions(key: Box<str>, ended: Cow<'a, EndedSessions>) since SEPARATE_SENDERS
    in ended_sessions: Table<Box<str>, EndedSessions>,
        write |key, it| (key.clone(), Cow::Borrowed(it)),
        read (key, ended.into_owned());

    /// The restrictions of an API key (S106).
    KeyRestrictions(key: Arc<str>, restrictions: Arc<Restrictions>) since SHARED_CLUSTERS
    in key_restrictions: Table<Arc<str>, Arc<Restrictions>>,
        write |key, it| (Arc::clone(key), Arc::clone(it)),
        read (key, restrictions);

    /// The API key that set the end of a backoff (S106).
    BackoffKey(scope: ScopeNumber, key: Arc<str>) since SHARED_CLUSTERS
    in backoff_keys: Table<ScopeNumber, Arc<str>>,
        write |scope, key| (*scope, Arc::clone(key)),
        read (scope, key);

    /// Who chose the groups of a server (S108).
    GroupSource(server: ServerNumber, source: GroupSource) since SHARED_CLUSTERS
    in group_sources: Table<ServerNumber, GroupSource>,
        write |server, source| (*server, *source),
        read (server, source);

    /// The part of a pool's usage history that still changes (S102).
    Series(number: SeriesNumber, series: Cow<'a, Box<Series>>) since USAGE_HISTORY
    in series: Table<SeriesNumber, Box<Series>>,
        write |number, it| (*number, Cow::Borrowed(it)),
        read (number, series.into_owned());

    /// A closed minute or hour of a series (S102).
    SeriesPoint(key: PointKey, point: Cow<'a, Point>) since USAGE_HISTORY
    in series_points: Table<PointKey, Box<Point>>,
        write |key, it| (*key, Cow::Borrowed(it)),
        read (key, Box::new(point.into_owned()));

    /// A tenant of a series' open minute or hour (S104).
    SeriesTenant(key: (SeriesNumber, Step, Arc<str>), tenant: Cow<'a, TrackedTenant>) since USAGE_HISTORY
    in series_tenants: Table<(SeriesNumber, Step, Arc<str>), TrackedTenant>,
        write |key, it| (key.clone(), Cow::Borrowed(it)),
        read (key, tenant.into_owned());

    /// How long failed jobs are kept, in seconds. Without this row, the default applies (S98).
    FailedRetention(seconds: u64) since FAILED_JOBS
    in failed_retention: Table<(), u64>,
        write |(), seconds| (*seconds),
        read ((), seconds);
}

impl Pool {
    /// Creates an empty state.
    #[must_use]
    pub fn new() -> Pool {
        let mut pool = Pool::default();
        pool.header.format = FORMAT_FIRST;
        pool
    }

    /// The rules of the state's format.
    #[must_use]
    pub fn features(&self) -> Features {
        Features::of(self.header.format)
    }

    /// A checksum that is equal on all replicas that applied the same entries (S37).
    #[must_use]
    pub fn digest(&self) -> u64 {
        hash_of(&self.header).wrapping_add(self.digest_of_tables())
    }
}
