//! What a vendor says about its own limits, and the effect on a quota (S157–S159).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{COUNT_MAX, LONG_BACKOFF_S_MAX, WINDOW_S_MAX};
use crate::integer;
use crate::named_quotas::unit_default;
use crate::time::Timestamp;

/// One limit from the headers of a vendor's response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object with `limit`")]
pub struct VendorReading {
    /// What the limit counts; `requests` by default.
    #[serde(default = "unit_default")]
    pub unit: String,
    /// The units per window.
    #[serde(deserialize_with = "integer::number::<_, _, 1, COUNT_MAX>")]
    pub limit: u64,
    /// The units that were left.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<u64>,
    /// The time until more are available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reset_ms: Option<u64>,
    /// The vendor's window. By default that of the unit's longest rate of at most a minute. With 0 it is
    /// unknown, and inferred from `reset_ms`.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, WINDOW_S_MAX>"
    )]
    pub per_seconds: Option<u64>,
}

/// Reports that the vendor refused an attempt's call. Refusals of several calls slow the quota (S158).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object")]
pub struct VendorRefusal {
    /// Whether the vendor had refused the same call before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeat: bool,
    /// A delay that is too long to trust from one call. If the next call gets one too, the quota backs off for
    /// the shorter of them, up to a day.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, LONG_BACKOFF_S_MAX>"
    )]
    pub retry_after_s: Option<u64>,
}

/// How far reports have slowed a rate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct VendorLimit {
    /// The vendor's limit for the rate's length. Absent if it is inferred from refusals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// The units per window at which work starts.
    pub count: u64,
    /// When this ends without further reports.
    pub until: Timestamp,
}
