//! No window admits more units than its rate.
//!
//! > S62: A rate is open for a job if the window has that many units left. S65: A surplus returns
//! > only to the window that was charged. S72: A take is charged like a start.
//!
//! Each start counts with the least that it can have cost in the end. A refund or surplus that
//! returns twice, or to a later window, therefore shows here as an admission over the rate.

use std::collections::BTreeSet;

use crate::quota::history::Quota;
use crate::quota::report::{Invariant, Report};
use crate::quota::usage::{Charge, Kind, excesses};

/// Returns the admissions that it reported.
pub(super) fn check(
    window: &str,
    quota: &Quota,
    charges: &[Charge],
    report: &mut Report,
) -> BTreeSet<String> {
    let mut lowest = charges.to_vec();
    lowest.retain(|charge| charge.kind != Kind::Overrun);
    for charge in &mut lowest {
        if let Some((_, when)) = &mut charge.returned {
            when.earliest_us = charge.when.earliest_us;
        }
    }
    let mut reported = BTreeSet::new();
    for (admission, units) in excesses(quota, &lowest) {
        let what = format!("{window}: {admission} exceeded the rate by {units} units");
        report.violate(Invariant::Cost, what);
        reported.insert(admission.to_owned());
    }
    reported
}
