//! Named quotas (S78–S86, S90).
//!
//! A quota is a pool whose limits come from its row instead of its jobs. Its rates are ordinary
//! windows, and its heads are managed heads, ranked by what their tenants have been charged.

mod borrowing;
mod calendars;
mod confinement;
mod controls;
mod deadlocks;
mod definitions;
mod limit_overrides;
mod loans;
mod overrides;
mod paces;
mod plans;
mod preparation;
mod receipts;
mod recount;
mod slowdowns;
mod take_batches;
mod tenants;
mod uses;
mod windows;
