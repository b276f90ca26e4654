//! The released forms of pools and windows.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::optional;
use crate::limits::Style;
use crate::pools::{Gate, LimitsInForce, Override, Pool, Window};
use crate::time::Timestamp;

/// A pool in a response.
///
/// Superseded by [`Pool`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PoolView {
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
    pub window: Option<WindowView>,
}

/// An active window or bucket (S30).
///
/// Superseded by [`Window`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WindowView {
    /// The pool's id, or `rate:KEY`.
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
    /// When the next start is allowed, taking override expiry into account. A past time means now;
    /// null means never under the current limits.
    pub next_at: Option<Timestamp>,
    /// The override, or null.
    pub r#override: Option<Override>,
    /// Whether some jobs in the pool have different settings than the open window (S26).
    pub settings_differ: bool,
}

convert!(PoolView <=> Pool {
    id, running, waiting, delayed, limits, head, waits_for, r#override, window: optional,
});
convert!(WindowView <=> Window {
    id, event, count, max, window_s, style, expires_at, expires_in_ms, next_at, r#override,
    settings_differ,
});
