//! Checks costs, settlement, backoff and tenants (S62 to S72).
//!
//! These rules depend on the order of commands in the log, so every instant here is a committed
//! timestamp in microseconds, never a client's clock. A command whose timestamp is not known exactly
//! has a [`Span`]. An invariant fails only if it fails for every timestamp in every span and for
//! both results of every unknown outcome.
//!
//! Named quotas have their own records, in [`named`].
//!
//! # Caveats
//!
//! - A window must keep one [`Quota`] for the whole history, without resets or overrides.
//! - The jobs of a pool must have the same executor, targets and weight, and no submission delay.
//! - Admitting too little is not a violation, so an overrun that is charged twice goes unnoticed.
//! - A token bucket must stay below its maximum debt (S65).
//! - The time is at least quadratic in the number of starts.

mod attempts;
mod history;
mod invariants;
pub mod named;
mod report;
mod usage;

pub use history::{
    Backoff, Clear, Completion, Disposition, History, Job, JobEnd, Quota, Span, Start, Style, Take,
    Throttle,
};
pub use invariants::check;
pub use report::{Counts, Invariant, Report, Violation};
