//! Named quotas (S78–S86, S90).
//!
//! A quota is a pool whose limits come from its row instead of its jobs. Its rates are ordinary
//! windows and its heads are managed heads, so the scheduler has no other code for it.

mod borrowing;
mod calendars;
mod confinement;
mod definitions;
mod overrides;
mod uses;
mod windows;
