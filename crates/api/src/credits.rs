//! Credits, which add to a budget for its current period only (S151).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, QUOTA_RATES_MAX};
use crate::named_quotas::RateUsage;
use crate::quota_controls::{RateCount, RateName};
use crate::warnings::EditWarning;

/// The body of `POST /v1/quotas/{id}/credits`. A repeat with the same `Idempotency-Key` adds nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a credit: an object with `rates`")]
#[non_exhaustive]
pub struct CreditRequest {
    /// Credits this tenant's budgets instead of the shared ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The budgets by unit and period, each with the `count` to add.
    #[serde(deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>")]
    pub rates: Vec<RateCount>,
    /// The reason, for the audit log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// The body of `POST /v1/quotas/{id}/credits/clear`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `rates`")]
#[non_exhaustive]
pub struct ClearCreditsRequest {
    /// Withdraws this tenant's credits instead of the shared ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The budgets whose credits to withdraw.
    #[serde(deserialize_with = "bounds::list::<_, _, QUOTA_RATES_MAX>")]
    pub rates: Vec<RateName>,
}

/// The budgets that a request for a credit named, as they are afterwards.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CreditView {
    /// The quota.
    pub quota: String,
    /// The tenant, unless the budgets are shared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// One entry per budget, in the order of the request.
    pub rates: Vec<RateUsage>,
    /// Why the credit may not help.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<EditWarning>,
    /// Whether the credit had already been granted under this idempotency key when the request arrived.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
}
