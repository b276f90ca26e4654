//! The operations on a pool with only a rate limit are linearizable.
//!
//! > S38: An acknowledged write is never lost while a majority of disks survives. S39: A start is
//! > never counted twice. S40: A retried request takes effect once.

use std::collections::BTreeMap;

use crate::history::History;
use crate::linearizability::{self, Verdict};
use crate::rate_model::Operation;
use crate::report::{Invariant, Report};

pub(super) fn check(history: &History, report: &mut Report) {
    let mut by_pool: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        by_pool.entry(&operation.pool).or_default().push(operation);
    }
    let mut violations = Vec::new();
    for (pool, operations) in by_pool {
        report.counts.operations += operations.len() as u64;
        for (operation, highest) in linearizability::stale_responses(&operations) {
            violations.push(format!(
                "{pool}: {:?} at {} saw a state older than entry {highest}, which \
                 was seen before",
                operation.ask, operation.sent_us
            ));
        }
        let Some(rate_pool) = history.rate_pools.get(pool) else {
            violations.push(format!("{pool}: no rate was recorded"));
            continue;
        };
        match linearizability::search(rate_pool.rate, &operations) {
            Verdict::Linearizable => {}
            Verdict::Undecided => report.counts.undecided += 1,
            Verdict::NotLinearizable { ordered, stuck } => violations.push(format!(
                "{pool}: {} operations are not linearizable: after {ordered} of them, \
                 no order fits {:?} of {} with response {:?}",
                operations.len(),
                stuck.ask,
                stuck.sent_us,
                stuck.answer
            )),
        }
    }
    for violation in violations {
        report.violate(Invariant::Linearizable, violation);
    }
}
