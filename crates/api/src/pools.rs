//! Pools, their windows, and overrides.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::condition::Condition;
use crate::flow::{Flow, PoolStatus};
use crate::limits::{Align, Style};
use crate::named_quotas::Period;
use crate::pauses::PauseView;
use crate::time::Timestamp;
use crate::warnings::EditWarning;
use crate::{bounds, integer};

/// A pool in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "PoolView")]
#[schema(as = PoolView)]
#[non_exhaustive]
pub struct Pool {
    /// The id (S9): `cap:KEY`, `node:NODE@JOB`, `event:ID` or `job:ID`.
    pub id: String,
    /// Its jobs in `starting` and `active`.
    pub running: u64,
    /// Its jobs in `queued`.
    pub waiting: u64,
    /// Its jobs in `delayed`.
    pub delayed: u64,
    /// The effective limits of the queue's head, or else of the pool's latest job.
    pub limits: LimitsInForce,
    /// The head of the queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head: Option<String>,
    /// The gate that blocks the head.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<Gate>,
    /// The override, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub r#override: Option<Override>,
    /// The open window, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
    /// When the pool's backoff ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// The number of tenants with queued jobs; absent if there are none (S69).
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub tenants: u64,
    /// The quota that governs the pool. `limits.rate` and `window` are then its first rate (S80).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// What `limits.rate` counts, if a quota governs the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The calendar period of `limits.rate`, whose `window_s` is then nominal (S83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// Whether the head waits for its tenant's own `max`, which `waits_for` shows as `slot` (S84).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits_for_tenant_slot: bool,
    /// Its state in one word (S105).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<PoolStatus>,
    /// The reason for a status other than `ok`, for humans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status_detail: Option<String>,
    /// Its arrivals, starts and time to drain. Absent while it is quiet, and for a `job:` pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<Flow>,
    /// Its worker jobs that failed in the last 24 hours and were not rerun.
    #[serde(default, skip_serializing_if = "integer::is_zero")]
    pub recent_failures: u64,
    /// The events of its unfinished jobs, by id; at most 16.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
    /// Whether `events` may be incomplete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_events: bool,
    /// The earliest start of the head. Absent if time alone cannot unblock it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_start_at: Option<Timestamp>,
    /// The first queued job that has no tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub head_without_tenant: Option<String>,
    /// Its status with typed reasons, which supersedes `status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Its own pause (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
}

/// A pool's effective limits, including overrides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LimitsInForce {
    /// Maximum concurrent jobs; absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<u64>,
    /// Maximum queued jobs; absent without a queue limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<u64>,
    /// The rate limit, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RateInForce>,
}

/// An effective rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RateInForce {
    /// Maximum starts per window.
    pub count: u64,
    /// Length of the window in seconds.
    pub window_s: u64,
    /// The rate limit algorithm.
    pub style: Style,
    /// Where a fixed window begins; absent for the other styles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub align: Option<Align>,
    /// Capacity of a token bucket; absent for the other styles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
}

/// What a queue's head waits for (S20).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "gate", rename_all = "snake_case")]
pub enum Gate {
    /// A slot of its pool.
    Slot,
    /// The pool's rate limit.
    Window,
    /// A rate bucket.
    Rate {
        /// The bucket's id: `rate:KEY`.
        id: String,
    },
    /// A worker with free capacity.
    Server,
}

/// An active window or bucket (S30).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "WindowView")]
#[schema(as = WindowView)]
#[non_exhaustive]
pub struct Window {
    /// The pool's id, `rate:KEY`, or `quota:NAME/…` for a further rate of a quota (S78).
    pub id: String,
    /// The event; null if the pool or bucket is shared.
    pub event: Option<String>,
    /// Starts counted; whole tokens for a token bucket.
    pub count: u64,
    /// Maximum starts; the burst for a token bucket.
    pub max: u64,
    /// The effective length in seconds.
    pub window_s: u64,
    /// The rate limit algorithm.
    pub style: Style,
    /// When a fixed window ends, a sliding window empties or a token bucket is full. Null if that
    /// never happens, as when an override stops the refill.
    pub expires_at: Option<Timestamp>,
    /// Milliseconds until `expires_at`.
    pub expires_in_ms: Option<u64>,
    /// When the next start of cost 1 is allowed, taking override expiry into account. A past time
    /// means now; null means never under the current limits.
    pub next_at: Option<Timestamp>,
    /// The override, or null.
    pub r#override: Option<Override>,
    /// Whether some jobs in the pool have different settings than the open window (S26).
    pub settings_differ: bool,
    /// When its backoff ends (S66).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_until: Option<Timestamp>,
    /// The quota to which it belongs (S78).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// What `count` and `max` count, if it belongs to a quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// Its calendar period. `window_s` is then nominal (S83).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub period: Option<Period>,
    /// The tenant, if it is a per-tenant rate (S84).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The status of its pool or bucket (S105). Absent inside a pool or gate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<PoolStatus>,
    /// Its status with typed reasons, which supersedes `status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
}

/// An override of a pool or `rate:KEY` (S33): the body of `PUT /v1/overrides/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an override: an object")]
pub struct Override {
    /// Replaces the rate and the burst; 0 blocks all jobs that use the rate limit.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::COUNT_MAX }>"
    )]
    pub count: Option<u64>,
    /// Replaces the window length, in seconds.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::WINDOW_S_MAX }>"
    )]
    pub window_s: Option<u64>,
    /// Replaces the concurrency limit; 0 pauses the pool. Not allowed for buckets.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::AMOUNT_MAX }>"
    )]
    pub amount: Option<u64>,
    /// When the override expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// The operator's reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl Override {
    /// Describes the expiry and the note: `until it is cleared (the vendor is down)`.
    #[must_use]
    pub fn standing(&self) -> String {
        let until = match self.expires_at {
            Some(at) => format!("until {at}"),
            None => "until it is cleared".to_owned(),
        };
        match &self.note {
            Some(note) => format!("{until} ({note})"),
            None => until,
        }
    }
}

/// Formats as `count 10, window 60 s, until it is cleared`.
impl fmt::Display for Override {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(count) = self.count {
            write!(f, "count {count}, ")?;
        }
        if let Some(window_s) = self.window_s {
            write!(f, "window {window_s} s, ")?;
        }
        if let Some(amount) = self.amount {
            write!(f, "amount {amount}, ")?;
        }
        f.write_str(&self.standing())
    }
}

/// An override and its target: an item of `GET /v1/overrides`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OverrideView {
    /// The pool's id, or `rate:KEY`.
    pub id: String,
    /// The override.
    pub r#override: Override,
}

/// The response to `PUT /v1/overrides/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct OverrideChange {
    /// The pool's id, or `rate:KEY`.
    pub id: String,
    /// The override.
    pub r#override: Override,
    /// Its likely mistakes, such as replacing another override.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
}
