//! Named quotas: their definitions, tenants, plans, credits, overrides and backoffs.
//!
//! Takes and charges are in `handlers::takes`, and reports in `handlers::usage`.

pub(crate) mod backoffs;
pub(crate) mod credits;
pub(crate) mod declarations;
pub(crate) mod definitions;
mod hidden;
pub(crate) mod overrides;
pub(crate) mod plans;
pub(crate) mod tenants;
