//! The results of fair scheduling (S91–S97), measured in virtual time.
//!
//! The model compares each decision with the rules. These tests check that the rules achieve their
//! purpose: bounded waits, used quota and equal shares.

mod backfill;
pub(crate) mod driver;
mod gates;
mod lanes;
mod ledger;
mod mixed;
mod properties;
mod turns;
mod work;
mod workloads;

/// A short run of `scripts/bench/pool fairness`.
#[test]
fn mixed_workload_meets_its_targets() {
    let figures = mixed::replay(fermata_pool::limits::Style::Sliding, 2);
    assert!(figures.meet_targets(), "{figures}");
}
