//! What a vendor's headers say about its limits (S134, S159).

use alloc::boxed::Box;
use alloc::format;

use serde::{Deserialize, Serialize};

use super::named_quota::RATES_MAX;
use super::time::Instant;
use crate::model::id::check_unit;
use crate::model::limits::{COUNT_MAX, InvalidField, WINDOW_S_MAX, within};

/// The `per_seconds` of a reading whose window is not known (S159).
pub(crate) const WINDOW_UNKNOWN: u64 = 0;

/// What one response said about one of the vendor's limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorReading {
    /// What the limit counts.
    pub unit: Box<str>,
    /// The units per window.
    pub limit: u64,
    /// The units that were left.
    pub remaining: Option<u64>,
    /// The time until more are available.
    pub reset_ms: Option<u64>,
    /// The window, if the vendor names it. With 0, it is inferred from `reset_ms`.
    pub per_seconds: Option<u64>,
}

/// How far a rate is slowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorLimit {
    /// The vendor's limit for the rate's length, unless only refusals are known.
    pub limit: Option<u64>,
    /// The units per window at which jobs start.
    pub count: u64,
    /// When this ends without further reports.
    pub until: Instant,
}

/// An attempt that has just ended.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) began_at: Instant,
    pub(crate) now: Instant,
    pub(crate) cost: u64,
}

pub(super) fn scale(units: u64, to_us: i64, from_us: i64) -> u64 {
    u64::try_from(u128::from(units) * to_us as u128 / from_us as u128)
        .unwrap_or(u64::MAX)
        .max(1)
}

impl VendorReading {
    /// Validates the readings of one completion.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn check_all(readings: &[Self]) -> Result<(), InvalidField> {
        within("vendor", readings.len() as u64, 0, RATES_MAX as u64)?;
        readings
            .iter()
            .enumerate()
            .try_for_each(|(position, reading)| {
                check_unit("unit", &reading.unit)
                    .and_then(|()| within("limit", reading.limit, 1, COUNT_MAX))
                    .and_then(|()| {
                        within(
                            "per_seconds",
                            reading.per_seconds.unwrap_or(1),
                            WINDOW_UNKNOWN,
                            WINDOW_S_MAX,
                        )
                    })
                    .map_err(|error| error.under(&format!("vendor[{position}]")))
            })
    }

    /// Whether another call of this cost is likely to be refused.
    pub(crate) fn is_used_up(&self, cost: u64) -> bool {
        self.remaining
            .is_some_and(|left| left <= cost.max(self.limit / 50))
    }
}
