//! The spending of a quota or tenant, by the quota that its work named (S164).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Month, UsageCounts, UsageFormat, UsageGap};
use crate::query::Consistency;
use crate::time::Timestamp;

/// The query of `GET /v1/quotas/{id}/spending`. Without a range, it is the current billing month.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields)]
pub struct SpendingQuery {
    /// Counts only this tenant, and follows its billing day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The billing month that begins in this month, in place of `since` and `until`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, pattern = "^[0-9]{4}-(0[1-9]|1[0-2])$")]
    pub month: Option<Month>,
    /// The start of the range, which is widened to whole days; 24 hours before `until` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The end of the range; the present by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The form of the response; JSON by default. CSV has one row per quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<UsageFormat>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// What was spent under a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Spending {
    /// The quota.
    pub quota: String,
    /// The tenant, if only one counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The billing month, unless a range was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, pattern = "^[0-9]{4}-(0[1-9]|1[0-2])$")]
    pub month: Option<Month>,
    /// The start of the range.
    pub since: Timestamp,
    /// Its end, which may be in the future.
    pub until: Timestamp,
    /// The zone of the budget that governs the quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The sum of `quotas`.
    pub total: UsageCounts,
    /// The quota itself and each descendant, largest first.
    pub quotas: Vec<QuotaSpending>,
    /// The unit by which they are sorted: money if any was spent, or else the largest count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ranked_by: Option<String>,
    /// Why the sums are too low. Absent if they are exact.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete: Vec<UsageGap>,
}

/// The work that named one quota, without that of its descendants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaSpending {
    /// The quota, which may have been deleted or moved since.
    pub quota: String,
    /// Its sums.
    #[serde(flatten)]
    pub counts: UsageCounts,
}
