//! Which of a request's rates runs out first, and what denies the request.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::explain::outlook::Stall;
use crate::explain::reason::{Cause, StatusReason};
use crate::explain::retry_after::RetryAdvisor;
use crate::model::batch::TakeBatch;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::named_quota::{QuotaUse, pool_of};
use crate::model::time::{Calendar, Instant};
use crate::parts::gates::Applicant;
use crate::query::JobRate;

/// What is left of one rate.
#[derive(Clone, Debug, PartialEq, Eq)]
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

/// A quota's rates have different units, so they compare by how often the request could be repeated.
fn requests_left(available: u64, reserve: u64, cost: u64) -> u64 {
    let units = available.saturating_sub(reserve);
    units.checked_div(cost).unwrap_or(u64::MAX)
}

/// Finding the recovery time searches the window, so it is computed only to break a tie.
fn scarcest_by<T>(
    rates: impl IntoIterator<Item = T>,
    left: impl Fn(&T) -> u64,
    recovers_in_s: impl Fn(&T) -> Option<u64>,
) -> Option<T> {
    let recovery = |rate: &T| Reverse(recovers_in_s(rate).unwrap_or(u64::MAX));
    rates.into_iter().min_by(|one, other| {
        left(one)
            .cmp(&left(other))
            .then_with(|| recovery(one).cmp(&recovery(other)))
    })
}

impl RetryAdvisor<'_> {
    /// See `ClusterState::scarcest`.
    pub(super) fn scarcest(
        self,
        rates: impl IntoIterator<Item = JobRate>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobRate> {
        let recovery = |rate: &JobRate| self.recovers_in_s(rate, at, calendar);
        let left = |rate: &JobRate| {
            let cost = rate.unit.as_ref().map_or(1, |_| rate.cost);
            requests_left(rate.available(), rate.reserve, cost)
        };
        scarcest_by(rates, left, recovery)
    }

    /// See `ClusterState::scarcest_rate`.
    pub(super) fn scarcest_rate(
        self,
        request: &QuotaUse,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<RateLeft> {
        self.scarcest_rate_of(
            &self.query.quota_view().applicant_of_use(request).ok()?,
            at,
            calendar,
        )
    }

    /// See `ClusterState::scarcest_rates`.
    pub(super) fn scarcest_rates(
        self,
        batch: &TakeBatch,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Vec<Option<RateLeft>> {
        let Ok(mut job) = self.query.quota_view().describe_use(&batch.shared) else {
            return Vec::new();
        };
        let rates = batch.iter().map(|(tenant, amounts)| {
            self.gates.reuse_applicant(&mut job, tenant, amounts);
            self.scarcest_rate_of(&job, at, calendar)
        });
        rates.collect()
    }

    fn scarcest_rate_of(
        self,
        take: &Applicant,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<RateLeft> {
        let at = at.max(self.gates.now());
        let needs = self.gates.needs_of(take);
        let (state, need) = scarcest_by(
            needs.map(|need| (self.query.rate_state(&need, at), need)),
            |(state, need)| requests_left(state.available(), state.reserve, need.cost),
            |(state, need)| self.recovers_in_s(&state.job_rate(need), at, calendar),
        )?;
        let full_at = state
            .replenished_at
            .or_else(|| self.rate_resets_at(&need.id(), at, calendar));
        Some(RateLeft {
            limit: state.rate.capacity(),
            remaining: state.available(),
            full_at: full_at.max(state.backoff_until),
            unit: need.rate.unit.clone(),
        })
    }

    /// See `ClusterState::recovers_in_s`.
    pub(super) fn recovers_in_s(
        self,
        rate: &JobRate,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<u64> {
        let time = if rate.available() >= rate.rate.capacity().max(1) {
            self.rate_resets_at(&rate.window, at, calendar)
        } else {
            let units = (rate.cost + rate.reserve).max(rate.available() + 1);
            let is_key = matches!(ScopeId::parse(&rate.window), Some(ScopeId::Rate(_)));
            let own = self.gates.as_own(rate.rate).filter(|_| is_key);
            self.rate_allows_at(&rate.window, units, own, at, calendar)
        };
        Some(
            time?
                .max(at)
                .since_us(at)
                .unsigned_abs()
                .div_ceil(1_000_000),
        )
    }

    /// See `ClusterState::denial`.
    pub(super) fn denial(
        self,
        rates: &[JobRate],
        pool: &str,
        tenant: Option<&str>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<StatusReason> {
        let quota = self.gates.definitions.quota_of_pool(pool).into_iter();
        let lineage = Vec::from_iter(
            quota
                .flat_map(|it| self.query.quota_lineage(&it.name))
                .map(|it| &*it.name),
        );
        // Waiting for a rate would not help during a pause.
        if self.gates.windows.has_pauses() {
            let of_tenant = lineage
                .iter()
                .filter_map(|quota| Some(QuotaWindow::whole_tenant(quota, tenant?)));
            let ids = of_tenant.chain(lineage.iter().map(|quota| pool_of(quota)));
            let mut ids = ids
                .chain([pool.into()])
                .chain(rates.iter().map(|rate| rate.window.clone()));
            if let Some(reason) = ids.find_map(|id| self.stalls().pause_reason(&id, at)) {
                return Some(reason);
            }
        }
        let is_short = |rate: &JobRate| rate.cost > 0 && rate.remaining < rate.cost + rate.reserve;
        let closed = rates
            .iter()
            .filter(|rate| rate.backoff_until.is_some() || is_short(rate));
        if let Some(rate) = self.scarcest(closed.cloned(), at, calendar) {
            let id = rate.window.clone();
            return self
                .stalls()
                .backoff_reason(&id, at)
                .or(Some(Cause::Insufficient(rate).of(&id, None)));
        }
        // A pool or tenant can back off, and a quota be slowed, without having a rate.
        let backoff = |quota: &&str| {
            let of_tenant = || {
                self.stalls()
                    .backoff_reason(&QuotaWindow::whole_tenant(quota, tenant?), at)
            };
            self.stalls()
                .backoff_reason(&pool_of(quota), at)
                .or_else(of_tenant)
        };
        let slowed = |quota: &&str| {
            let (until, id) = (
                self.query.quota_view().slowed_until(quota, at)?,
                pool_of(quota),
            );
            Some(Cause::Stalled(Stall::Slowed { by: id.clone() }).of(&id, Some(until)))
        };
        let first = |cause: &dyn Fn(&JobRate) -> Option<Cause>| {
            rates
                .iter()
                .find_map(|rate| Some(cause(rate)?.of(&rate.window, None)))
        };
        self.stalls()
            .backoff_reason(pool, at)
            .or_else(|| lineage.iter().find_map(backoff))
            .or_else(|| first(&|rate| rate.reserved_by.clone().map(Cause::Reserved)))
            .or_else(|| {
                first(&|rate| {
                    Some(Cause::Paced(Some(
                        self.query
                            .quota_view()
                            .vendor_limit(&rate.window, at)?
                            .count,
                    )))
                })
            })
            .or_else(|| lineage.iter().find_map(slowed))
            .or_else(|| first(&|rate| rate.paced_until.map(|_| Cause::Paced(None))))
    }
}
