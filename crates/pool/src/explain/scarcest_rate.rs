//! The rate of a quota that would run out first if a take were repeated.

use crate::engine::Pool;
use crate::model::named_quota::QuotaUse;
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Need;
use alloc::boxed::Box;
use core::cmp::Reverse;

/// What is left of one rate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RateLeft {
    /// What the rate counts.
    pub unit: Box<str>,
    /// The capacity in effect.
    pub limit: u64,
    /// The units left; 0 during a backoff.
    pub remaining: u64,
    /// When the whole limit is available again, unless it is now or the time is unknown.
    pub full_at: Option<Instant>,
}

struct Level<'a> {
    need: Need<'a>,
    limit: u64,
    remaining: u64,
    reserve: u64,
    replenished_at: Option<Instant>,
}

impl Level<'_> {
    fn takes_left(&self) -> u64 {
        self.remaining
            .saturating_sub(self.reserve)
            .checked_div(self.need.cost)
            .unwrap_or(u64::MAX)
    }
}

impl Pool {
    /// The rate that allows the fewest further takes like this one, and among equals the one that
    /// recovers last. `None` if the take is invalid or has no rate.
    #[must_use]
    pub fn scarcest_rate(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<RateLeft> {
        let (at, gates) = (at.max(self.now()), self.gates());
        let take = self.applicant_of_use(request).ok()?;
        let backoff = |need: &Need<'_>| self.windows.backoff_of(need.scope?, at);
        let levels = gates.needs_of(&take).map(|need| {
            let (r#override, window) = (gates.override_of(&need), gates.read(&need, at));
            let limit = need.rate.settings().under(r#override).capacity();
            let used = window.as_ref().map_or(0, |window| window.used(at));
            Level {
                limit,
                remaining: backoff(&need).map_or(limit.saturating_sub(used), |_| 0),
                reserve: need.reserve(r#override),
                replenished_at: window.and_then(|window| window.replenished_at()),
                need,
            }
        });
        let recovery = |level: &Level<'_>| Reverse(self.recovers_in_s(level, at, calendar));
        let Level {
            need,
            limit,
            remaining,
            replenished_at,
            ..
        } = levels.min_by(|one, other| {
            one.takes_left()
                .cmp(&other.takes_left())
                .then_with(|| recovery(one).cmp(&recovery(other)))
        })?;
        // An override may expire first.
        let full_at = if gates.override_of(&need).is_set() {
            self.rate_resets_at(&need.window(), at, calendar)
        } else {
            replenished_at
        };
        Some(RateLeft {
            unit: need.rate.unit.clone(),
            limit,
            remaining,
            full_at: full_at.max(backoff(&need)),
        })
    }

    /// The seconds until the rate has more units, and at least enough for the take.
    fn recovers_in_s(&self, level: &Level<'_>, at: Instant, calendar: Calendar<'_>) -> u64 {
        let Level {
            need, remaining, ..
        } = level;
        let time = if *remaining > 0 && *remaining >= level.limit {
            level.replenished_at
        } else {
            self.rate_allows_at(
                &need.window(),
                (need.cost + level.reserve).max(remaining + 1),
                at,
                calendar,
            )
        };
        time.map_or(u64::MAX, |time| {
            time.since_us(at).unsigned_abs().div_ceil(1_000_000)
        })
    }
}
