//! Checks a cluster's behaviour against the history that its clients and workers observed.
//!
//! Clients record their requests and responses. Workers record when each attempt began and ended,
//! along with its committed start. The checker trusts none of the cluster's counters. Records are
//! JSON lines ([`Record`]), so each process can write its own file and be killed at any time. A
//! [`History`] is read from all the files, and [`check`] tests it against the invariants. Each
//! invariant has a file in `invariants/` that quotes its rule.
//!
//! Operations on a pool with only a rate limit, a [`Ration`], are also checked for linearizability.
//!
//! Costs, settlement, backoff and tenants have their own records and invariants, in [`quota`].
//!
//! The checker depends on neither the pool crate nor a clock, so a history always gives the same
//! report.
//!
//! # Caveats
//!
//! - Begin and end times are compared across workers, so their clocks must agree, as they do on one
//!   machine. Committed start times come from the cluster and are not affected.
//! - An execution that ends before it begins, because its worker's clock was set back, has zero
//!   length.
//! - A pool's expected windows apply to the whole history. A reset or an override must be expressed
//!   as window boundaries.
//! - Only fixed windows are checked. [`quota`] checks the other styles and shared `rate` buckets.
//! - Workers record only confirmed attempts. Queue order is therefore checked by first attempts,
//!   and a job whose first attempt was requeued is skipped.

#![forbid(unsafe_code)]

mod history;
mod invariants;
mod linearizability;
pub mod quota;
mod rate_model;
mod record;
mod report;
pub mod schedules;

pub use history::{Contradiction, History, HistoryError};
pub use invariants::check;
pub use linearizability::STEPS_MAX;
pub use rate_model::{Answer, Answered, Ask, Operation, Ration};
pub use record::{
    Begin, Disturbed, End, Ended, Expectation, JobRequest, LogPlace, Lost, LostReason, Rate,
    Record, SubmissionPlace, Windows,
};
pub use report::{Counts, Invariant, Overlap, PoolCounts, Report, Violation};
