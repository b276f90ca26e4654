//! Spaces out the starts of a quota whose vendor allows less than its rates do (S157–S159). Stored since
//! format 5.
//!
//! Each start closes the quota for an *interval* that depends on its cost. The next job thus waits equally long
//! whatever its own size, and the quota needs no rate of its own. Headers and refusals each set their intervals.

mod readings;
mod refusals;
mod schedule;

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::rate::supply_us;
use super::time::Instant;
use super::time_change::Rewind;

pub(crate) use readings::{OwnRates, ReportedLimit};
pub use refusals::VendorRefusal;
pub(crate) use refusals::{Policy, Refusals};
pub(crate) use schedule::PriorityClass;

/// What a quota has learned from its vendor's responses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slowdown {
    pub(crate) limits: Vec<ReportedLimit>,
    pub(crate) refusals: Refusals,
}

impl Slowdown {
    /// When the next job of this class may start.
    pub(crate) fn opens_at(&self, class: PriorityClass) -> Instant {
        let limits = self.limits.iter().map(|limit| limit.opens_at(class));
        limits.fold(self.refusals.opens_at(class), Instant::max)
    }

    /// Whether a limit of the vendor is used up.
    pub(crate) fn is_stopped(&self, at: Instant) -> bool {
        self.limits.iter().any(|limit| at < limit.stopped_until)
    }

    /// Until when starts are spaced out.
    pub(crate) fn until(&self) -> Instant {
        let limits = self.limits.iter().filter_map(|limit| limit.until);
        limits.fold(self.refusals.until(), Instant::max)
    }

    /// Drops what no longer matters. Returns whether anything is left.
    pub(crate) fn retain_recent(&mut self, now: Instant) -> bool {
        self.limits.retain(|limit| limit.is_recent(now));
        !self.limits.is_empty() || self.refusals.is_recent(now)
    }

    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        self.refusals.rewind(rewind);
        for limit in &mut self.limits {
            limit.rewind(rewind);
        }
    }
}

/// How long a start of this many units delays the next one: their supply time, but at most a window.
pub(crate) fn start_interval_us(units: u64, count: u64, length_us: i64) -> i64 {
    let time_us = supply_us(units, count, length_us);
    time_us.min(length_us.unsigned_abs()).cast_signed()
}
