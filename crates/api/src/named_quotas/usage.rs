//! What a quota, its rates and its tenants use now.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::condition::{Condition, LimitUsage};
use crate::flow::{Flow, PoolStatus};
use crate::integer;
use crate::pauses::PauseView;
use crate::quota_controls::LimitOverride;
use crate::time::Timestamp;
use crate::usage::Spending;
use crate::vendor::VendorLimit;
use crate::warnings::EditWarning;

/// The current usage of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaUsage {
    /// Jobs in `starting` and `active`.
    pub running: u64,
    /// Waiting jobs and takes.
    pub queued: u64,
    /// One entry per rate, in the order of the definition.
    pub rates: Vec<RateUsage>,
    /// The status of its pool (S105). This and the following fields are absent from a receipt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<PoolStatus>,
    /// The reason for a status other than `ok`, for humans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_detail: Option<String>,
    /// The arrivals, starts and time to drain of its pool. Absent while that is quiet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<Flow>,
    /// Its jobs and permits that failed in the last 24 hours, and were neither rerun nor dismissed.
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub recent_failures: u64,
    /// The memory of its tenants. Absent while they use none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_memory: Option<TenantMemory>,
    /// When its own backoff ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// Its parents, their parents and so on, nearest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<String>,
    /// The quotas that name it as a parent. Its usage includes theirs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<String>,
    /// A queued job that exceeds one of the rates, and which others pass (S138).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oversized_job: Option<String>,
    /// Every unit that a cost may name, including those whose last rate was removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub units: Vec<String>,
    /// The calendar that its reports follow. Absent if neither it nor an ancestor has a budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calendar: Option<BillingCalendar>,
    /// Its takes, permits and jobs that a limit denied in about the last minute.
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub recent_denials: u64,
    /// Until when its vendor's responses space out its starts, unless there are further ones (S157).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowed_until: Option<Timestamp>,
    /// Its usage IDs that no charge has settled yet. Budgets hold their maximum costs (S162).
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub unsettled_usage: u64,
    /// Its status with typed reasons, which supersedes `status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Its shared limits, and then those of each ancestor.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitUsage>,
    /// In the response to a `PUT`: its likely mistakes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
    /// Its own pause (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
}

/// The days and months of the budget that governs a quota, which may be an ancestor's (S153).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct BillingCalendar {
    /// An IANA time zone.
    pub time_zone: String,
    /// The day on which a month begins, or the last day of a shorter one.
    pub starts_on: u8,
}

/// What the tenants of a quota take of the memory budget (S121).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TenantMemory {
    /// The tenants with usage that still counts, except those that wait or have an override or backoff.
    pub tenants: u64,
    /// Their size.
    pub used_bytes: u64,
    /// The size from which new tenants get `too_many`.
    pub limit_bytes: u64,
}

/// The current usage of one rate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RateUsage {
    /// The window's id, which overrides, backoffs, resets and costs accept.
    pub window: String,
    /// What the rate counts.
    pub unit: String,
    /// The units in use. Charges and overruns can take this beyond `limit`.
    pub used: u64,
    /// The capacity in effect, including an override and credits; the burst for a token bucket.
    pub limit: u64,
    /// What credits add to a budget until it resets.
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub credit: u64,
    /// The units that are left.
    pub remaining: u64,
    /// When a fixed window or period ends, a sliding window empties or a token bucket is full. Null
    /// if there is no such time.
    pub resets_at: Option<Timestamp>,
    /// When a calendar rate is used up at its current pace, if that is before it resets (S103).
    /// Absent in a tenant's `rates` and in receipts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_out_at: Option<Timestamp>,
    /// When the window's backoff ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// How far the vendor's reports slow it. Absent in receipts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vendor: Option<VendorLimit>,
}

/// One tenant of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TenantUsage {
    /// The tenant.
    pub tenant: String,
    /// Its jobs in `starting` and `active`.
    pub running: u64,
    /// Its waiting jobs and takes.
    pub queued: u64,
    /// One entry per rate of its plan or of `per_tenant`, in the order of the definition.
    pub rates: Vec<RateUsage>,
    /// When its own backoff ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// Its plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// Its own billing day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts_on: Option<u8>,
    /// In the response to an assignment: the overrides that apply instead of its plan's counts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<LimitOverride>,
    /// In the response to an assignment: why it may not have the expected effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
    /// The quota. This and the following fields are set only in the response for one tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The quota that has its `plan`, which in that response may be an ancestor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan_quota: Option<String>,
    /// What holds up its work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Its own and the shared limits in the quota and each ancestor, and then in the descendants that it uses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitUsage>,
    /// Its current billing month, with its denials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spending: Option<Spending>,
    /// Its own pause (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
}
