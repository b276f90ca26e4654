//! The times behind the `Retry-After` and `RateLimit` headers.

use crate::explain::contention::Contender;
use crate::model::definitions::Override;
use crate::model::time::{Calendar, Instant};
use crate::state::Pool;

impl Pool {
    /// The first time at or after `at` when the scope's rate allows a start, if only time passes.
    /// Accounts for override expiry. Returns `None` if a permanent override blocks the rate.
    #[must_use]
    pub fn rate_opens_at(
        &self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.now());
        match self.index.scope_names.get(name) {
            Some(number) => self.rate_opens(*number, at, calendar).next(at),
            None => Some(at),
        }
    }

    /// When the scope's rate is fully replenished, if only time passes. Returns `None` if it
    /// already is, or if the time is unknown.
    #[must_use]
    pub fn rate_resets_at(
        &self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.now());
        let scope = self.scopes.get(self.index.scope_names.get(name)?)?;
        let is_closed = |sizes: &Override| sizes.count == Some(0);
        let closed = scope.sizes.as_ref().is_some_and(is_closed);
        let window = self.live_window(scope, at);
        if window.is_none() && !closed {
            return None;
        }
        let sizes = scope.sizes.as_ref();
        let whole = window.filter(|_| !closed);
        let whole = whole.and_then(|window| window.replenished_at(sizes, &self.runs));
        let Some(ends) = self.override_ends(scope, at) else {
            return whole;
        };
        whole.filter(|whole| *whole <= ends).or_else(|| {
            match self.window_without_override(scope, ends, calendar) {
                None => Some(ends),
                Some(window) => window.replenished_at(None, &self.runs),
            }
        })
    }

    /// The first time at or after `at` when a relaunch of an aborted job would start or queue.
    /// Returns `None` if waiting alone does not help, or if other jobs compete for the capacity.
    #[must_use]
    pub fn admits_at(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Instant> {
        let at = at.max(self.now());
        let number = self.number_of_job(id)?;
        let job = self.jobs.get(&number)?;
        let interned = self.interned(job);
        let name = Pool::pool_name_of(job, &interned);
        // A relaunch gets a new `job:` pool.
        let shared = Some(&*name).filter(|name| !name.starts_with("job:"));
        let pool = shared.and_then(|name| self.index.scope_names.get(name));
        let pool = pool.copied().unwrap_or_default();
        let queue = self.index.scopes.get(&pool).map(|known| &known.queue);
        if queue.is_some_and(|queue| queue.first().is_some()) {
            return None;
        }
        if self.has_queued_contenders(pool, &interned) {
            return None;
        }
        let forecast = self.forecast(pool, &interned, 0, at, calendar);
        let admits = forecast.admits_from(at, interned.rules.queue.is_some());
        let wants = Contender {
            pool,
            interned: &interned,
            // Jobs that are due by then precede a new launch.
            order: u64::MAX,
            due: None,
        };
        admits.filter(|admits| !self.has_delayed_contenders(wants, &forecast, at, *admits))
    }
}
