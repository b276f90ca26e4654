//! The due times of cron expressions in a time zone (S198).

use croner::Cron;

use crate::Zone;
use crate::cron::Expression;
use crate::local_time::LocalTime;

const SECOND_US: i64 = 1_000_000;
const MINUTE_US: i64 = 60 * SECOND_US;
/// More than any update has changed a zone's offset, short of moving it across the date line.
const CORRECTION_US_MAX: i64 = 180 * MINUTE_US;

/// Cron expressions in a time zone. A time that several of them match is due once.
#[derive(Clone, Debug)]
pub struct Schedule {
    expressions: Vec<Expression>,
    zone: Zone,
}

impl Schedule {
    /// Combines expressions and a zone.
    pub fn new(expressions: Vec<Expression>, zone: Zone) -> Schedule {
        Schedule { expressions, zone }
    }

    /// The due times after an instant, in Unix microseconds. They end in the year 5000.
    pub fn after(&self, at_us: i64) -> impl Iterator<Item = i64> {
        let next = |at_us: &i64| {
            let times = self.search(*at_us, |cron, from| {
                cron.find_next_occurrence(from, false).ok()
            });
            times.filter(|due_us| due_us > at_us).min()
        };
        std::iter::successors(Some(at_us), next).skip(1)
    }

    /// The last due time up to an instant.
    pub fn last_until(&self, at_us: i64) -> Option<i64> {
        let times = self.search(at_us, |cron, from| {
            cron.find_previous_occurrence(from, true).ok()
        });
        times.max()
    }

    /// Where to continue after a watermark, which is a due time or the instant of an edit.
    ///
    /// A whole minute that is not due was so by older zone rules. If the new ones have moved that run to a
    /// later instant, it must not happen again.
    pub fn resume_from(&self, watermark_us: i64) -> i64 {
        let moved = || {
            let (last_us, next_us) = (
                self.last_until(watermark_us)?,
                self.after(watermark_us).next()?,
            );
            let shift_us = next_us - watermark_us;
            (shift_us < watermark_us - last_us && shift_us <= CORRECTION_US_MAX).then_some(next_us)
        };
        let is_whole_minute = watermark_us % MINUTE_US == 0;
        is_whole_minute
            .then(moved)
            .flatten()
            .unwrap_or(watermark_us)
    }

    /// Local time minus UTC at an instant, in seconds.
    pub fn offset_s(&self, at_us: i64) -> i64 {
        (self.zone.rules.offsets).offset_at(at_us.div_euclid(SECOND_US))
    }

    /// What `find` returns for each expression.
    fn search<'a>(
        &'a self,
        at_us: i64,
        find: impl Fn(&Cron, &LocalTime<'a>) -> Option<LocalTime<'a>>,
    ) -> impl Iterator<Item = i64> {
        let from = LocalTime::new(&self.zone.rules.offsets, at_us.div_euclid(SECOND_US));
        let expressions = self.expressions.iter();
        expressions.filter_map(move |it| Some(find(&it.0, from.as_ref()?)?.at_s * SECOND_US))
    }
}
