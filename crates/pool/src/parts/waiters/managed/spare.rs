//! How much of a resource a head needs, and what a hold leaves to later heads (S64, S91, S92).

use crate::model::queue::Rank;
use crate::model::scope::Gate;

/// How much of a resource a head needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Size {
    /// It has no rate in this window, so only a backoff blocks it. At a pool's slots, it is a nested
    /// permit, which passes a hold whenever a slot is free.
    Nothing,
    Units(u64),
}

impl Size {
    pub(crate) const ANY: Size = Size::Units(u64::MAX);

    /// The size at a pool's slots of a job with this concurrency limit. The lower the limit, the
    /// fewer jobs may be running, so the larger the size.
    pub(super) fn of_amount(amount: u32) -> Size {
        match amount {
            0 => Size::Units(0),
            _ => Size::Units((u32::MAX - amount).into()),
        }
    }
}

/// The largest size that passes a hold. With `None`, nothing does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Spare {
    pub(crate) normal: Option<Size>,
    /// For negative priorities, which must leave the quota's reserve unused (S85). At most `normal`.
    pub(crate) low: Option<Size>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Hold {
    pub(crate) holder: Rank,
    pub(crate) gate: Gate,
    /// A cache that may be too high, but never too low for a waiting head.
    pub(crate) spare: Spare,
    /// Whether nested work ignores it (S195).
    pub(crate) yields: bool,
}

impl Hold {
    pub(crate) fn admits(&self, head: Rank, size: Size) -> bool {
        let spare = if head.is_low() {
            self.spare.low
        } else {
            self.spare.normal
        };
        head < self.holder || Some(size) <= spare
    }
}
