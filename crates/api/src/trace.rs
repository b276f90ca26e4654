//! W3C trace context (S61).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The request header that carries the caller's trace context. An invalid value is ignored.
pub const TRACEPARENT: &str = "traceparent";

/// Further fields of a `PollAnswer`, in the same JSON object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct PollTraces {
    /// The `traceparent` of each job that this poll confirmed and that has one, by job id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub traceparents: BTreeMap<String, String>,
}
