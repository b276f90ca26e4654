//! Tells a quota's slowdown about starts, settlements and the vendor's responses (S157–S159).
//!
//! A slowdown belongs to a quota and not to a rate, so that a child slows alone, wherever its rates are.
//! Clients decide whether a refusal concerns the account, and the cluster whether there were several.

use alloc::vec::Vec;

use super::{JobQuotas, QuotaView};
use crate::engine::scopes::BackoffSender;
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::{Attempt, JobNumber, ScopeNumber};
use crate::model::named_quota::{QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::quota::{Cost, JobOptions};
use crate::model::slowdown::{OwnRates, Policy, Slowdown, VendorRefusal, start_interval_us};
use crate::model::time::Instant;
use crate::model::vendor::{Call, VendorLimit, VendorReading};
use crate::parts::gates::{Applicant, Need};

/// After refusals, rates of up to this length are paced evenly. Vendors allow bursts within longer
/// ones.
const SPREAD_WINDOW_S_MAX: u32 = 60;

/// The shared rates of a unit that stand for the vendor's limiter.
fn short_needs<'a>(job: &'a Applicant, unit: &str) -> impl Iterator<Item = Need<'a>> {
    job.quota_needs()
        .filter(move |need| *need.rate.unit == *unit && need.rate.settings().is_short())
}

fn cost_of(need: &Need<'_>, actual: &[Cost]) -> u64 {
    JobOptions::named_cost(actual, &need.id(), &need.rate.unit).unwrap_or(need.cost)
}

/// What the vendor's limiter counts of a unit: the `actual` cost, or else the estimate.
fn limiter_cost(job: &Applicant, unit: &str, actual: &[Cost]) -> u64 {
    let of_rates = short_needs(job, unit)
        .map(|need| cost_of(&need, actual))
        .max();
    of_rates
        .or_else(|| JobOptions::named_cost(actual, unit, unit))
        .unwrap_or_else(|| {
            let estimate = JobOptions::named_cost(&job.options().costs, unit, unit);
            estimate.unwrap_or((unit == UNIT_DEFAULT).into()) * u64::from(job.count)
        })
}

impl<'a> QuotaView<'a> {
    /// How far the vendor's responses slow the rate with this window ID (S134, S157).
    pub(crate) fn vendor_limit(self, window: &str, at: Instant) -> Option<VendorLimit> {
        let (at, scope) = (at.max(self.gates.now()), self.gates.windows.number(window)?);
        let paced = self
            .gates
            .windows
            .pace(scope, at)
            .and_then(|pace| pace.vendor.limit());
        paced.filter(|limit| at < limit.until).or_else(|| {
            let named = self.gates.definitions.rate_named(window)?;
            let (pool, declared) = (named.pool, named.rate);
            let rate = declared
                .settings()
                .under(self.gates.windows.rate_override_at(scope));
            let is_slowed = !named.is_tenants() && rate.is_short();
            let slowdown = self.gates.windows.slowdown(pool).filter(|_| is_slowed)?;
            let mut refusals = slowdown.refusals;
            refusals.advance(self.refusal_policy(pool), at);
            let limits = slowdown
                .limits
                .iter()
                .filter(|limit| limit.unit == declared.unit);
            limits
                .filter_map(|limit| limit.applied_to(&rate, at))
                .chain(refusals.applied_to(&rate, at))
                .min_by_key(|limit| limit.count)
        })
    }

    /// Until when the vendor's responses space out the starts of a quota, with or without a rate (S157).
    pub(crate) fn slowed_until(self, quota: &str, at: Instant) -> Option<Instant> {
        let until = self
            .gates
            .windows
            .slowdown(self.gates.definitions.pool_of_quota(quota)?)?
            .until();
        (at.max(self.gates.now()) < until).then_some(until)
    }

    fn follows_vendor(self, pool: ScopeNumber) -> bool {
        let mut quotas = self.gates.definitions.quotas_above(pool);
        quotas.any(|quota| quota.options.follow_vendor)
    }

    fn refusal_policy(self, pool: ScopeNumber) -> Policy {
        let mut policy = if self.follows_vendor(pool) {
            self.following_policy(pool)
        } else {
            Policy::DEFAULT
        };
        policy.keeps_margin = self.gates.features().keeps_pacing_margin();
        policy
    }

    fn following_policy(self, pool: ScopeNumber) -> Policy {
        let quotas = self.gates.definitions.quotas_above(pool);
        let rates = quotas
            .flat_map(|quota| &quota.rates)
            .map(QuotaRate::settings);
        Policy::following(
            rates
                .filter(|rate| rate.window_s <= SPREAD_WINDOW_S_MAX)
                .map(|rate| rate.length_us())
                .max(),
        )
    }

    /// The time in which the rates of `pool` and its ancestors supply the job's cost.
    fn even_interval_us(self, job: &Applicant, pool: ScopeNumber, actual: &[Cost]) -> Option<i64> {
        let intervals = self.gates.needs_from(job, pool).filter_map(|need| {
            let rate = self.gates.rate_in_effect(&need);
            (rate.window_s <= SPREAD_WINDOW_S_MAX)
                .then(|| start_interval_us(cost_of(&need, actual), rate.count, rate.length_us()))
        });
        intervals.max()
    }
}

impl JobQuotas<'_> {
    /// Counts a start in the slowdowns of the job's quotas.
    pub(super) fn charge_slowdowns(&mut self, job: &Applicant) {
        for pool in job.pools() {
            if self.windows.slowdown(pool).is_none() {
                continue;
            }
            let (now, policy) = (self.now(), self.view().refusal_policy(pool));
            let class = self.gates().priority_class(pool, job.priority());
            let estimated_us = self.view().even_interval_us(job, pool, &[]);
            self.windows.change_slowdown(pool, now, |slowdown| {
                for limit in &mut slowdown.limits {
                    limit.charge(limiter_cost(job, &limit.unit, &[]), 0, class, now);
                }
                slowdown.refusals.advance(policy, now);
                slowdown.refusals.start(estimated_us, class, policy, now);
            });
        }
    }

    /// Replaces a start's estimates with its actual costs in the slowdowns of the job's quotas.
    fn settle_slowdowns(&mut self, job: &Applicant, actual: &[Cost]) {
        for pool in job.pools() {
            if self.windows.slowdown(pool).is_none() {
                continue;
            }
            let (now, policy) = (self.now(), self.view().refusal_policy(pool));
            let class = self.gates().priority_class(pool, job.priority());
            let intervals =
                [actual, &[]].map(|costs| self.view().even_interval_us(job, pool, costs));
            self.windows.change_slowdown(pool, now, |slowdown| {
                for limit in &mut slowdown.limits {
                    let estimate = limiter_cost(job, &limit.unit, &[]);
                    limit.charge(limiter_cost(job, &limit.unit, actual), estimate, class, now);
                }
                slowdown.refusals.advance(policy, now);
                if let [Some(actual_us), Some(estimate_us)] = intervals {
                    slowdown.refusals.settle(actual_us, estimate_us, class, now);
                }
            });
        }
    }

    /// Applies what the completion of an active attempt says about the vendor to the job's own quota.
    pub(super) fn learn_from_vendor(
        &mut self,
        job: &Applicant,
        attempt: &Attempt,
        costs: &[Cost],
        attributes: &[Attribute],
    ) {
        let Some(began_at) = attempt.confirmed_at.filter(|_| job.quota.is_some()) else {
            return;
        };
        let throttle = find_attribute!(attributes, Throttle);
        let refusal = find_attribute!(attributes, Refused);
        let readings = find_attribute!(attributes, Vendor);
        let is_refused = throttle.is_some() || refusal.is_some();
        // A refused call is not refunded here, or the next call would follow at once.
        if !costs.is_empty() && !is_refused {
            self.settle_slowdowns(job, costs);
        }
        if readings.is_none() && !is_refused {
            return;
        }
        let follows = self.view().follows_vendor(job.pool)
            && self.may_slow_all_tenants(job.number(), attributes);
        let readings = readings.filter(|_| follows);
        let is_explained =
            readings.is_some_and(|readings| self.read_limits(job, readings, began_at));
        let of_throttle = throttle.filter(|_| follows).map(|_| VendorRefusal {
            is_repeat: self.jobs.throttles(job.number()) > 0,
            retry_after_s: None,
        });
        if let Some(refusal) = refusal.copied().or(of_throttle) {
            self.follow_refusal(job, refusal, began_at, is_explained, attributes);
        }
    }

    /// Slows the quota unless a limit that is used up explains the refusal, and pauses it for as long as
    /// the vendor asks.
    fn follow_refusal(
        &mut self,
        job: &Applicant,
        refusal: VendorRefusal,
        began_at: Instant,
        is_explained: bool,
        attributes: &[Attribute],
    ) {
        let key = find_attribute!(attributes, Key);
        let sender = BackoffSender::new(key, self.access);
        let pause_s_max = sender.max_s_for(self.jobs.attributes(job.number()));
        let concerns_one_tenant =
            attributes.contains(&Attribute::TenantOnly) && job.queue.tenant.is_some();
        if pause_s_max == 0 || concerns_one_tenant {
            return;
        }
        let throttled_s =
            find_attribute!(attributes, Throttle).map(|throttle| throttle.retry_after_s);
        let (now, policy) = (self.now(), self.view().refusal_policy(job.pool));
        let follow = |Slowdown { refusals, .. }: &mut Slowdown| {
            refusals.advance(policy, now);
            if !is_explained {
                refusals.refuse(refusal, began_at, policy, now);
            }
            let delay_s = refusal.retry_after_s.filter(|_| !refusal.is_repeat);
            let confirmed_s = delay_s.and_then(|delay_s| refusals.confirm_delay(delay_s, now));
            if let Some(pause_s) = confirmed_s.or(throttled_s) {
                refusals.pause(now.plus_s(pause_s.min(pause_s_max)), now);
            }
            confirmed_s
        };
        let confirmed_s = self.windows.change_slowdown(job.pool, now, follow);
        if let Some((confirmed_s, stored)) = confirmed_s.zip(job.quota.as_ref()) {
            let state = pool_of(&stored.quota.name);
            // If there is no room for a backoff, the slowdown's own pause still holds.
            let _ = self
                .scopes()
                .back_off(&state, confirmed_s.min(pause_s_max), sender);
        }
    }

    /// Whether a completion's report may slow down the whole quota. It may not if its key is
    /// restricted to tenants or groups, its backoffs are capped, or it concerns one tenant.
    pub(super) fn may_slow_all_tenants(&self, job: JobNumber, attributes: &[Attribute]) -> bool {
        let key = find_attribute!(attributes, Key);
        let is_capped = self.access.backoff_max_s_of(key).is_some()
            || find_attribute!(self.jobs.attributes(job), BackoffMax).is_some();
        !is_capped
            && !self.access.is_confined_id(key, self.header.features())
            && !attributes.contains(&Attribute::TenantOnly)
    }

    /// Returns whether a limit is used up, which explains a refusal.
    fn read_limits(
        &mut self,
        job: &Applicant,
        readings: &[VendorReading],
        began_at: Instant,
    ) -> bool {
        let now = self.now();
        let rates_of = |unit| {
            OwnRates(
                short_needs(job, unit)
                    .map(|need| self.gates().rate_in_effect(&need))
                    .collect(),
            )
        };
        let rates = Vec::from_iter(readings.iter().map(|reading| rates_of(&*reading.unit)));
        self.windows.change_slowdown(job.pool, now, |slowdown| {
            for (reading, own) in readings.iter().zip(&rates) {
                let cost = limiter_cost(job, &reading.unit, &[]);
                slowdown.read(
                    reading,
                    readings,
                    own,
                    Call {
                        began_at,
                        now,
                        cost,
                    },
                );
            }
            slowdown.is_stopped(now)
        })
    }
}
