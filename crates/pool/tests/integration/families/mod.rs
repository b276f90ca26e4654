//! Parents, plans, even sharing and following the vendor (S131–S138).

pub(crate) mod backlog;
pub(crate) mod callers;
mod examples;
mod laws;
mod ledger;
mod nesting;
mod shares;
mod slowdowns;
mod targets;

use crate::quotas::harness;

#[test]
fn sharing_and_vendor_targets_are_met() {
    let missed = Vec::from_iter(
        targets::measure(12)
            .into_iter()
            .filter(|figure| !figure.is_met())
            .map(|figure| figure.to_string()),
    );
    assert!(missed.is_empty(), "{missed:?}");
}
