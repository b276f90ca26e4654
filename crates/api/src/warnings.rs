//! Why an edit may not do what its author expects.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds;
use crate::named_quotas::Quota;

/// The most changes of plan in a [`QuotaCheck`].
pub const PLAN_CHANGES_MAX: usize = 1_000;

/// A likely mistake in an edit that is valid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct EditWarning {
    /// `below_usage`, `tiny_amount`, `similar_unit`, `not_applied`, `unprotected_budget`, `overridden`,
    /// `override_ends`, `leaves_parent`, `parent_queue`, `oversized_job`, `calendar`, `still_held`, `targets`,
    /// `unknown_name`, `replaces_override`, `too_many_units`, `misses_steps` or `other_tenants`. More may follow.
    pub code: String,
    /// For humans. The wording may change.
    pub message: String,
}

impl EditWarning {
    /// Creates a warning.
    #[must_use]
    pub fn new(code: &str, message: String) -> Self {
        Self {
            code: code.to_owned(),
            message,
        }
    }
}

/// The body of `POST /v1/quotas/{id}/check`, which stores nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object with `quota`")]
pub struct QuotaCheck {
    /// The body of a `PUT`. Its revision is ignored.
    pub quota: Quota,
    /// Up to 4 ancestors that will be stored first. With any, conflicts with the cluster's state are not checked.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, 4>"
    )]
    pub ancestors: Vec<Quota>,
    /// Up to 1,000 changes of plan that will follow. The warnings then describe the state after them.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, PLAN_CHANGES_MAX>"
    )]
    pub assignments: Vec<PlanChange>,
}

/// The plan that a tenant will have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
#[serde(deny_unknown_fields, expecting = "an object with `tenant`")]
pub struct PlanChange {
    /// The tenant's name.
    pub tenant: String,
    /// A plan of the checked quota. Without one, the tenant has the `per_tenant` limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

/// The response for a valid definition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct QuotaCheckResult {
    /// Those that the `PUT` would return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
}
