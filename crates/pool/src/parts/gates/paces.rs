//! What the pace of a shared rate allows work of each priority (S134, S135, S146).
//!
//! A pace that shares the rate with a batch backlog does not apply to urgent work. A vendor's limit applies
//! to all, so it has a reserve of its own: batch work leaves that part of it unused, and urgent work may
//! spend that part ahead of time.

use super::{Applicant, Gates, Need};
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::pace::Pace;
use crate::model::rate::Rate;
use crate::model::time::Instant;

impl<'a> Gates<'a> {
    /// What the job needs from a rate that has a pace.
    pub(crate) fn paced_need(
        self,
        job: &'a Applicant,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<Need<'a>> {
        self.windows
            .pace(scope, at)
            .and_then(|_| self.need_at(job, scope))
    }

    /// When the pace of a rate allows the need's cost, if that is after `at`.
    pub(crate) fn paced_until(self, need: &Need<'_>, at: Instant) -> Option<Instant> {
        let (pace, rate) = self.pace_for(need, at)?;
        let leaves_reserve = self
            .withheld(need, &pace, &rate)
            .and_then(|(units, until)| {
                let units = (need.cost + units).min(rate.count);
                let opens_at = self
                    .windows
                    .read(need.scope?, at)?
                    .opening(units, at)
                    .time(at);
                Some(opens_at.unwrap_or(until).min(until)).filter(|_| need.cost > 0)
            });
        let opens_at = pace
            .opens_at(&rate, need.cost)
            .max(leaves_reserve.unwrap_or_default());
        (opens_at > at).then_some(opens_at)
    }

    /// The largest cost that the pace of a rate allows. `None` means any.
    pub(crate) fn pace_credit(self, need: &Need<'_>, at: Instant) -> Option<u64> {
        let (pace, rate) = self.pace_for(need, at)?;
        let withheld = self
            .withheld(need, &pace, &rate)
            .filter(|(_, until)| at < *until);
        let left = withheld.and_then(|(units, _)| {
            let used = self.windows.read(need.scope?, at)?.used(at);
            (used > 0).then(|| rate.count.saturating_sub(used + units))
        });
        Some(pace.credit(&rate, at)?.min(left.unwrap_or(u64::MAX)))
    }

    /// How far ahead of a vendor's pace urgent work may start.
    pub(crate) fn urgent_lead_us(self, need: &Need<'_>) -> i64 {
        let percent = if self.header.features().paces_by_priority() {
            need.quota.reserve_percent
        } else {
            0
        };
        need.rate.settings().length_us() / 100 * i64::try_from(percent).unwrap_or(0)
    }

    /// The pace as it applies to work of the need's priority, and the rate in effect.
    fn pace_for(self, need: &Need<'_>, at: Instant) -> Option<(Pace, Rate)> {
        let mut pace = *self.windows.pace(need.scope?, at)?;
        if need.priority >= 0 {
            if self.windows.is_batch_pace(need.scope?) {
                pace.shared_until = Instant::EPOCH;
            }
            if pace
                .vendor
                .limit()
                .is_some_and(|limit| limit.until >= pace.shared_until)
            {
                pace.spent_until = pace.spent_until.plus_us(-self.urgent_lead_us(need));
            }
        }
        Some((pace, need.rate.settings().under(self.override_of(need))))
    }

    /// The units of the window that batch work leaves unused under a vendor's limit, and until when.
    fn withheld(self, need: &Need<'_>, pace: &Pace, rate: &Rate) -> Option<(u64, Instant)> {
        let applies =
            self.header.features().paces_by_priority() && rate.style != Style::TokenBucket;
        let limit = pace.vendor.limit().filter(|_| applies)?;
        let count = limit.count.min(rate.count);
        let reserve = need.quota.reserve(count, need.priority);
        (reserve > 0).then_some((rate.count - count + reserve, limit.until))
    }
}
