//! What limits a caller, and whether somebody should act (S163).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::named_quotas::{QuotaRate, RateUsage};
use crate::quota_controls::LimitOverride;
use crate::time::Timestamp;

/// The status of a pool, bucket, quota, tenant or event, as the CLI and the dashboard show it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Condition {
    /// That of the first reason, or `ok`.
    pub state: ConditionState,
    /// That of the first reason, or `ok`.
    pub severity: Severity,
    /// The most severe first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<Reason>,
}

/// A condition in one word.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConditionState {
    /// Waiting alone cannot start the next job.
    Blocked,
    /// A budget is used up.
    Spent,
    /// Workers' jobs have failed, or many permits are failing.
    Failing,
    /// A pause, a backoff or an override allows no starts.
    Paused,
    /// A budget, or the memory for tenants, will not last.
    RunningOut,
    /// Work waits for a rate, a slot or a worker.
    Waiting,
    /// A rate is used up, or requests were denied.
    AtLimit,
    /// None of the others.
    #[default]
    Ok,
    /// A value of a newer server.
    #[serde(other)]
    Unknown,
}

/// How urgent a condition is.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    /// Somebody should act.
    Critical,
    /// Somebody should know.
    Warning,
    /// The limits are at work.
    Info,
    /// Nothing is held up.
    #[default]
    Ok,
    /// A value of a newer server.
    #[serde(other)]
    Unknown,
}

/// One reason for a condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Reason {
    /// `pause`, `event_max`, `override`, `backoff`, `oversized`, `no_server`, `spent`, `running_out`, `used_up`, `rate`, `slots`,
    /// `too_costly`, `servers`, `slowed`, `reserved`, `failures`, `denials`, `tenant_memory`, `mixed_limits` or `queue_full`,
    /// and for an event also `disabled`, `last_failed`, `step_unavailable` or `cannot_notify`. More may follow.
    pub code: String,
    /// The state that it alone would give.
    pub state: ConditionState,
    /// The severity that it alone would give.
    pub severity: Severity,
    /// For humans. The wording may change.
    pub message: String,
    /// For humans: what the status shows for it, such as `no_worker`. A condition has one on its first reason,
    /// and on each different one that deserves attention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The ID that has the pause, backoff or override.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// The quota that it concerns, which may be an ancestor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The tenant, if it concerns only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The name of the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<String>,
    /// When it ends, or for `running_out` when the budget is used up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
    /// The number of failures or denials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// The job that lacks a worker, has reserved a gate or has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// That job's targets, if it has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<String>,
}

/// One limit in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LimitUsage {
    /// `max`, `queue` or `rate`.
    pub kind: String,
    /// The kind, or the unit and length of a rate, such as `tokens/1m`.
    pub name: String,
    /// The quota that defines it.
    pub quota: String,
    /// Set for a per-tenant limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The plan that it is part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The rate as it is defined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<QuotaRate>,
    /// What replaces the defined value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub r#override: Option<LimitOverride>,
    /// Set on the shared rate of the quota itself that work waits for, or else on its fullest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scarcest: bool,
    /// Its use. `max` and `queue` have the unit `jobs`.
    #[serde(flatten)]
    pub usage: RateUsage,
}
