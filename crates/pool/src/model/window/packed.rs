//! A window in 32 bytes, without the settings that all tenants of a quota share. Since format 4.

use super::Window;
use super::fixed::FixedCounter;
use super::meter::{Counter, Meter};
use super::sliding::SlidingCounter;
use super::token_bucket::TokenBucket;
use crate::model::job::JobNumber;
use crate::model::rate::Rate;
use crate::model::time::Instant;
use alloc::boxed::Box;
use serde::{Deserialize, Serialize};

/// Each variant has the position of its rate in the quota's list, and the window's number. Common
/// fields would leave no padding for the tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Packed {
    Fixed(u32, u64, FixedCounter),
    Sliding(u32, u64, (u64, Instant)),
    TokenBucket(u32, u64, TokenBucket),
    /// A bucket that is very large or in debt, or a sliding window that retains a longer history.
    Full(u32, u64, Box<Window>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PackedWindow(Packed);

impl PackedWindow {
    pub(crate) fn new(rate: u32, meter: Meter) -> Self {
        let number = meter.number;
        let small = match meter.counter {
            _ if meter.retention.is_some() => None,
            Counter::Fixed(fixed) => Some(Packed::Fixed(rate, number, fixed)),
            Counter::Sliding(sliding) => sliding
                .pack()
                .map(|sliding| Packed::Sliding(rate, number, sliding)),
            Counter::TokenBucket(bucket) => bucket
                .narrow()
                .map(|bucket| Packed::TokenBucket(rate, number, bucket)),
        };
        Self(small.unwrap_or_else(|| Packed::Full(rate, number, Box::new(meter.into()))))
    }

    pub(crate) fn meter(&self, settings: Rate) -> Meter {
        let (number, counter) = match &self.0 {
            Packed::Fixed(_, number, fixed) => (*number, Counter::Fixed(*fixed)),
            Packed::Sliding(_, number, sliding) => {
                (*number, Counter::Sliding(SlidingCounter::unpack(*sliding)))
            }
            Packed::TokenBucket(_, number, bucket) => {
                (*number, Counter::TokenBucket((*bucket).into()))
            }
            Packed::Full(.., window) => return Meter::from(&**window),
        };
        Meter {
            number,
            settings,
            newest: JobNumber(0),
            counter,
            retention: None,
        }
    }

    pub(crate) fn rate(&self) -> usize {
        let (Packed::Fixed(rate, ..)
        | Packed::Sliding(rate, ..)
        | Packed::TokenBucket(rate, ..)
        | Packed::Full(rate, ..)) = self.0;
        rate as usize
    }

    /// The window's number, if it can have history rows.
    pub(crate) fn history_key(&self) -> Option<u64> {
        match self.0 {
            Packed::Sliding(_, number, _) | Packed::Full(_, number, _) => Some(number),
            Packed::Fixed(..) | Packed::TokenBucket(..) => None,
        }
    }

    pub(crate) fn is_small(&self) -> bool {
        !matches!(self.0, Packed::Full(..))
    }
}
