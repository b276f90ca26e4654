//! A surplus is not spent before it returns, and an overrun delays later starts.
//!
//! > S65: An overrun is charged now. Later starts wait until the window allows them again. A fixed
//! > window carries nothing over.
//!
//! This repeats the cost check with overruns, and with each surplus at the time of its report.

use std::collections::BTreeSet;

use crate::quota::history::Quota;
use crate::quota::report::{Invariant, Report};
use crate::quota::usage::{Charge, excesses};

/// Skips the admissions that the cost check has `reported`.
pub(super) fn check(
    window: &str,
    quota: &Quota,
    charges: &[Charge],
    reported: &BTreeSet<String>,
    report: &mut Report,
) {
    for (admission, units) in excesses(quota, charges) {
        if !reported.contains(admission) {
            let what = format!("{window}: {admission} exceeded the settled usage by {units} units");
            report.violate(Invariant::Settlement, what);
        }
    }
}
