//! Starts never exceed a sliding window (S27) or a token bucket (S28), even when clocks jump and
//! leaders change (F18).

use super::Observations;
use crate::users;
use fermata_pool::outcome::JobStatus;
use std::collections::BTreeMap;

pub(super) fn check(observed: &mut Observations) {
    let starts = observed.confirmed_starts(users::ROLLING);
    let (limit, window_us) = (
        users::ROLLING_RATE,
        i64::from(users::ROLLING_WINDOW_S) * 1_000_000,
    );
    for window in starts.windows(limit as usize + 1) {
        if let [first, .., last] = window
            && last - first < window_us
        {
            observed.violate(format!(
                "{} starts of {} within {} ms: from {first} to {last}",
                window.len(),
                users::ROLLING,
                (last - first) / 1_000
            ));
        }
    }
    let starts = observed.confirmed_starts(users::PACED);
    let refunds = refunds(observed, users::PACED);
    for (at, from) in starts.iter().enumerate() {
        for (count, to) in (1_i64..).zip(&starts[at..]) {
            let refilled = (to - from) * users::PACED_RATE as i64
                / (i64::from(users::PACED_WINDOW_S) * 1_000_000);
            // The bucket may have refilled since an earlier start, and still regains its token (S31).
            let returned = refunds
                .iter()
                .filter(|(started, refunded)| started < from && (from..=to).contains(&refunded));
            if count > (users::PACED_BURST + returned.count() as u64) as i64 + refilled {
                observed.violate(format!(
                    "{count} starts of {} between {from} and {to}",
                    users::PACED
                ));
                return;
            }
        }
    }
}

/// When each of a pool's unconfirmed attempts started, and when it was refunded.
fn refunds(observed: &Observations, pool: &str) -> Vec<(i64, i64)> {
    let (mut unconfirmed, mut refunds) = (BTreeMap::new(), Vec::new());
    for (index, moved) in observed
        .moves()
        .filter(|(_, moved)| moved.job.starts_with(pool))
    {
        let (started, at_us) = (
            unconfirmed.remove(&moved.job),
            observed.entries[&index].1.at.us(),
        );
        match moved.status {
            JobStatus::Starting { .. } => {
                unconfirmed.insert(&moved.job, at_us);
            }
            JobStatus::Active { .. } => {}
            _ => refunds.extend(started.map(|started| (started, at_us))),
        }
    }
    refunds
}
