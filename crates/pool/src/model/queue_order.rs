//! Queue order: priority, then submission order (S19).
//!
//! Both are packed into one integer, the job's *order*, which also ranks heads across pools. A
//! queue is a sorted set of these integers.
//!
//! | Bits | An ordinary job | A promoted job (S187) |
//! |---|---|---|
//! | 63–56 | Its priority, inverted | One less |
//! | 55–48 | 0 | 256 minus its level, which puts it just before the ordinary jobs of its priority |
//! | 47–0 | Its ticket | Its ticket |
//!
//! A job's *ticket* is its number, or the ticket of the queued job that it replaced (S189). `Jobs::job_at`
//! finds the job that has an order.

use serde::{Deserialize, Serialize};

use crate::model::job::JobNumber;

/// Bits for the job number: enough for 100,000 submissions per second for 89 years.
const NUMBER_BITS: u32 = 48;
const PRIORITY_SHIFT: u32 = 56;

/// Beyond this many promoted jobs in one lane, the older one goes first.
const LEVEL_MAX: u8 = 127;

/// The job number with which a job competes with other lanes, and its ticket to break ties. A promotion
/// lowers that number, which among a cluster's first jobs takes it below 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Age {
    number: i64,
    pub(crate) ticket: JobNumber,
}

impl Age {
    pub(crate) const MIN: Age = Age {
        number: i64::MIN,
        ticket: JobNumber(0),
    };

    /// The age of a job that was not promoted.
    pub(crate) fn of(ticket: JobNumber) -> Age {
        let number = ticket.0.cast_signed();
        Age { number, ticket }
    }

    /// Its place in submission order. Ages below 0 share the first place, where the lower age wins.
    pub(crate) fn number(self) -> JobNumber {
        JobNumber(self.number.max(0).cast_unsigned())
    }

    /// Whether it goes first without a tie.
    pub(crate) fn is_before(self, other: Age) -> bool {
        self.number < other.number
    }
}

/// The place of a promoted job. Stored since format 6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// From 1. In its lane, a higher level goes first.
    level: u8,
    age: i64,
}

impl Promotion {
    /// A place in front of the order `first` in its lane, and of the head with this age.
    pub(crate) fn ahead_of(first: u64, age: Age) -> Promotion {
        Promotion {
            level: (level_of(first) + 1).min(LEVEL_MAX),
            age: age.number - 1,
        }
    }

    /// The order of its job, given the one that it would have otherwise.
    pub(crate) fn apply(self, order: u64) -> u64 {
        order - (u64::from(self.level) << NUMBER_BITS)
    }

    /// The age of its job, which has this ticket.
    pub(crate) fn age(self, ticket: JobNumber) -> Age {
        let number = self.age;
        Age { number, ticket }
    }
}

/// Higher priorities get lower values.
pub(crate) fn order(priority: i8, ticket: JobNumber) -> u64 {
    let by_priority = (127 - i64::from(priority)).unsigned_abs();
    (by_priority << PRIORITY_SHIFT) | ticket.0
}

/// The lowest order that a job of this priority can have.
pub(crate) fn first_order(priority: i8) -> u64 {
    order(priority, JobNumber(0)).saturating_sub(u64::from(LEVEL_MAX) << NUMBER_BITS)
}

fn level_of(order: u64) -> u8 {
    ((order >> NUMBER_BITS) as u8).wrapping_neg()
}

pub(crate) fn is_promoted(order: u64) -> bool {
    level_of(order) > 0
}

pub(crate) fn priority_of(order: u64) -> i8 {
    (127 - (order >> PRIORITY_SHIFT) as i16 - i16::from(is_promoted(order))) as i8
}

pub(crate) fn ticket_of(order: u64) -> JobNumber {
    JobNumber(order & ((1 << NUMBER_BITS) - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_by_priority_then_number() {
        assert!(order(1, JobNumber(9)) < order(0, JobNumber(1)));
        assert!(order(0, JobNumber(1)) < order(0, JobNumber(2)));
        assert!(order(-100, JobNumber(1)) > order(100, JobNumber((1 << NUMBER_BITS) - 1)));
        for priority in [-100, 0, 100] {
            assert_eq!(priority_of(order(priority, JobNumber(77))), priority);
        }
        assert_eq!(ticket_of(order(-100, JobNumber(77))), JobNumber(77));
    }

    #[test]
    fn each_promotion_precedes_the_last_within_its_priority() {
        for priority in [-100, 0, 100] {
            let mut first = order(priority, JobNumber(1));
            for number in (2..).take(LEVEL_MAX.into()).map(JobNumber) {
                let promotion = Promotion::ahead_of(first, Age::of(number));
                let promoted = promotion.apply(order(priority, number));
                assert!((first_order(priority)..first).contains(&promoted));
                assert_eq!(
                    (priority_of(promoted), ticket_of(promoted)),
                    (priority, number)
                );
                first = promoted;
            }
            assert!(order(priority + 1, JobNumber((1 << NUMBER_BITS) - 1)) < first_order(priority));
        }
    }
}
