//! Read-only predictions: why a job waits, when it will start, and dry runs.
//!
//! The public methods of `ClusterState` are in [`api`], and delegate to the types below. Each type may call those
//! below it in the table. Only `DryRunner` knows `ClusterState`.
//!
//! | Type | Computes | Files |
//! |---|---|---|
//! | `DryRunner` | The result of a submission, batch or reset | [`dry_run`], [`batch_dry_run`], [`partial_copy`] |
//! | `EditPreview` | The effect of editing or resetting a quota | [`edits`] |
//! | `Predictor` | Why one job waits, and its earliest start | [`prediction`], [`why`], [`gate_views`] |
//! | `Estimator` | Drain times and likely starts | [`estimate`], [`outlook`] |
//! | `Backlog` | The work that precedes a job | [`backlog`], [`workload`], [`supply`] |
//! | `RetryAdvisor` | Denials, `Retry-After` and `RateLimit` | [`retry_after`], [`scarcest_rate`] |
//! | `Conditions` | All reasons why work is held up or at risk | [`condition`], [`events`], [`reason`] |
//! | `LimitReader` | The limits in effect, and possible refunds | [`limits`], [`settlements`] |
//! | `Stalls` | What holds up the next job | [`stall`], [`holdup`] |
//! | `Forecaster` | When each gate of a job is open | [`openings`], [`forecast`] |
//! | `Contention` | Which other jobs compete with a job | [`contention`] |
//!
//! The results are data, not text. The server drops the limits and reasons that a key may not see, and then
//! grades and words the rest (`convert/reasons.rs`). The CLI and the dashboard only print that.

mod api;
mod backlog;
pub mod batch_dry_run;
mod condition;
mod contention;
mod dry_run;
mod edits;
mod estimate;
mod events;
mod forecast;
mod gate_views;
pub(crate) mod holdup;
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
