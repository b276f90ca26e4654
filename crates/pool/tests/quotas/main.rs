//! Examples of the rules for costs, backoffs and tenants (S62–S73). The model covers their
//! combinations.

#![expect(clippy::expect_used, reason = "a failed expectation fails the test")]

mod backoffs;
mod costs;
mod harness;
mod tenants;
