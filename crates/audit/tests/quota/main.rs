//! Small good and bad histories for each invariant of costs, backoff and tenants.

#![expect(clippy::unwrap_used, reason = "these are tests")]

mod backoff;
mod builder;
mod cost;
mod settlement;
mod tenants;
