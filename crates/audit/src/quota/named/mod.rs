//! Checks one named quota: its limits under edits, periods, tenants, permits and takes (S78 to S87).
//!
//! # Caveats
//!
//! - Jobs must be submitted with `confirm` and never settle, so that no charge is returned.
//! - Edits may change counts, `max` and the reserve, but no rate's unit or window.
//! - A parent's history must have its descendants' requests, and an assignment counts as an edit.
//! - Overrides, resets and token buckets are not modelled.

mod denials;
mod history;
mod limits;
mod once;

pub use history::{Definition, Grant, History, Limits, Rate, Request, Window};

use super::report::Report;

/// Checks the history against every invariant.
#[must_use]
pub fn check(history: &History) -> Report {
    let mut report = Report::default();
    report.counts.edits = history.definitions.len().saturating_sub(1) as u64;
    for (_, request) in history.granted() {
        report.counts.permits += u64::from(!request.is_take);
        report.counts.waits += u64::from(request.is_take && request.has_waited);
    }
    limits::check(history, &mut report);
    once::check(history, &mut report);
    denials::check(history, &mut report);
    report
}
