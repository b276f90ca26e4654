//! Corrections of the cluster's time (S139). Since format 5.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::calendar::ZoneCalendar;
use crate::model::time::{Instant, Stamp};

/// The time that the cluster is set to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeChange {
    /// The new time.
    pub to: Stamp,
    /// The stored calendars, from the start of the periods that contain the new time.
    pub calendars: Vec<ZoneCalendar>,
}

impl TimeChange {
    /// Creates a change.
    #[must_use]
    pub fn new(to: Stamp, calendars: Vec<ZoneCalendar>) -> Self {
        Self { to, calendars }
    }
}

/// A move of the cluster's time into the past.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rewind {
    pub(crate) from: Instant,
    pub(crate) to: Instant,
}

impl Rewind {
    /// Moves instants so that they keep their distance from the present.
    pub(crate) fn shift<'a>(self, instants: impl IntoIterator<Item = &'a mut Instant>) {
        for at in instants {
            *at = at.plus_us(-self.from.since_us(self.to));
        }
    }
}
