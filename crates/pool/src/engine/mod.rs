//! State transitions. Every change starts at [`Pool::apply`](crate::Pool::apply).

pub(crate) mod admission;
mod apply;
mod attempts;
mod audit;
mod completion;
pub(crate) mod context;
mod definitions;
pub(crate) mod gates;
mod idempotency;
mod invariants;
mod launch;
mod leases;
mod memory;
mod overrides;
pub(crate) mod params;
mod rates;
mod refunds;
pub(crate) mod resolve;
pub(crate) mod restore;
mod retention;
mod scheduler;
mod scopes;
mod servers;
mod start;
mod takeover;
mod timers;
mod waiter_classes;
