//! Starts never exceed a sliding window (S27) or a token bucket (S28), even when clocks jump and
//! leaders change (F18).

use super::Observations;
use crate::users;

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
    for (at, from) in starts.iter().enumerate() {
        for (count, to) in (1_i64..).zip(&starts[at..]) {
            let refilled = (to - from) * users::PACED_RATE as i64
                / (i64::from(users::PACED_WINDOW_S) * 1_000_000);
            if count > users::PACED_BURST as i64 + refilled {
                observed.violate(format!(
                    "{count} starts of {} between {from} and {to}",
                    users::PACED
                ));
                return;
            }
        }
    }
}
