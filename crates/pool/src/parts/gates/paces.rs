//! When pacing and vendor slowdowns let work of each priority start (S135, S146, S157).

use super::{Applicant, Gates, Need};
use crate::model::job::ScopeNumber;
use crate::model::pace::Pace;
use crate::model::rate::Rate;
use crate::model::slowdown::PriorityClass;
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
        Some(pace.opens_at(&rate, need.cost)).filter(|opens_at| *opens_at > at)
    }

    /// The largest cost that the pace of a rate allows. `None` means any.
    pub(crate) fn pace_credit(self, need: &Need<'_>, at: Instant) -> Option<u64> {
        let (pace, rate) = self.pace_for(need, at)?;
        pace.credit(&rate, at)
    }

    /// The pace as it applies to work of the need's priority, and the rate in effect.
    fn pace_for(self, need: &Need<'_>, at: Instant) -> Option<(Pace, Rate)> {
        let mut pace = *self.windows.pace(need.scope?, at)?;
        // Pacing that a backlog of negative priority caused does not apply to other priorities.
        if need.priority >= 0 && self.windows.is_batch_pace(need.scope?) {
            pace.shared_until = Instant::EPOCH;
        }
        Some((pace, self.rate_in_effect(need)))
    }

    /// When the slowdown at a scope allows the next start, if that is after `at`. Only a quota's pool has one.
    pub(crate) fn slowed_until(
        self,
        scope: ScopeNumber,
        priority: i8,
        at: Instant,
    ) -> Option<Instant> {
        let opens_at = self
            .windows
            .slowdown(scope)?
            .opens_at(self.priority_class(scope, priority));
        (opens_at > at).then_some(opens_at)
    }

    pub(crate) fn priority_class(self, pool: ScopeNumber, priority: i8) -> PriorityClass {
        let quotas = self.definitions.quotas_above(pool);
        let reserve_percent = quotas.map(|quota| quota.reserve_percent).max();
        PriorityClass {
            is_batch: priority < 0,
            reserve_percent: reserve_percent.unwrap_or(0).cast_signed(),
        }
    }
}
