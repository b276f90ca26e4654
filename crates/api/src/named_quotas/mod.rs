//! Named quotas, their usage, and takes and charges (S78-S86).
//!
//! As with events, a `PUT` and its response use the same type, and `revision` works like
//! `If-Match`. A quota that does not exist is `unknown_pool`.

mod take_lists;
mod usage;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{
    self, AMOUNT_MAX, COUNT_MAX, QUOTA_RATES_MAX, RESERVE_PERCENT_MAX, TAKE_COUNT_MAX, WAIT_S_MAX,
    WINDOW_S_MAX,
};
use crate::costs::costs;
use crate::limits::Style;
use crate::priority::Priority;
use crate::{integer, object};

pub use take_lists::{FailedTake, RateLists, TakeResults};
pub use usage::{BillingCalendar, QuotaUsage, RateUsage, TenantMemory, TenantUsage};

/// The queue length of a quota that sets none.
pub const QUEUE_DEFAULT: u64 = 10_000;
/// The largest weight of a plan.
pub const PLAN_WEIGHT_MAX: u64 = 1_000;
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
    /// The quotas that its jobs and takes must also pass. It may have 4 ancestors (S131).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<String>,
    /// Up to 16 named variations of `per_tenant` (S132).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub plans: BTreeMap<String, Plan>,
    /// Each plan's `none`, by the plan's name. Responses have it here, and a request may have it in either place.
    // The Rust client of 0.7.0 cannot read a plan that has a field it does not know.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lifted: BTreeMap<String, Vec<String>>,
    /// Whether reports of the vendor's limits may slow its rates for a while (S134).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow_vendor: bool,
    /// Up to 16 units that it accepts and records although no rate limits them (S149).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub units: Vec<String>,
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
            parents: Vec::new(),
            plans: BTreeMap::new(),
            lifted: BTreeMap::new(),
            follow_vendor: false,
            units: Vec::new(),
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

    /// Moves `lifted` to each plan's `none`.
    #[must_use]
    pub fn with_lifted_in_plans(mut self) -> Self {
        for (name, mut limits) in std::mem::take(&mut self.lifted) {
            if let Some(plan) = self.plans.get_mut(&name) {
                limits.retain(|limit| !plan.none.contains(limit));
                plan.none.extend(limits);
            }
        }
        self
    }

    /// Fills in defaults as a response does, and drops `revision`, `pool` and `usage`. Two quotas
    /// have the same definition if these results are equal.
    #[must_use]
    pub fn normalized(mut self) -> Self {
        self = self.with_lifted_in_plans();
        self.per_tenant.take_if(|it| *it == TenantLimits::default());
        self.units.sort();
        self.plans.values_mut().for_each(|plan| plan.none.sort());
        let of_tenants = self.per_tenant.iter_mut().flat_map(|it| &mut it.rates);
        let of_plans = self.plans.values_mut().flat_map(|plan| &mut plan.rates);
        for rate in self.rates.iter_mut().chain(of_tenants).chain(of_plans) {
            rate.starts_on.take_if(|day| *day == 1);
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

    /// The rates of `per_tenant`, and then those of each plan.
    pub fn tenant_rates(&self) -> impl Iterator<Item = &QuotaRate> {
        let of_plans = self.plans.values().flat_map(|plan| &plan.rates);
        self.per_tenant
            .iter()
            .flat_map(|limits| &limits.rates)
            .chain(of_plans)
    }

    /// The limits of a tenant with this plan, or without one.
    #[must_use]
    pub fn limits_of(&self, plan: Option<&str>) -> TenantLimits {
        let ordinary = self.per_tenant.clone().unwrap_or_default();
        match plan.and_then(|plan| self.plans.get(plan)) {
            Some(plan) => plan.limits_under(&ordinary),
            None => ordinary,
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

/// The limits of each tenant that is assigned to it (S132). It follows those of `per_tenant` that it omits (S226).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "a plan: an object")]
pub struct Plan {
    /// Maximum jobs running at once.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, AMOUNT_MAX>"
    )]
    pub max: Option<u64>,
    /// Maximum waiting jobs and takes.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, AMOUNT_MAX>"
    )]
    pub queue: Option<u64>,
    /// The rates, at most [`QUOTA_RATES_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>")]
    pub rates: Vec<QuotaRate>,
    /// The limits of `per_tenant` that do not apply: `max`, `queue`, or a rate such as `tokens/month` or `requests/1m`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub none: Vec<String>,
    /// Scales each tenant's share of a contended quota; 1 by default.
    #[serde(
        default = "weight_default",
        deserialize_with = "integer::number::<_, _, 1, PLAN_WEIGHT_MAX>"
    )]
    pub weight: u64,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            max: None,
            queue: None,
            rates: Vec::new(),
            none: Vec::new(),
            weight: weight_default(),
        }
    }
}

impl Plan {
    /// Its own limits, and then the `ordinary` ones that it neither has nor lifts.
    #[must_use]
    pub fn limits_under(&self, ordinary: &TenantLimits) -> TenantLimits {
        let follows = |name: &str| self.none.iter().all(|lifted| lifted != name);
        let followed = ordinary.rates.iter().filter(|rate| {
            let name = rate.name();
            follows(&name) && self.rates.iter().all(|own| own.name() != name)
        });
        TenantLimits {
            max: self.max.or(ordinary.max.filter(|_| follows("max"))),
            queue: self.queue.or(ordinary.queue.filter(|_| follows("queue"))),
            rates: self.rates.iter().chain(followed).cloned().collect(),
        }
    }
}

/// The body of `PUT /v1/quotas/{id}/tenants/{tenant}`. It needs `plan`, `no_plan` or `starts_on`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object with `plan`")]
pub struct PlanAssignment {
    /// One of the quota's plans.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub plan: String,
    /// Returns the tenant to the ordinary limits, and keeps its billing day. Not with `plan`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_plan: bool,
    /// The day on which the tenant's months begin, or the last day of a shorter month (S152).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, 31>"
    )]
    pub starts_on: Option<u8>,
    /// Removes the plan or billing day that is absent here, which otherwise keeps its value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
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
    /// The day on which a month begins, or the last day of a shorter one; 1 by default.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, 31>"
    )]
    pub starts_on: Option<u8>,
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
            starts_on: None,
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

    /// Its unit and length, such as `tokens/1m` or `tokens/month`. No two rates of a list have the same.
    #[must_use]
    pub fn name(&self) -> String {
        let Some(seconds) = self.per_seconds else {
            return format!("{}/{}", self.unit, self.period.map_or("?", Period::as_str));
        };
        let mut units = [("d", 86_400), ("h", 3_600), ("m", 60)].into_iter();
        let unit = units.find(|(_, unit_s)| seconds.is_multiple_of(*unit_s));
        let (suffix, unit_s) = unit.unwrap_or(("s", 1));
        format!("{}/{}{suffix}", self.unit, seconds / unit_s)
    }

    /// Takes the count of a rate with the same name, and the options that it sets.
    pub fn update(&mut self, new: &Self) {
        self.count = new.count;
        self.starts_on = new.starts_on.or(self.starts_on);
        self.style = new.style.or(self.style);
        let has_burst = self.style == Some(Style::TokenBucket);
        self.burst = new.burst.or(self.burst.filter(|_| has_burst));
        self.time_zone = new.time_zone.clone().or(self.time_zone.take());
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
    /// Marks the tenant as that of the enclosing job, so that it is ignored if the key may not name it (S224).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenant_inherited: bool,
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
    /// Makes one take for each item, which is its tenant or `null`. Not with `tenant`, `count` or a timeout.
    /// The response then also has the fields of `TakeResults` (S167).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "take_lists::tenants"
    )]
    #[schema(min_items = 1, max_items = 1000)]
    pub tenants: Option<Vec<Option<String>>>,
    /// The costs of those takes by unit or window id, each with one amount for every take. Not with `cost`.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "take_lists::costs"
    )]
    pub costs: BTreeMap<String, Vec<u64>>,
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
    /// Marks the tenant as that of the enclosing job, so that it is ignored if the key may not name it (S224).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenant_inherited: bool,
    /// Identifies the work, in 1 to 128 bytes. `cost` is then its total by unit, which counts once and only in
    /// rates of a day or more (S162).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage_id: Option<String>,
    /// Charges nothing unless a completion or an earlier charge had this `usage_id`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_known: bool,
}

/// The response to a successful take or charge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaReceipt {
    /// The quota's name.
    pub quota: String,
    /// The quota's usage when the response was built.
    pub usage: QuotaUsage,
    /// How many takes were granted, if the request had a `count` or `tenants`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted: Option<u32>,
    /// The costs of a charge with a `usage_id` that counted nowhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn queue_default() -> u64 {
    QUEUE_DEFAULT
}

pub(crate) fn unit_default() -> String {
    UNIT_DEFAULT.to_owned()
}

fn weight_default() -> u64 {
    1
}
