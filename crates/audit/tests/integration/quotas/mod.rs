//! Small valid and invalid histories for each invariant of costs, backoff and tenants.

mod backoff;
mod builder;
mod cost;
mod named;
mod settlement;
mod tenants;
