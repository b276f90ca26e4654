//! Read-only predictions: why a job waits, when it will start, and dry runs.

pub mod batch_dry_run;
mod contention;
mod dry_run;
mod forecast;
mod gate_views;
mod openings;
mod prediction;
pub mod report;
mod retry_after;
mod why;
