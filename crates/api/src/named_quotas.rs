//! Named quotas, their usage, and takes and charges (S78-S86).
//!
//! As with events, a `PUT` and its response use the same type, and `revision` works like
//! `If-Match`. A quota that does not exist is `unknown_pool`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{
    self, AMOUNT_MAX, COUNT_MAX, QUOTA_RATES_MAX, RESERVE_PERCENT_MAX, TAKE_COUNT_MAX, WAIT_S_MAX,
    WINDOW_S_MAX,
};
use crate::costs::costs;
use crate::flow::{Flow, PoolStatus};
use crate::limits::Style;
use crate::priority::Priority;
use crate::time::Timestamp;
use crate::{integer, object};

/// The queue length of a quota that sets none.
pub const QUEUE_DEFAULT: u64 = 10_000;
/// The unit of a rate that names none.
pub const UNIT_DEFAULT: &str = "requests";
/// The time zone of a period that names none.
pub const TIME_ZONE_DEFAULT: &str = "UTC";

/// A named set of limits. A `PUT` replaces all of it; absent fields take their defaults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a quota: an object")]
#[non_exhaustive]
pub struct Quota {
    /// The name, which is also its capacity key. Optional in a `PUT`, where it must match the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Maximum jobs running at once; absent if unlimited.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, AMOUNT_MAX>"
    )]
    pub max: Option<u64>,
    /// Maximum waiting jobs and takes; 10,000 by default.
    #[serde(
        default = "queue_default",
        deserialize_with = "integer::number::<_, _, 0, AMOUNT_MAX>"
    )]
    pub queue: u64,
    /// The rates, at most [`QUOTA_RATES_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>")]
    pub rates: Vec<QuotaRate>,
    /// The limits of each tenant, inside the quota's own (S84).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub per_tenant: Option<TenantLimits>,
    /// The share of `max` and of each rate that work of negative priority leaves unused (S85).
    #[serde(
        default,
        deserialize_with = "integer::number::<_, _, 0, RESERVE_PERCENT_MAX>"
    )]
    pub reserve_percent: u64,
    /// The current revision. In a `PUT`, the expected revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The id of its pool, `cap:NAME`. Ignored in a `PUT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Its current usage. Ignored in a `PUT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<QuotaUsage>,
}

impl Default for Quota {
    fn default() -> Self {
        Self {
            name: None,
            max: None,
            queue: QUEUE_DEFAULT,
            rates: Vec::new(),
            per_tenant: None,
            reserve_percent: 0,
            revision: None,
            pool: None,
            usage: None,
        }
    }
}

impl Quota {
    /// Creates a quota that limits only its queue.
    #[must_use]
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: Some(name.into()),
            ..Self::default()
        }
    }

    /// Fills in defaults as a response does, and drops `revision`, `pool` and `usage`. Two quotas
    /// have the same definition if these results are equal.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self.per_tenant.take_if(|it| *it == TenantLimits::default());
        let of_tenants = self.per_tenant.iter_mut().flat_map(|it| &mut it.rates);
        for rate in self.rates.iter_mut().chain(of_tenants) {
            if rate.period.is_some() {
                rate.time_zone
                    .get_or_insert_with(|| TIME_ZONE_DEFAULT.to_owned());
            } else {
                rate.style.get_or_insert(Style::Sliding);
            }
        }
        Self {
            revision: None,
            pool: None,
            usage: None,
            ..self
        }
    }
}

/// The limits of each tenant of a quota (S84).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "per-tenant limits: an object")]
#[non_exhaustive]
pub struct TenantLimits {
    /// Maximum jobs running at once; absent if unlimited.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, AMOUNT_MAX>"
    )]
    pub max: Option<u64>,
    /// Maximum waiting jobs and takes; absent if only the quota limits them.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, AMOUNT_MAX>"
    )]
    pub queue: Option<u64>,
    /// The rates, at most [`QUOTA_RATES_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>")]
    pub rates: Vec<QuotaRate>,
}

/// One rate of a quota. It has either `per_seconds` or `period`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a rate: an object with `count`")]
#[non_exhaustive]
pub struct QuotaRate {
    /// What it counts; `requests` by default.
    #[serde(default = "unit_default")]
    pub unit: String,
    /// Maximum units per window.
    #[serde(deserialize_with = "integer::number::<_, _, 1, COUNT_MAX>")]
    pub count: u64,
    /// Length of the window in seconds.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, WINDOW_S_MAX>"
    )]
    pub per_seconds: Option<u64>,
    /// The rate limit algorithm; `sliding` by default. For `per_seconds` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Capacity of a token bucket; the count by default. For `token_bucket` only.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, COUNT_MAX>"
    )]
    pub burst: Option<u64>,
    /// The calendar period at whose end the count resets (S83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// An IANA time zone; `UTC` by default. For `period` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

impl QuotaRate {
    /// Allows `count` requests in any `per_seconds` seconds.
    #[must_use]
    pub fn new(count: u64, per_seconds: u64) -> Self {
        Self {
            unit: unit_default(),
            count,
            per_seconds: Some(per_seconds),
            style: None,
            burst: None,
            period: None,
            time_zone: None,
        }
    }

    /// Allows `count` requests per calendar period.
    #[must_use]
    pub fn per_period(count: u64, period: Period) -> Self {
        Self {
            per_seconds: None,
            period: Some(period),
            ..Self::new(count, 0)
        }
    }

    /// Counts `unit` instead of requests.
    #[must_use]
    pub fn with_unit(mut self, unit: impl Into<String>) -> Self {
        self.unit = unit.into();
        self
    }

    /// Sets the time zone of the period.
    #[must_use]
    pub fn with_time_zone(mut self, time_zone: impl Into<String>) -> Self {
        self.time_zone = Some(time_zone.into());
        self
    }
}

/// A calendar period (S83).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Period {
    /// From midnight to midnight.
    Day,
    /// From Monday.
    Week,
    /// From the first of the month.
    Month,
}

impl Period {
    /// Returns the period's JSON string.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Day => "day",
            Self::Week => "week",
            Self::Month => "month",
        }
    }
}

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
    /// The capacity in effect, including an override; the burst for a token bucket.
    pub limit: u64,
    /// The units that are left.
    pub remaining: u64,
    /// When a fixed window or period ends, a sliding window empties or a token bucket is full. Null
    /// if there is no such time.
    pub resets_at: Option<Timestamp>,
    /// When a calendar rate is used up at its current pace, if that is before it resets (S103).
    /// Absent for tenants and in receipts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_out_at: Option<Timestamp>,
    /// When the window's backoff ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
}

/// A tenant with unfinished work or an open window: an item of `GET /v1/quotas/{id}/tenants`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TenantUsage {
    /// The tenant.
    pub tenant: String,
    /// Its jobs in `starting` and `active`.
    pub running: u64,
    /// Its waiting jobs and takes.
    pub queued: u64,
    /// One entry per rate of `per_tenant`, in the order of the definition.
    pub rates: Vec<RateUsage>,
    /// When its own backoff ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
}

/// The body of `POST /v1/quotas/{id}/take`, which charges all rates or none (S86).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a take: an object")]
#[non_exhaustive]
pub struct QuotaTake {
    /// The cost by unit or window id; 1 by default (S81).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 1>"
    )]
    pub cost: BTreeMap<String, u64>,
    /// The tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The priority; 0 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// Makes this many identical takes, of which as many as fit are granted. Not with a timeout (S114).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, TAKE_COUNT_MAX>"
    )]
    #[schema(minimum = 1, maximum = 1000)]
    pub count: Option<u32>,
}

/// The query of `POST /v1/quotas/{id}/take`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TakeQuery {
    /// How long the take may wait its turn, in seconds; 0 by default. A timeout returns 429.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, WAIT_S_MAX>"
    )]
    pub timeout_s: Option<u64>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The body of `POST /v1/quotas/{id}/charge`, which records usage even beyond the limit (S86).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a charge: an object")]
#[non_exhaustive]
pub struct QuotaCharge {
    /// The cost by unit or window id; 1 by default (S81).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 1>"
    )]
    pub cost: BTreeMap<String, u64>,
    /// The tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// The response to a successful take or charge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaReceipt {
    /// The quota's name.
    pub quota: String,
    /// The quota's usage when the response was built.
    pub usage: QuotaUsage,
    /// How many takes were granted, if the request had a `count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted: Option<u32>,
}

fn queue_default() -> u64 {
    QUEUE_DEFAULT
}

pub(crate) fn unit_default() -> String {
    UNIT_DEFAULT.to_owned()
}
