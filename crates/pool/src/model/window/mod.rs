//! Rate windows: one interface over the three rate limiting algorithms.
//!
//! A window knows nothing about queues. It works from the time and its effective settings.
//!
//! [`Window`] is the stored form, which format 1 fixed at 32 bits. All arithmetic is done on a
//! wider working copy, the `Meter`. A window is stored as [`Shape::Large`] only while it does not
//! fit.
//!
//! Expiry takes effect immediately (S30), but the row may be swept later, so readers must check for
//! it. Sliding window history is in a separate table, so that a start changes one small row and a
//! closed window can be swept incrementally.

pub(crate) mod carry_over;
mod conversion;
pub mod fixed;
pub(crate) mod history;
pub(crate) mod meter;
pub(crate) mod packed;
pub mod sliding;
pub mod token_bucket;

use crate::model::job::JobNumber;
use crate::model::job_spec::RateSettings;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use alloc::boxed::Box;
use fixed::Fixed;
use meter::{Counter, Meter};
use serde::{Deserialize, Serialize};
use sliding::Sliding;
use token_bucket::TokenBucket;

/// The rate counter of a pool or bucket, from its first start until it expires (S26).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    /// A unique number that is never reused.
    pub number: u64,
    /// The settings of the job that opened the window, or of a newer job that replaced them (S26).
    pub settings: RateSettings,
    /// The newest job, by submission order, that has started in it.
    pub newest: JobNumber,
    /// The counter.
    pub shape: Shape,
}

/// The counter of a window, by style.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// A fixed window (S24, S25).
    Fixed(Fixed),
    /// A sliding window (S27).
    Sliding(Sliding),
    /// A token bucket (S28).
    TokenBucket(TokenBucket),
    /// A window of any style whose numbers do not fit the other variants. Since format 2.
    Large(Box<Large>),
    /// A sliding window that retains its history for a longer length (S89). Since format 3.
    Retaining(Box<Large>, Retention),
}

/// The longer length that a sliding window had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    length_us: i64,
    /// The first charge from this time on ends the retention.
    until: Instant,
}

/// The full settings and counter of a large window.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Large {
    count: u64,
    burst: u64,
    counter: Counter,
}

/// When one more start is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Now.
    Open,
    /// At this time, if nothing else changes.
    At(Instant),
    /// Not through time alone.
    Never,
}

impl Opening {
    /// Delays the opening until a future time, if one is given.
    pub(crate) fn not_before(self, time: Option<Instant>) -> Opening {
        match (self, time) {
            (_, Some(Instant::FOREVER)) => Opening::Never,
            (Opening::Open, Some(time)) => Opening::At(time),
            (Opening::At(at), Some(time)) => Opening::At(at.max(time)),
            (opening, _) => opening,
        }
    }

    /// The time of the opening, which is `now` if it is open.
    pub(crate) fn time(self, now: Instant) -> Option<Instant> {
        match self {
            Opening::Open => Some(now),
            Opening::At(at) => Some(at),
            Opening::Never => None,
        }
    }
}

impl From<&Window> for Meter {
    fn from(window: &Window) -> Meter {
        let mut settings = Rate::from(window.settings);
        let counter = match &window.shape {
            Shape::Fixed(fixed) => Counter::Fixed((*fixed).into()),
            Shape::Sliding(sliding) => Counter::Sliding((*sliding).into()),
            Shape::TokenBucket(bucket) => Counter::TokenBucket((*bucket).into()),
            Shape::Large(large) | Shape::Retaining(large, _) => {
                (settings.count, settings.burst) = (large.count, large.burst);
                large.counter
            }
        };
        Meter {
            number: window.number,
            settings,
            newest: window.newest,
            counter,
            retention: match window.shape {
                Shape::Retaining(_, retention) => Some(retention),
                _ => None,
            },
        }
    }
}

impl From<Meter> for Window {
    fn from(meter: Meter) -> Window {
        let settings = meter.settings.narrow();
        let narrow = match meter.counter {
            _ if Rate::from(settings) != meter.settings => None,
            Counter::Fixed(fixed) => fixed.narrow().map(Shape::Fixed),
            Counter::Sliding(sliding) => sliding.narrow().map(Shape::Sliding),
            Counter::TokenBucket(bucket) => bucket.narrow().map(Shape::TokenBucket),
        };
        let large = || Large {
            count: meter.settings.count,
            burst: meter.settings.burst,
            counter: meter.counter,
        };
        Window {
            number: meter.number,
            settings,
            newest: meter.newest,
            shape: match meter.retention {
                Some(retention) => Shape::Retaining(Box::new(large()), retention),
                None => narrow.unwrap_or_else(|| Shape::Large(Box::new(large()))),
            },
        }
    }
}
