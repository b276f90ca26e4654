//! The times behind the `Retry-After` and `RateLimit` headers.

use crate::engine::Pool;
use crate::explain::contention::Contender;
use crate::model::attribute::find_attribute;
use crate::model::id::{ScopeId, bucket_name};
use crate::model::interned_spec::pool_name_of;
use crate::model::named_quota::QuotaUse;
use crate::model::quota::Take;
use crate::model::rate::RateOverride;
use crate::model::time::{Calendar, Instant};

impl Pool {
    /// The first time at or after `at` when the scope's rate allows a start, if only time passes.
    /// Accounts for backoffs and override expiry. Returns `None` if a permanent override blocks the rate.
    #[must_use]
    pub fn rate_opens_at(
        &self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        self.rate_allows_at(name, 1, at, calendar)
    }

    /// Like [`Pool::rate_opens_at`], for this many units.
    #[must_use]
    pub fn rate_allows_at(
        &self,
        name: &str,
        units: u64,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.now());
        match self.windows.number(name) {
            Some(number) => self.rate_opens(number, units, at, calendar).next(at),
            None => self
                .gates()
                .read_named(name, at)
                .map_or(Some(at), |window| window.opening(units, at).time(at)),
        }
    }

    /// The time at which a take would succeed: `at` or the state's timestamp if it would now, and
    /// otherwise a lower bound. Returns `None` if a permanent override blocks it (S72).
    #[must_use]
    pub fn take_opens_at(
        &self,
        take: &Take,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.now());
        let Some(number) = self.windows.number(&bucket_name(&take.limit.key)) else {
            return Some(at);
        };
        let holder = self.waiters_view().blocking_holder(number, take.cost, at);
        let held = holder.and_then(|holder| self.gates().cost_at(&holder.job, number));
        let opens = |cost, from| self.rate_opens(number, cost, at, calendar).next(from);
        opens(take.cost, held.map_or(Some(at), |held| opens(held, at))?)
    }

    /// A lower bound for the time at which a take from a quota would pass. Returns `None` if it is
    /// invalid, or waiting alone does not help (S86).
    #[must_use]
    pub fn quota_use_opens_at(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.now());
        let take = self.quota_view().applicant_of_use(request).ok()?;
        self.forecast(&take, 0, at, calendar).all_open(at)
    }

    /// Whether a new take without a timeout would certainly be denied at `at`. It is false for an
    /// invalid take, which has another error (S86).
    #[must_use]
    pub fn denies_quota_use(
        &self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> bool {
        let at = at.max(self.now());
        let Ok(take) = self.quota_view().applicant_of_use(request) else {
            return false;
        };
        if self.waiters_view().first_ahead(&take).is_none()
            && self.waiters_view().check_gates(&take, 0, at).is_ok()
        {
            return false;
        }
        // Work that is due may remove what blocks the take.
        self.next_deadline().is_none_or(|due| due > at)
            || self.forecast(&take, 0, at, calendar).all_open(at) > Some(at)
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
        let Some(number) = self.windows.number(name) else {
            return self.gates().read_named(name, at)?.replenished_at();
        };
        let scope = self.windows.scope(number)?;
        let r#override = self.windows.rate_override(number, scope);
        let closed = r#override.count == Some(0);
        let window = self.windows.live_window(number, scope, at);
        if window.is_none() && !closed {
            return None;
        }
        let whole = window.filter(|_| !closed);
        let whole =
            whole.and_then(|window| window.replenished_at(r#override, self.windows.history()));
        let Some(ends) = self.override_ends(number, at) else {
            return whole;
        };
        whole.filter(|whole| *whole <= ends).or_else(|| {
            match self.window_without_override(number, ends, calendar) {
                None => Some(ends),
                Some(window) => {
                    window.replenished_at(RateOverride::default(), self.windows.history())
                }
            }
        })
    }

    /// The first time at or after `at` when a relaunch of an aborted job would start, or
    /// queue if it has no queue timeout.
    /// Returns `None` if waiting alone does not help, or if other jobs compete for the capacity.
    #[must_use]
    pub fn admits_at(&self, id: &str, at: Instant, calendar: Calendar<'_>) -> Option<Instant> {
        let at = at.max(self.now());
        let number = self.jobs.number_of_job(id)?;
        let job = self.jobs.get(number)?;
        let interned = self.jobs.interned(job);
        let name = pool_name_of(job, &interned);
        // A relaunch gets a new `job:` pool.
        let shared =
            Some(&*name).filter(|name| !matches!(ScopeId::parse(name), Some(ScopeId::Job(_))));
        let pool = shared.and_then(|name| self.windows.number(name));
        let pool = pool.unwrap_or_default();
        if self.waiters.waiting_in(pool) > 0 || self.has_queued_contenders(pool, &interned) {
            return None;
        }
        let relaunch = self.gates().applicant_in(pool, number, job);
        let forecast = self.forecast(&relaunch, 0, at, calendar);
        let has_queue = interned.queue_limit(self.features()).is_some() || interned.names_quota;
        // A job that may time out again is not helped by a place in the queue.
        let may_time_out = find_attribute!(self.jobs.attributes(number), QueueTimeout).is_some();
        let admits = if !may_time_out && self.waiters_view().full_quota_queue(&relaunch).is_none() {
            forecast.admits_from(at, has_queue)
        } else {
            forecast.all_open(at)
        };
        let wants = Contender {
            pool,
            interned: &interned,
            // Jobs that are due by then precede a new launch.
            order: u64::MAX,
            due: None,
            has_options: relaunch.is_ranked(),
        };
        admits.filter(|admits| !self.has_delayed_contenders(wants, &forecast, at, *admits))
    }
}
