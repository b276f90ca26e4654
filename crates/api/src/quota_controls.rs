//! Overrides and resets of a quota, which name its rates by unit and length (S124, S126, S141).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, AMOUNT_MAX, COUNT_MAX, QUOTA_RATES_MAX, WINDOW_S_MAX};
use crate::integer;
use crate::named_quotas::{Period, QuotaRate, unit_default};
use crate::time::Timestamp;
use crate::warnings::EditWarning;

/// Identifies a rate of a quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "a rate: an object with `per_seconds` or `period`"
)]
#[non_exhaustive]
pub struct RateName {
    /// What the rate counts; `requests` by default.
    #[serde(default = "unit_default")]
    pub unit: String,
    /// Its length in seconds, unless it has a period.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, WINDOW_S_MAX>"
    )]
    pub per_seconds: Option<u64>,
    /// Its calendar period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
}

/// Another count for a rate of a quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a rate: an object with `count`")]
#[non_exhaustive]
pub struct RateCount {
    /// What the rate counts; `requests` by default.
    #[serde(default = "unit_default")]
    pub unit: String,
    /// Its length in seconds, unless it has a period.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, WINDOW_S_MAX>"
    )]
    pub per_seconds: Option<u64>,
    /// Its calendar period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The count; 0 blocks all work that uses the rate.
    #[serde(deserialize_with = "integer::number::<_, _, 0, COUNT_MAX>")]
    pub count: u64,
}

/// The body of `POST /v1/quotas/{id}/overrides`. Limits that it does not name keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an override: an object")]
#[non_exhaustive]
pub struct QuotaOverrideRequest {
    /// Overrides this tenant's rates instead of the shared ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Replaces `max`; 0 blocks the quota. Not allowed with `tenant`.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, AMOUNT_MAX>"
    )]
    pub max: Option<u64>,
    /// Replaces the counts of these rates.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>"
    )]
    pub rates: Vec<RateCount>,
    /// When the override expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The operator's reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The body of `POST /v1/quotas/{id}/overrides/clear`. Limits that it does not name keep their overrides.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `max` or `rates`")]
#[non_exhaustive]
pub struct ClearLimitsRequest {
    /// Clears this tenant's rates instead of the shared ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Clears the override of `max`. Not allowed with `tenant`.
    #[serde(default)]
    pub max: bool,
    /// Clears the overrides of these rates.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>"
    )]
    pub rates: Vec<RateName>,
}

/// The query that clears a quota's overrides or backoff.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a query")]
#[non_exhaustive]
pub struct ClearQuery {
    /// Clears this tenant's instead of the quota's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The body of `POST /v1/quotas/{id}/backoff`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object with `for_s`")]
pub struct QuotaBackoffRequest {
    /// Seconds for which nothing starts. A backoff that ends later stays in effect.
    #[serde(deserialize_with = "integer::number::<_, _, 1, { bounds::LONG_BACKOFF_S_MAX }>")]
    pub for_s: u64,
    /// Stops only this tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// Overrides of one quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaOverrides {
    /// One for each overridden limit.
    pub items: Vec<LimitOverride>,
    /// After a change: its likely mistakes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
}

/// The override of one limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LimitOverride {
    /// The tenant, for a per-tenant rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The rate as it is defined. Absent if the limit is `max`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<QuotaRate>,
    /// The value in the definition. Absent if the quota has no `max`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defined: Option<u64>,
    /// The value in effect.
    pub value: u64,
    /// The length in effect, if an override by window ID has changed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window_s: Option<u64>,
    /// When the override expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The operator's reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The API key that set it, or `anonymous@ADDRESS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
}

/// The body of `POST /v1/quotas/{id}/reset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a reset: an object")]
#[non_exhaustive]
pub struct QuotaResetRequest {
    /// Resets only this tenant's rates, instead of the shared ones and those of all tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The rates to reset; by default those shorter than a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rates: Option<Vec<RateName>>,
    /// Only predicts the result.
    #[serde(default)]
    pub dry_run: bool,
}

/// What a reset discards and starts, as of just before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaResetView {
    /// All rates of the quota or tenant, including those that are kept.
    pub rates: Vec<RateReset>,
    /// Waiting jobs and takes.
    pub queued: u64,
    /// How many of them start at once. Absent if the quota has more than 20,000 unfinished jobs, or
    /// more than 1,000 waiting tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub may_start: Option<u64>,
}

/// What a reset does to one rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RateReset {
    /// The rate as it is defined.
    pub rate: QuotaRate,
    /// Whether it is a per-tenant rate.
    pub per_tenant: bool,
    /// The units in use. Absent for a rate of all tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// Whether the reset discards them.
    pub discarded: bool,
}

impl RateReset {
    /// A shared rate that is kept.
    #[must_use]
    pub fn new(rate: QuotaRate) -> Self {
        Self {
            rate,
            per_tenant: false,
            used: None,
            discarded: false,
        }
    }
}

impl From<QuotaRate> for RateName {
    fn from(rate: QuotaRate) -> Self {
        Self {
            unit: rate.unit,
            per_seconds: rate.per_seconds,
            period: rate.period,
        }
    }
}

impl From<QuotaRate> for RateCount {
    fn from(rate: QuotaRate) -> Self {
        Self {
            unit: rate.unit,
            per_seconds: rate.per_seconds,
            period: rate.period,
            count: rate.count,
        }
    }
}
