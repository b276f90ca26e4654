//! Indexes derived from the tables. Snapshots omit them, and a restore rebuilds them.

pub(crate) mod costs;
pub(crate) mod demand;
pub(crate) mod finished;
pub(crate) mod fleet;
pub(crate) mod interner;
pub(crate) mod job_ids;
pub(crate) mod lines;
pub(crate) mod listing;
pub(crate) mod managed;
pub(crate) mod members;
pub(crate) mod postings;
pub(crate) mod queue_ages;
pub(crate) mod resource;
pub(crate) mod series;
pub(crate) mod traffic;
pub(crate) mod usage;
pub(crate) mod waiter_classes;

use crate::collections::ranked::Ranked;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::access::{ApiKey, KeyHash};
use crate::model::job::{JobNumber, ScopeNumber, ServerNumber, TermsNumber};
use crate::model::queue::QueueKey;
use crate::model::time::Instant;
use crate::state::index::costs::QueuedCosts;
use crate::state::index::demand::DemandIndex;
use crate::state::index::finished::Finished;
use crate::state::index::fleet::Fleet;
use crate::state::index::interner::Interner;
use crate::state::index::job_ids::JobIds;
use crate::state::index::listing::{Listing, OpenFailures};
use crate::state::index::managed::ManagedHeads;
use crate::state::index::members::Members;
use crate::state::index::queue_ages::QueueAges;
use crate::state::index::series::{SeriesIndex, Touched};
use crate::state::index::traffic::TrafficRecord;
use crate::state::index::usage::Usage;
use crate::state::index::waiter_classes::WaiterClasses;
use alloc::boxed::Box;
use alloc::sync::Arc;

/// Why a head became a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WakeSource {
    /// The head is new, or its pool has a free slot.
    Due,
    /// A rate opened.
    Rate(ScopeNumber),
    /// A server has free capacity.
    Server(ServerNumber),
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    pub(crate) job_ids: JobIds,
    pub(crate) key_hashes: SortedMap<KeyHash, Arc<ApiKey>>,
    /// The ids of the keys that list a name in `targets` or `groups` (S108).
    pub(crate) target_keys: SortedMap<Box<str>, SortedSet<Arc<str>>>,
    pub(crate) scope_names: SortedMap<Arc<str>, ScopeNumber>,
    pub(crate) scopes: SortedMap<ScopeNumber, Box<ScopeIndex>>,
    pub(crate) interner: Interner,
    pub(crate) usage: Usage,
    /// In the partial copy of a dry run, the sizes of the parameters that were not copied.
    pub(crate) omitted_params: SortedMap<JobNumber, u64>,
    /// Cached specs for launches that inherit everything, by event. Definition changes clear it.
    pub(crate) plain: SortedMap<Box<str>, TermsNumber>,
    pub(crate) members: Members,
    pub(crate) fleet: Fleet,
    /// Attempts by the server that holds them.
    pub(crate) held: SortedSet<(ServerNumber, JobNumber)>,
    /// Idle servers that no admin configured, by expiry time (S77).
    pub(crate) server_expiries: SortedSet<(Instant, ServerNumber)>,
    /// How many jobs are starting or active.
    pub(crate) running: u64,
    /// Delayed jobs by due time.
    pub(crate) delayed: SortedSet<(Instant, JobNumber)>,
    /// Starting jobs by confirmation deadline.
    pub(crate) starting: SortedSet<(Instant, JobNumber)>,
    /// Active jobs by the end of their time limit (S50).
    pub(crate) time_limits: SortedSet<(Instant, JobNumber)>,
    pub(crate) finished: Finished,
    pub(crate) listing: Listing,
    pub(crate) open_failures: OpenFailures,
    /// Waiting jobs by the hash of their owner, event and `dedup_key` (S101).
    pub(crate) dedup_keys: SortedSet<(u64, JobNumber)>,
    /// Unfinished jobs with a caller lease.
    pub(crate) leased: SortedSet<JobNumber>,
    /// Open windows by expiry time.
    pub(crate) expiries: SortedSet<(Instant, ScopeNumber)>,
    /// Rates with waiters, by the time that they open.
    pub(crate) openings: SortedSet<(Instant, ScopeNumber)>,
    /// Overrides by expiry time.
    pub(crate) override_ends: SortedSet<(Instant, ScopeNumber)>,
    /// Scopes with an override.
    pub(crate) overrides: SortedSet<ScopeNumber>,
    /// Backoffs by end time.
    pub(crate) backoff_ends: SortedSet<(Instant, ScopeNumber)>,
    pub(crate) backoff_names: SortedMap<Box<str>, ScopeNumber>,
    /// The pool of each quota.
    pub(crate) quota_names: SortedMap<Box<str>, ScopeNumber>,
    /// The pools and buckets of quotas, which exist even while they are idle.
    pub(crate) quota_scopes: SortedSet<ScopeNumber>,
    /// The number of starting and active jobs, by pool and tenant.
    pub(crate) tenants_running: SortedMap<(ScopeNumber, Arc<str>), u64>,
    /// Queued jobs by the end of their queue timeout (S88).
    pub(crate) queue_deadlines: SortedSet<(Instant, JobNumber)>,
    /// The orders of queued jobs that have a tenant, and of takes.
    pub(crate) tenant_queues: SortedMap<QueueKey, Ranked>,
    /// The number of queued jobs and takes of each tenant, by pool.
    pub(crate) backlogs: SortedSet<(ScopeNumber, u64, Arc<str>)>,
    pub(crate) series: SeriesIndex,
    /// Empty between entries.
    pub(crate) touched: Touched,
    pub(crate) managed: ManagedHeads,
    pub(crate) queue_ages: QueueAges,
    pub(crate) demand: DemandIndex,
    pub(crate) costs: QueuedCosts,
    pub(crate) classes: WaiterClasses,
    /// The number of heads evaluated and segments moved.
    pub(crate) visited: u64,
    /// Lone heads and class representatives that wait for a rate, as (rate, order, pool).
    pub(crate) rate_waiters: SortedSet<(ScopeNumber, u64, ScopeNumber)>,
    /// Heads to evaluate, in S19 order across pools.
    pub(crate) candidates: SortedSet<(u64, ScopeNumber, WakeSource)>,
    /// Closed windows whose history rows are not swept yet.
    pub(crate) closed_windows: SortedSet<u64>,
}

/// The derived data of one scope.
#[derive(Debug, Default)]
pub(crate) struct ScopeIndex {
    /// The orders of queued jobs without a tenant.
    pub(crate) queue: Ranked,
    /// The orders of queued jobs with a tenant, and of takes.
    pub(crate) tenant_jobs: Ranked,
    /// The number of tenant queues that the pool owns.
    pub(crate) tenants: u64,
    /// The numbers of starting and active jobs.
    pub(crate) running: Ranked,
    pub(crate) delayed: u64,
    pub(crate) expiry: Option<Instant>,
    pub(crate) opening: Option<Instant>,
    /// Not derived from the tables, so a restore starts it afresh.
    pub(crate) traffic: TrafficRecord,
}
