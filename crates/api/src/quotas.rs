//! Costs, backoff, takes and tenants (S62-S72). See `docs/quotas.md`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{COUNT_MAX, LONG_BACKOFF_S_MAX, WINDOW_S_MAX};
use crate::integer;
use crate::limits::Style;
use crate::pauses::PauseView;
use crate::pools::Gate;
use crate::time::Timestamp;

/// Replaces the exit code 0 of a throttled attempt that does not run again (S67).
pub const CODE_THROTTLED: u8 = 75;

/// Reports that a vendor throttled an attempt (S67).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `retry_after_s`")]
#[non_exhaustive]
pub struct Throttled {
    /// The length of the backoff in seconds. Any number is accepted: it is rounded up, and clamped
    /// to between 1 second and the longest backoff of the cluster's format.
    #[serde(deserialize_with = "integer::clamped::<_, 1, LONG_BACKOFF_S_MAX>")]
    #[schema(value_type = f64)]
    pub retry_after_s: u64,
    /// The window that backs off. Defaults to all of the job's windows, or else its pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
    /// Backs off only the job's tenant in its quota, if it has both. This replaces `window`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenant: bool,
}

impl Throttled {
    /// Backs off all of the job's windows for `retry_after_s` seconds.
    #[must_use]
    pub fn new(retry_after_s: u64) -> Self {
        Self {
            retry_after_s,
            window: None,
            tenant: false,
        }
    }

    /// Backs off only this window.
    #[must_use]
    pub fn with_window(mut self, window: impl Into<String>) -> Self {
        self.window = Some(window.into());
        self
    }
}

/// The body of `POST /v1/windows/{id}/backoff` (S66).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `for_s`")]
#[non_exhaustive]
pub struct BackoffRequest {
    /// Seconds for which nothing starts. A backoff that ends later stays in effect.
    #[serde(deserialize_with = "integer::number::<_, _, 1, LONG_BACKOFF_S_MAX>")]
    pub for_s: u64,
}

impl BackoffRequest {
    /// Stops starts for at least `for_s` seconds.
    #[must_use]
    pub fn new(for_s: u64) -> Self {
        Self { for_s }
    }
}

/// An active backoff (S66).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct BackoffView {
    /// The pool's id, or `rate:KEY`.
    pub id: String,
    /// When it ends.
    pub until: Timestamp,
    /// Milliseconds until it ends.
    pub remaining_ms: u64,
    /// The API key that set its end, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The quota that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The tenant, if it concerns only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

impl BackoffView {
    /// Describes a backoff.
    #[must_use]
    pub fn new(id: String, until: Timestamp, remaining_ms: u64) -> Self {
        Self {
            id,
            until,
            remaining_ms,
            key: None,
            quota: None,
            tenant: None,
        }
    }
}

/// The body of `POST /v1/rates/{key}/take`: a bucket's settings, as in a `rate` limit (S72).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `count` and `per_seconds`"
)]
#[non_exhaustive]
pub struct TakeRequest {
    /// Maximum units per window.
    #[serde(deserialize_with = "integer::number::<_, _, 1, COUNT_MAX>")]
    pub count: u64,
    /// Length of the window in seconds.
    #[serde(deserialize_with = "integer::number::<_, _, 1, WINDOW_S_MAX>")]
    pub per_seconds: u64,
    /// The rate limit algorithm; `fixed`, aligned to UTC, by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Capacity of a token bucket; the count by default. For `token_bucket` only.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, COUNT_MAX>"
    )]
    pub burst: Option<u64>,
    /// The units to take; 1 by default.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, COUNT_MAX>"
    )]
    pub cost: Option<u64>,
}

impl TakeRequest {
    /// Takes one unit from a bucket that allows `count` every `per_seconds` seconds.
    #[must_use]
    pub fn new(count: u64, per_seconds: u64) -> Self {
        Self {
            count,
            per_seconds,
            style: None,
            burst: None,
            cost: None,
        }
    }

    /// Sets the rate limit algorithm.
    #[must_use]
    pub fn with_style(mut self, style: Style) -> Self {
        self.style = Some(style);
        self
    }

    /// Sets the capacity of a token bucket.
    #[must_use]
    pub fn with_burst(mut self, burst: u64) -> Self {
        self.burst = Some(burst);
        self
    }

    /// Sets the units to take.
    #[must_use]
    pub fn with_cost(mut self, cost: u64) -> Self {
        self.cost = Some(cost);
        self
    }
}

/// The response to a successful take.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TakeView {
    /// The bucket's id: `rate:KEY`.
    pub id: String,
    /// The units that were taken.
    pub cost: u64,
    /// The units that were left when the response was built.
    pub remaining: u64,
}

impl TakeView {
    /// Describes a successful take.
    #[must_use]
    pub fn new(id: String, cost: u64, remaining: u64) -> Self {
        Self {
            id,
            cost,
            remaining,
        }
    }
}

/// A tenant's queue in a pool: an item of `GET /v1/pools/{id}/tenants` (S69).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TenantView {
    /// The tenant.
    pub tenant: String,
    /// Its jobs in `queued`.
    pub waiting: u64,
    /// The head of its queue.
    pub head: String,
    /// The gate that blocks the head.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<Gate>,
    /// Whether that gate is the tenant's own `max`, which `waits_for` shows as `slot` (S84).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_tenant_slot: bool,
    /// Its own pause in the pool's quota (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
}

impl TenantView {
    /// Describes a tenant's queue.
    #[must_use]
    pub fn new(tenant: String, waiting: u64, head: String, waits_for: Option<Gate>) -> Self {
        Self {
            tenant,
            waiting,
            head,
            waits_for,
            waits_for_tenant_slot: false,
            pause: None,
        }
    }
}
