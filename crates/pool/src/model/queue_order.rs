//! Queue order: priority, then launch order (S19).
//!
//! Both are packed into one integer, the job's *order*, which also ranks heads across pools. A
//! queue is a sorted set of these integers.

use crate::model::job::{Job, JobNumber};

/// Bits for the job number: enough for a million launches per second for 2,000 years.
const NUMBER_BITS: u32 = 56;

pub(crate) fn order_of(number: JobNumber, job: &Job) -> u64 {
    order(job.priority, number)
}

/// Higher priorities get lower values.
pub(crate) fn order(priority: i8, number: JobNumber) -> u64 {
    let by_priority = (127 - i64::from(priority)).unsigned_abs();
    (by_priority << NUMBER_BITS) | number.0
}

pub(crate) fn priority_of(order: u64) -> i8 {
    (127 - (order >> NUMBER_BITS) as i16) as i8
}

pub(crate) fn job_of(order: u64) -> JobNumber {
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
        assert_eq!(job_of(order(-100, JobNumber(77))), JobNumber(77));
    }
}
