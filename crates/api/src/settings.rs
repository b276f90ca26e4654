//! The cluster's settings: `GET` and `PUT /v1/settings` (S7, S51).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, BUDGET_BYTES_MAX, BUDGET_BYTES_MIN, LIMITS_MAX};
use crate::limits::Limit;
use crate::{integer, object};

/// Cluster-wide settings. A `PUT` replaces all of them; absent fields take their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default, expecting = "settings: an object")]
pub struct Settings {
    /// Fallback limits for the types that no other source sets (S7).
    #[serde(deserialize_with = "object::by_name")]
    pub universal_limits: UniversalLimits,
    /// Seconds to confirm a start before it is refunded and the job is requeued (S15).
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub start_timeout_s: u64,
    /// The number of start timeouts after which a job is aborted (S15).
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::START_ATTEMPTS_MAX }>")]
    pub max_start_attempts: u32,
    /// Seconds without a poll after which a worker is offline and gets no jobs (S42).
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub server_timeout_s: u64,
    /// Seconds after which an offline worker's jobs are lost and their slots are freed (S42).
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub job_timeout_s: u64,
    /// The lease of a permit that does not set its own, in seconds (S46).
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub lease_s: u64,
    /// Seconds for which finished jobs and receipts are kept and their IDs stay reserved (S47). A chosen ID holds for at least 20 hours (S220).
    /// At 3600 or more, the newest jobs of workers stay for at least a day.
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub retention_s: u64,
    /// Maximum finished jobs kept (S47), and separately the maximum receipts older than a minute.
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::JOBS_KEPT_MAX }>")]
    pub finished_max: u64,
    /// Maximum unfinished jobs (S47). Further ones get `cluster_full`.
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::JOBS_KEPT_MAX }>")]
    pub unfinished_max: u64,
    /// The largest forward jump of the clocks, in seconds, that cluster time follows at once.
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::DURATION_S_MAX }>")]
    pub max_clock_step_s: u64,
    /// Maximum bytes of a job's parameters (S11), up to 65,536.
    #[serde(deserialize_with = "integer::number::<_, _, 0, { bounds::PARAMS_BYTES_MAX as u64 }>")]
    pub params_bytes_max: u64,
    /// The current revision. In a `PUT`, the expected revision.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

impl Default for Settings {
    /// The defaults of S51, with up to 16 KiB of parameters (S11).
    fn default() -> Self {
        Self {
            universal_limits: UniversalLimits::default(),
            start_timeout_s: 30,
            max_start_attempts: 3,
            server_timeout_s: 30,
            job_timeout_s: 120,
            lease_s: 30,
            retention_s: 3_600,
            finished_max: 1_000_000,
            unfinished_max: 2_000_000,
            max_clock_step_s: 5,
            params_bytes_max: 16 * 1024,
            revision: None,
        }
    }
}

/// Fallback limits for the types that no other source sets (S7).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    default,
    expecting = "an object with `default` and `workflow`"
)]
pub struct UniversalLimits {
    /// For jobs of events, at most [`LIMITS_MAX`].
    #[serde(deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub default: Vec<Limit>,
    /// For jobs of workflows, at most [`LIMITS_MAX`].
    #[serde(deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub workflow: Vec<Limit>,
}

/// The body of `PUT /v1/settings/memory` (S57).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `budget_bytes`")]
#[non_exhaustive]
pub struct MemoryBudget {
    /// The maximum size of all jobs, tenants and receipts, from 1 MiB to 1 TiB.
    #[serde(deserialize_with = "integer::number::<_, _, BUDGET_BYTES_MIN, BUDGET_BYTES_MAX>")]
    pub budget_bytes: u64,
}

impl MemoryBudget {
    /// A budget of this many bytes.
    #[must_use]
    pub fn new(budget_bytes: u64) -> Self {
        Self { budget_bytes }
    }
}

/// The body of `GET` and `PUT /v1/settings/retention` (S98).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `failed_retention_s`")]
#[non_exhaustive]
pub struct Retention {
    /// How long failed jobs, and the jobs among each event's last results, are kept, in seconds, if that exceeds `retention_s`.
    /// Less than a day also shortens the stay of the newest successes (S47).
    #[serde(deserialize_with = "integer::number::<_, _, 0, { bounds::DURATION_S_MAX }>")]
    pub failed_retention_s: u64,
}

impl Retention {
    /// Keeps failed jobs for this many seconds.
    #[must_use]
    pub fn new(failed_retention_s: u64) -> Self {
        Self { failed_retention_s }
    }
}

/// The memory budget and its use (S57).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MemoryView {
    /// The budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub budget_bytes: Option<u64>,
    /// The size of all jobs, tenants and receipts, and of the ledger. Above the budget, finished jobs are evicted.
    pub used_bytes: u64,
    /// The size of unfinished jobs. If they fill what the next three leave, submissions get `cluster_full`.
    pub unfinished_bytes: u64,
    /// The size of the tenants of all quotas.
    #[serde(default, skip_serializing_if = "crate::integer::is_zero")]
    pub tenant_bytes: u64,
    /// The size of the receipts that make takes and charges safe to repeat.
    #[serde(default, skip_serializing_if = "crate::integer::is_zero")]
    pub receipt_bytes: u64,
    /// The size of the ledger of what quotas and tenants have spent.
    #[serde(default, skip_serializing_if = "crate::integer::is_zero")]
    pub ledger_bytes: u64,
}
