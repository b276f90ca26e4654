//! A request is granted at most once, and never if its client was told that it was denied.
//!
//! > S86: Repeating a take charges nothing more. S87: With `confirm`, no takeover requeues a job.

use super::history::History;
use crate::quota::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    for (id, request) in &history.requests {
        let grants = history.grants.iter().filter(|it| it.id == *id).count();
        if grants > 1 {
            report.violate(
                Invariant::GrantedOnce,
                format!("{id} was granted {grants} times"),
            );
        } else if grants == 1 && request.denied.is_some() {
            report.violate(
                Invariant::GrantedOnce,
                format!("{id} was denied, but charged"),
            );
        }
    }
}
