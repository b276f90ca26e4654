//! The state machine that decides when a job may start.
//!
//! A [`ClusterState`] holds the events, workers, jobs, queues and rate windows of a whole cluster.
//! [`ClusterState::apply`] applies the next entry of the replicated log. Comments cite the rules of this
//! crate's `SEMANTICS.md` by number, such as S12.
//!
//! The crate is `no_std`, so it has no IO, clock, time zone, randomness, threads or logging.
//! Replicas that apply the same log have byte-identical states (S37).
//!
//! # Layers
//!
//! Each directory uses only those listed below it. The public modules re-export from them.
//!
//! | Directory | Contents |
//! |---|---|
//! | `explain` | Predictions: why a job waits, forecasts, dry runs |
//! | `query` | Read-only views |
//! | `engine` | `ClusterState`, its commands, snapshots and restore, and the types that do their work |
//! | `parts` | The parts of the state, each with its own tables and indexes |
//! | `schema` | The header and the kinds of stored row |
//! | `model` | Data types, validation and rate windows |
//! | `collections` | Generic containers and hashing |
//!
//! # Terminology
//!
//! - A *scope* is a pool of jobs or a rate bucket.
//! - A *gate* is a condition for starting: a concurrency slot, a rate, or a worker with capacity.
//! - A *head* is the first job in a queue. It is *due* while it awaits evaluation.
//! - A job's *order* is its sort key: priority, then job number.
//! - A blocked head may *hold* a gate, which reserves it against later jobs.
//! - A *take* uses rates without running a job, and a *permit* is a job that its caller executes.
//! - A *budget* is a rate with a calendar period. A job is *oversized* if it exceeds a whole rate.
//! - A *pace* spreads the starts of a rate evenly over its window.
//! - A tenant's windows are *packed* in one row, or *expanded* into scopes, as while it waits.
//! - An API key with `tenants` or `groups` is *confined*: what it adds to shared rates is capped.
//! - A *waiter class* is a set of plain heads that buckets and workers treat identically.
//! - A *managed head* has a cost or a quota, or takes turns with tenants. Any other is *plain*.
//! - A job is *triggered* if the cluster submitted it, for a schedule or as a notification.
//! - A *job spec* ([`job_spec::JobSpec`]) is the resolved definition that a job was submitted with.
//!
//! # Complexity
//!
//! A command costs a few O(log n) map operations for n jobs, pools or workers. The scheduler
//! evaluates only heads, only when their gate opens, and only one per waiter class. Debug builds
//! count these [`steps`]. Snapshots scan the tables incrementally between entries. A takeover
//! visits every starting job, worker and caller lease.
//!
//! # Panics
//!
//! A panic on a committed entry would repeat on every replica. Assertions therefore guard only
//! internal invariants, and no input can trigger one.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod attribute_tests;
mod collections;
mod engine;
mod explain;
#[cfg(test)]
mod memory_tests;
mod model;
mod parts;
pub mod query;
mod schema;
#[cfg(test)]
mod series_tests;

pub use collections::{steps, violations};
pub use engine::ClusterState;
pub use engine::context::MOVES_PER_ENTRY_MAX;
pub use explain::{batch_dry_run, outlook, report as why};
pub use model::validation::{PRIORITY_MAX, PRIORITY_MIN};
pub use model::{
    access, attribute, audit, children, declaration, eviction, format, id, job, job_spec, ledger,
    limits, memory, outcome, queue, quota, refund, rerun, scope, series, session, task, time,
    trace, triggers, value, window, worker, workflow,
};

/// The replicated state, its header and its stored definitions.
pub mod state {
    pub use crate::engine::ClusterState;
    pub use crate::model::format::{FORMAT_FIRST, FORMAT_LATEST, FORMAT_SERVED_MIN};
    pub use crate::schema::header::{
        Header, LastNumbers, StoredCategory, StoredEvent, StoredQuota,
    };
}

/// Log entries, their commands, and the definitions that commands carry.
pub mod command {
    pub use crate::model::batch::{PermitBatch, TakeBatch};
    pub use crate::model::command::*;
    pub use crate::model::definitions::*;
    pub use crate::model::submission::Submission;
    pub use crate::model::time_change::TimeChange;
}

/// The limits of a caller, and why its work waits or is refused.
pub mod condition {
    pub use crate::explain::holdup::Holdup;
    pub use crate::explain::limits::{LimitView, Measure};
    pub use crate::explain::reason::{Cause, StatusReason as Reason};
    pub use crate::model::reached_limit::{Allowance, ReachedLimit};
}

/// Named quotas and their calendars.
pub mod named_quota {
    pub use crate::explain::scarcest_rate::RateLeft;
    pub use crate::model::calendar::*;
    pub use crate::model::named_quota::*;
    pub use crate::model::nesting::Nesting;
    pub use crate::model::pace::Pace;
    pub use crate::model::quota_controls::{QuotaLimits, QuotaOverride, QuotaReset};
    pub use crate::model::receipt::{Grants, Receipt};
    pub use crate::model::share::ShareClock;
    pub use crate::model::slowdown::{Slowdown, VendorRefusal};
    pub use crate::model::tenant::{TenantRow, TenantSet};
    pub use crate::model::vendor::{VendorLimit, VendorReading};
}

/// Writes the state as rows and restores it from them.
pub mod snapshot {
    pub use crate::engine::restore::{Restore, RestoreError};
    pub use crate::engine::snapshot::WalkUnderWay;
    pub use crate::schema::rows::Row;
}
