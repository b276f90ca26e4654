//! Examples of the rules for costs, backoffs and tenants (S62–S73). The model covers their
//! combinations.

mod backoffs;
mod borrowing;
mod costs;
mod counted_takes;
pub(crate) mod harness;
mod holders;
mod limit_overrides;
mod named;
mod rate_order;
mod tenants;
