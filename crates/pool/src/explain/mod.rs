//! Read-only predictions: why a job waits, when it will start, and dry runs.

mod backlog;
pub mod batch_dry_run;
mod condition;
mod contention;
mod dry_run;
mod edits;
mod estimate;
mod forecast;
mod gate_views;
pub(crate) mod limits;
mod openings;
pub mod outlook;
mod partial_copy;
mod prediction;
pub(crate) mod reason;
pub mod report;
mod retry_after;
pub(crate) mod scarcest_rate;
mod settlements;
mod stall;
mod supply;
mod why;
mod workload;
