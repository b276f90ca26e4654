//! Spreads the starts of a quota's rate evenly over time (S134, S135). Stored since format 4.
//!
//! A *pace* is a token bucket with a small burst, which a job must pass besides the rate's window.
//! It *earns* units as time passes, and a job starts once its cost has been earned.
//!
//! A lower count would instead make large jobs oversized, and would compete with an admin's override.

use serde::{Deserialize, Serialize};

use super::legacy::vendor::Vendor;
use super::rate::{Rate, supply_us};
use super::time::Instant;

/// While nothing waits, a pace saves up the units of this fraction of a window.
const IDLE_CREDIT_DIVISOR: i64 = 20;
/// It begins with this fraction, which covers the delay of a timer.
const FIRST_CREDIT_DIVISOR: i64 = 100;

/// The pace of one shared rate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// The units earned up to this time have been spent.
    pub(crate) spent_until: Instant,
    /// Until when it keeps a backlog from taking the window in one burst.
    pub(crate) shared_until: Instant,
    /// Set only on format 4.
    pub(crate) vendor: Vendor,
}

impl Pace {
    /// From this time on, it has no effect.
    pub(crate) fn until(&self) -> Instant {
        self.vendor.limit().map_or(self.shared_until, |limit| {
            limit.until.max(self.shared_until)
        })
    }

    /// The units that one window earns.
    fn count(&self, rate: &Rate) -> u64 {
        self.vendor
            .limit()
            .map_or(rate.count, |limit| limit.count.min(rate.count))
            .max(1)
    }

    fn earning_us(&self, rate: &Rate, units: u64) -> i64 {
        let time_us = supply_us(units, self.count(rate), rate.length_us());
        i64::try_from(time_us).unwrap_or(i64::MAX)
    }

    /// When it allows a start of this cost.
    pub(crate) fn opens_at(&self, rate: &Rate, cost: u64) -> Instant {
        if cost == 0 {
            return Instant::EPOCH;
        }
        self.spent_until
            .plus_us(self.earning_us(rate, cost))
            .min(self.until())
    }

    /// The largest cost that it allows at this time. `None` means any.
    pub(crate) fn credit(&self, rate: &Rate, at: Instant) -> Option<u64> {
        let units = at.since_us(self.spent_until) as u128 * u128::from(self.count(rate))
            / rate.length_us() as u128;
        (at < self.until()).then(|| u64::try_from(units).unwrap_or(u64::MAX))
    }

    /// Discards the saved units.
    pub(crate) fn restart(&mut self, rate: &Rate, now: Instant) {
        self.spent_until = self
            .spent_until
            .max(now.plus_us(-rate.length_us() / FIRST_CREDIT_DIVISOR));
    }

    /// While a job waits for the rate, what has been earned for it must not lapse.
    pub(crate) fn spend(&mut self, rate: &Rate, cost: u64, is_awaited: bool, now: Instant) {
        let (cost_us, length_us) = (self.earning_us(rate, cost), rate.length_us());
        let credit_us = if is_awaited {
            length_us
        } else {
            length_us / IDLE_CREDIT_DIVISOR
        };
        let from = self.spent_until.max(now.plus_us(-credit_us.max(cost_us)));
        self.spent_until = from.plus_us(cost_us).min(now.plus_us(length_us));
    }

    pub(crate) fn refund(&mut self, rate: &Rate, units: u64) {
        self.spent_until = self.spent_until.plus_us(-self.earning_us(rate, units));
    }
}
