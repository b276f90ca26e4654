//! Pauses of a quota, tenant, event, pool or bucket (S183).
//!
//! The `{id}` of a pause is a scope ID, such as `cap:vendor` or `event:stock`, or the bare name of a
//! quota, event, capacity key or rate key.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::LONG_BACKOFF_S_MAX;
use crate::condition::Reason;
use crate::integer;
use crate::time::Timestamp;

/// The optional body of `PUT /v1/pauses/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a pause: an object")]
#[non_exhaustive]
pub struct PauseRequest {
    /// The operator's reason. It replaces the note of an earlier pause, unless that one ends later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// Seconds after which the pause ends; by default it has no end. A pause that ends later stays in effect.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, LONG_BACKOFF_S_MAX>"
    )]
    pub for_s: Option<u64>,
    /// Pauses only this tenant of a quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A pause in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct PauseView {
    /// The scope ID.
    pub id: String,
    /// The quota that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The tenant, if it concerns only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The event, if it stops all jobs of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The operator's reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The API key that set it, or `anonymous@ADDRESS`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    /// When it began.
    pub since: Timestamp,
    /// When it ends. Absent if it lasts until it is resumed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// Only in the response to a `PUT`: what the pause may not do as intended.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The response to `DELETE /v1/pauses/{id}`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ResumeView {
    /// The scope ID.
    pub id: String,
    /// What the request ended: `pause`, `backoff` or `override`. More may follow.
    #[serde(default)]
    pub ended: Vec<String>,
    /// What still holds its work, such as the pause of a parent or a spent budget.
    #[serde(default)]
    pub still: Vec<Reason>,
}
