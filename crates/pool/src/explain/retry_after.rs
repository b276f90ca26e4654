//! The times behind the `Retry-After` and `RateLimit` headers.

use crate::explain::contention::{Contender, Contention};
use crate::explain::openings::Forecaster;
use crate::explain::stall::Stalls;
use crate::model::attribute::find_attribute;
use crate::model::id::{ScopeId, bucket_name};
use crate::model::named_quota::QuotaUse;
use crate::model::quota::Take;
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Gates;
use crate::parts::waiters::{ManagedHead, Waiters};
use crate::query::QueryView;

/// Says which rate denies a request, and when to try again.
#[derive(Clone, Copy)]
pub(super) struct RetryAdvisor<'a> {
    pub(super) gates: Gates<'a>,
    pub(super) waiters: &'a Waiters,
    pub(super) query: QueryView<'a>,
}

impl<'a> RetryAdvisor<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    fn contention(self) -> Contention<'a> {
        Contention::new(self.query.waiters_view())
    }

    fn forecaster(self) -> Forecaster<'a> {
        Forecaster::new(self.query.waiters_view())
    }

    pub(super) fn stalls(self) -> Stalls<'a> {
        Stalls::new(self.query)
    }

    /// See `ClusterState::rate_allows_at`.
    pub(super) fn rate_allows_at(
        self,
        name: &str,
        units: u64,
        own: Option<Rate>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        match self.gates.windows.number(name) {
            Some(number) => self
                .forecaster()
                .rate_opens(number, units, own, at, calendar)
                .next(at),
            None => self
                .gates
                .read_named(name, at)
                .map_or(Some(at), |window| window.opening(units, at).time(at)),
        }
    }

    /// See `ClusterState::take_opens_at`.
    pub(super) fn take_opens_at(
        self,
        take: &Take,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        let Some(number) = self.gates.windows.number(&bucket_name(&take.limit.key)) else {
            return Some(at);
        };
        let holder = self
            .query
            .waiters_view()
            .holder_blocking_take(number, take.cost, at);
        let opens = |cost, own, from| {
            self.forecaster()
                .rate_opens(number, cost, own, at, calendar)
                .next(from)
        };
        let held = holder.and_then(|ManagedHead { job, .. }| {
            let own = self.gates.own_rate(&job.interned, number);
            Some(opens(self.gates.cost_at(job, number)?, own, at))
        });
        opens(take.cost, None, held.unwrap_or(Some(at))?)
    }

    /// See `ClusterState::quota_use_opens_at`.
    pub(super) fn quota_use_opens_at(
        self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        let take = self.query.quota_view().applicant_of_use(request).ok()?;
        self.forecaster()
            .forecast(&take, 0, at, calendar)
            .all_open(at)
    }

    /// See `ClusterState::denies_quota_use`.
    pub(super) fn denies_quota_use(
        self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> bool {
        let at = at.max(self.gates.now());
        let Ok(take) = self.query.quota_view().applicant_of_use(request) else {
            return false;
        };
        if self.query.waiters_view().first_ahead(&take).is_none()
            && self.query.waiters_view().check_gates(&take, 0, at).is_ok()
        {
            return false;
        }
        // Work that is due may remove what blocks the take.
        self.query.next_deadline().is_none_or(|due| due > at)
            || self
                .forecaster()
                .forecast(&take, 0, at, calendar)
                .all_open(at)
                > Some(at)
    }

    /// See `ClusterState::rate_resets_at`.
    pub(super) fn rate_resets_at(
        self,
        name: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        let Some(number) = self.gates.windows.number(name) else {
            return self.gates.read_named(name, at)?.replenished_at();
        };
        let scope = self.gates.windows.scope(number)?;
        let r#override = self.gates.windows.rate_override(number, scope);
        let closed = r#override.count == Some(0);
        let window = self.gates.windows.live_window(number, scope, at);
        if window.is_none() && !closed {
            return None;
        }
        let whole = window.filter(|_| !closed);
        let whole = whole
            .and_then(|window| window.replenished_at(r#override, self.gates.windows.history()));
        let Some(ends) = self.forecaster().override_ends(number, at) else {
            return whole;
        };
        whole.filter(|whole| *whole <= ends).or_else(|| {
            match self
                .forecaster()
                .window_without_override(number, ends, calendar)
            {
                None => Some(ends),
                Some(window) => {
                    window.replenished_at(RateOverride::default(), self.gates.windows.history())
                }
            }
        })
    }

    /// See `ClusterState::admits_at`.
    pub(super) fn admits_at(
        self,
        id: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<Instant> {
        let at = at.max(self.gates.now());
        let number = self.gates.jobs.number_of_job(id)?;
        let job = self.gates.jobs.get(number)?;
        let interned = self.gates.jobs.interned(job);
        let name = self.gates.jobs.pool_name(number, job, &interned);
        // A resubmission gets a new `job:` pool.
        let shared =
            Some(&*name).filter(|name| !matches!(ScopeId::parse(name), Some(ScopeId::Job(_))));
        let pool = shared.and_then(|name| self.gates.windows.number(name));
        let pool = pool.unwrap_or_default();
        if self.waiters.waiting_in(pool) > 0
            || self.contention().has_queued_contenders(pool, &interned)
        {
            return None;
        }
        let resubmit = self.gates.applicant_in(pool, number, job);
        let forecast = self.forecaster().forecast(&resubmit, 0, at, calendar);
        let has_queue = interned.has_queue(self.gates.features());
        // A job that may time out again is not helped by a place in the queue.
        let may_time_out =
            find_attribute!(self.gates.jobs.attributes(number), QueueTimeout).is_some();
        let admits = if !may_time_out
            && self
                .query
                .waiters_view()
                .full_quota_queue(&resubmit)
                .is_none()
        {
            forecast.admits_from(at, has_queue)
        } else {
            forecast.all_open(at)
        };
        let wants = Contender {
            pool,
            interned: &interned,
            // Jobs that are due by then precede a new submission.
            order: u64::MAX,
            due: None,
            has_options: resubmit.is_ranked(),
        };
        admits.filter(|admits| {
            !self
                .contention()
                .has_delayed_contenders(wants, &forecast, at, *admits)
        })
    }
}
