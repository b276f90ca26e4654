//! The usage history of a pool, bucket or quota (S102–S104).

mod csv;
mod month;
mod spending;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::named_quotas::RateUsage;
use crate::query::Consistency;
use crate::time::Timestamp;

pub use month::Month;
pub use spending::{QuotaSpending, Spending, SpendingQuery};

/// The largest `limit` of a history.
pub const USAGE_TENANTS_MAX: u64 = 20_000;

/// The query of `GET /v1/usage/{id}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UsageQuery {
    /// The start of the range; 24 hours before its end by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The end of the range; the present by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The length of a point. By default a minute if `since` is within the last 3 hours, and
    /// otherwise an hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<UsageStep>,
    /// Also divides the total of the range.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<UsageGroup>,
    /// The form of the response; JSON by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<UsageFormat>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    /// Days follow the quota's time zone, and the range is not widened to whole days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_days: Option<bool>,
    /// How many tenants to list, up to 20,000. By default 100, or all in CSV.
    #[schema(minimum = 1, maximum = 20_000)]
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "crate::integer::optional_text::<_, _, 1, USAGE_TENANTS_MAX>"
    )]
    pub limit: Option<u64>,
    /// A quota's billing month that begins in this month, in place of `since` and `until`. It implies
    /// `local_days`, and a `step` of a day by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, pattern = "^[0-9]{4}-(0[1-9]|1[0-2])$")]
    pub month: Option<Month>,
}

/// Why a history is incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UsageGap {
    /// Part of the range is no longer kept in this form, so the total is too low.
    Expired,
    /// The ledger was at one of its limits, so some tenants or units are too low or missing.
    LedgerFull,
    /// Outside a quota's whole days, only the largest tenants of each period are known.
    LargestOnly,
    /// There are more tenants than `limit`. The others count as `other`.
    Limit,
}

impl UsageGap {
    /// Returns its JSON string.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::LedgerFull => "ledger_full",
            Self::LargestOnly => "largest_only",
            Self::Limit => "limit",
        }
    }
}

/// The length of a point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UsageStep {
    /// Available for the last 24 hours.
    Minute,
    /// Available for the last 35 days.
    #[default]
    Hour,
    /// A day, of UTC unless `local_days` is set, available for the last 35 days.
    Day,
}

/// What a total is divided by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UsageGroup {
    /// The tenant.
    Tenant,
}

/// The form of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UsageFormat {
    /// A `UsageHistory`.
    Json,
    /// One row per point, or per tenant with `by=tenant`.
    Csv,
}

/// The response to `GET /v1/usage/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UsageHistory {
    /// The id of the pool or bucket.
    pub pool: String,
    /// The quota that governs the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The length of a point.
    pub step: UsageStep,
    /// The same in seconds.
    pub step_s: u64,
    /// The start of the first point. It is earlier for a `month`, or if the total has usage from before the
    /// points, and is the requested start if nothing is recorded.
    pub since: Timestamp,
    /// The end of that range, or the requested end if nothing is recorded.
    pub until: Timestamp,
    /// Nothing is known at this step before this time. Null if the pool has no history.
    pub recorded_since: Option<Timestamp>,
    /// The whole range. A billing month has a total for longer than it has points.
    pub total: UsageFigures,
    /// Every recorded period that overlaps the range, oldest first. At most 1,441.
    pub points: Vec<UsagePoint>,
    /// With `by=tenant`: the largest tenants of the range, largest first. At most `limit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Vec<TenantCounts>>,
    /// With `by=tenant`: the rest of the total, including work without a tenant. Its longest wait
    /// is an upper bound.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other: Option<UsageCounts>,
    /// The current usage of the quota's rates. Empty without a quota.
    pub rates: Vec<RateUsage>,
    /// The zone of the budget that governs the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// With `by=tenant`: the unit of the scarcest rate, by which tenants are sorted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranked_by: Option<String>,
    /// Why the total or the tenants are incomplete. Absent if they are exact.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete: Vec<UsageGap>,
}

/// One period of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UsagePoint {
    /// The start of the period.
    pub at: Timestamp,
    /// Its sums and peaks.
    #[serde(flatten)]
    pub figures: UsageFigures,
}

/// The sums and peaks of a period.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UsageFigures {
    /// The sums.
    #[serde(flatten)]
    pub counts: UsageCounts,
    /// The most jobs in `starting` and `active`.
    pub peak_running: u64,
    /// The most queued jobs and takes.
    pub peak_queued: u64,
    /// How close each rate came to its limit.
    pub peaks: Vec<RatePeak>,
}

/// The sums of a period (S102).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct UsageCounts {
    /// Confirmed attempts, granted takes and charges.
    pub starts: u64,
    /// Their costs by unit, with actual costs in place of estimates. Without a quota, the only
    /// unit is `units`.
    pub units: BTreeMap<String, u64>,
    /// Jobs that ended with the result `failed`.
    pub failures: u64,
    /// Jobs that a rate queued or aborted on arrival, and takes that it queued.
    pub throttles: u64,
    /// Attempts that their executor reported as throttled.
    pub backoffs: u64,
    /// The mean time that the starts were queued.
    pub wait_mean_ms: u64,
    /// The longest time that one of them was queued.
    pub wait_max_ms: u64,
    /// Takes, permits and jobs of a quota that a limit denied.
    #[serde(default)]
    pub denials: u64,
}

/// The usage of a rate when it was closest to its limit (S103).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RatePeak {
    /// The rate's unit and length, such as `tokens/60s` or `requests/month`.
    pub rate: String,
    /// What the rate counts.
    pub unit: String,
    /// The units in use.
    pub used: u64,
    /// The capacity at that time, including an override.
    pub limit: u64,
}

/// The sums of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TenantCounts {
    /// The tenant.
    pub tenant: String,
    /// Its sums. Outside a quota's whole days, only periods in which it was among the largest count.
    #[serde(flatten)]
    pub counts: UsageCounts,
    /// For the first 8 tenants, the amount of `ranked_by` in each point.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub amounts: Vec<u64>,
    /// With `month`: the start of the tenant's month, if it has its own billing day. Its sums then cover
    /// that month instead of the quota's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The end of that month.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
}

impl UsageHistory {
    /// Whether the points have all starts of the total. Points expire earlier than totals do.
    #[must_use]
    pub fn points_cover_total(&self) -> bool {
        let starts = self.points.iter().map(|point| point.figures.counts.starts);
        starts.fold(0, u64::saturating_add) >= self.total.counts.starts
    }
}
