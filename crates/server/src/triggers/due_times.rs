//! Computes the firing of a schedule, with this node's zone rules (S199).

use std::collections::VecDeque;

use fermata_calendar::Schedule;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{DUE_TIMES_MAX, Firing};

/// How many due times one firing counts: 69 days of a schedule that is due every minute. It bounds the work
/// after the date has jumped.
const COUNTED_MAX: usize = 100_000;

/// Fills in the due times from the firing's watermark until `now`, and the next one.
pub(super) fn add_due_times(firing: &mut Firing, schedule: &Schedule, now: Instant) {
    let watermark_us = schedule.resume_from(firing.watermark.us());
    let passed = schedule
        .after(watermark_us)
        .take_while(|it| *it <= now.us());
    let mut due = VecDeque::with_capacity(DUE_TIMES_MAX + 1);
    for due_us in passed.take(COUNTED_MAX) {
        due.push_back(due_us);
        if due.len() > DUE_TIMES_MAX {
            due.pop_front();
            firing.earlier += 1;
        }
    }
    if firing.earlier as usize + due.len() == COUNTED_MAX
        && let (Some(last), Some(latest)) = (due.back_mut(), schedule.last_until(now.us()))
    {
        *last = latest.max(*last);
    }
    firing.due = due.into_iter().map(Instant::from_us).collect();
    let next = schedule.after(watermark_us.max(now.us())).next();
    firing.next = next.map(Instant::from_us);
}
