//! Arithmetic on dates of the Gregorian calendar, which needs no time zone.

use serde::{Deserialize, Serialize};

use crate::model::time::{SECOND_US, civil_from_days};

pub(crate) const DAY_US: i64 = 86_400 * SECOND_US;

/// Days since 1970-01-01.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Date(pub(crate) i64);

impl Date {
    /// The month that contains it if months begin on the day `starts_on`, counted from the year 0.
    pub(crate) fn month(self, starts_on: u8) -> i64 {
        let (year, month, _) = civil_from_days(self.0);
        let month = year * 12 + month - 1;
        month - i64::from(self < Date::start_of(month, starts_on))
    }

    /// The day `starts_on` of a month, or the last day of a shorter one.
    pub(crate) fn start_of(month: i64, starts_on: u8) -> Date {
        let last = first_of(month + 1) - 1;
        Date(last.min(first_of(month) + i64::from(starts_on.max(1)) - 1))
    }
}

/// Years begin in March here, so that a leap day comes last.
fn first_of(month: i64) -> i64 {
    let (year, month) = ((month - 2).div_euclid(12), (month - 2).rem_euclid(12));
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 - 719_468
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_begin_on_their_day_or_the_last() {
        for date in (0..50_000).map(Date) {
            let (_, _, day) = civil_from_days(date.0);
            let is_last = civil_from_days(date.0 + 1).2 == 1;
            for starts_on in [1, 15, 29, 31] {
                let begins = day == i64::from(starts_on) || (is_last && day < starts_on.into());
                let start = Date::start_of(date.month(starts_on), starts_on);
                assert_eq!(start == date, begins, "{date:?} {starts_on}");
                assert!((0..31).contains(&(date.0 - start.0)));
            }
        }
    }
}
