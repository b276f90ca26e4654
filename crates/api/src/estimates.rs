//! Estimated costs, which the leader fits to the limits of a job's quota.
//!
//! A caller that meters a vendor's requests knows what a call may use, but neither which units the quota
//! counts nor its tenant's plan. With `fit`, it sends everything that it knows, and the leader decides.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, COSTS_MAX};
use crate::costs::costs;

/// Marks a submission's `cost` and `cost_max` as estimates. The leader drops the units that the quota does not
/// count, and lowers each cost to the most that one start may take. It keeps `cost_max` for budgets that can hold it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct SubmissionFit {
    /// The cost in shared rates of less than a day, by unit, where the vendor's limiter counts other amounts than its bill.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 0>"
    )]
    pub short_term: BTreeMap<String, u64>,
    /// The part of `cost_max` that is no guess, by unit. It is held instead if a budget is too small for `cost_max`.
    /// If a budget of `microusd` is too small for this too, the submission is rejected.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 0>"
    )]
    pub stated_max: BTreeMap<String, u64>,
    /// The units that the caller cannot count. The submission is rejected if the quota has a rate of one.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, COSTS_MAX>"
    )]
    pub unknown: Vec<String>,
}

/// Has the leader drop the units of a completion's `cost` that the quota does not count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct CompletionFit {
    /// The cost in shared rates of less than a day, by unit.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 0>"
    )]
    pub short_term: BTreeMap<String, u64>,
    /// The vendor may have done more than `cost` says, so the job pays at least its `cost_max` and its estimate in `microusd`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

/// What the leader has found when it fitted a submission's cost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Fitted {
    /// Each unit that the quota or an ancestor defines.
    pub units: BTreeMap<String, UnitLimit>,
    /// The units whose `stated_max` exceeds a whole budget, so that only their cost is held.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreserved: Vec<String>,
}

/// The strongest kind of limit on a unit, in any plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum UnitLimit {
    /// It is only counted.
    Unlimited,
    /// It has a rate without a calendar period.
    Rate,
    /// It has a rate with a calendar period.
    Budget,
}
