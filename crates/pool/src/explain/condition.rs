//! Collects the reasons for the condition of a pool, bucket, quota or tenant (S163).

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use crate::explain::limits::{LimitReader, LimitView, Measure};
use crate::explain::outlook::Stall;
use crate::explain::reason::{Cause, StatusReason};
use crate::explain::stall::Stalls;
use crate::model::id::QuotaWindow;
use crate::model::named_quota::{Quota, pool_of};
use crate::model::series::{Counts, Step};
use crate::model::time::{Instant, SECOND_US};
use crate::parts::gates::Gates;
use crate::query::{QueryView, RateUsage};

/// A budget that is at least this full is running out, however slowly it is being spent.
const RUNNING_OUT_PERCENT: u64 = 90;
/// A shared budget that refuses a request counts as spent only if it is at least this full.
/// Otherwise the request is reported as too costly.
const SPENT_PERCENT_MIN: u64 = 50;
/// Permits are failing once this many have failed in ten minutes, and a fifth of the starts.
const FAILED_PERMITS_MIN: u64 = 10;

fn last_minutes(minutes: i64, at: Instant) -> Range<Instant> {
    at.plus_us(-minutes * 60 * SECOND_US)..at.plus_us(1)
}

/// Collects the reasons why work is held up or at risk.
#[derive(Clone, Copy)]
pub(super) struct Conditions<'a> {
    gates: Gates<'a>,
    query: QueryView<'a>,
}

impl<'a> Conditions<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            query,
        }
    }

    fn limit_reader(self) -> LimitReader<'a> {
        LimitReader::new(self.query)
    }

    fn stalls(self) -> Stalls<'a> {
        Stalls::new(self.query)
    }

    /// See `ClusterState::reasons`.
    pub(super) fn reasons(self, id: &str, tenant: Option<&str>, at: Instant) -> Vec<StatusReason> {
        let at = at.max(self.gates.now());
        let mut reasons = Vec::from_iter(match tenant {
            Some(tenant) => self.stalls().tenant_stall(id, tenant, at),
            None => self.stalls().first_stall(id, at),
        });
        if tenant.is_none() {
            self.stalls().add_first_without_worker(id, &mut reasons);
            self.stalls().add_lanes_without_worker(id, &mut reasons);
        }
        if let Some(quota) = self.gates.definitions.quota_of_pool(id) {
            self.add_quota_reasons(id, quota, tenant, at, &mut reasons);
            return reasons;
        }
        self.add_suspension(id, at, &mut reasons);
        if let Some(window) = QuotaWindow::parse(id)
            && let Some(quota) = self.query.quota(&window.quota)
        {
            let mut limits = self
                .limit_reader()
                .rate_limits(quota.definition, window.tenant, at);
            let limit = limits.find(|limit| limit.usage.window == id);
            reasons.extend(limit.and_then(|limit| self.rate_reason(limit, &reasons, at)));
        } else if reasons.is_empty()
            && self
                .query
                .window_usage(id, at)
                .is_some_and(|it| it.remaining == 0)
        {
            reasons.push(Cause::UsedUp.of(id, None));
        }
        reasons.extend(self.failure_reason(id, at));
        reasons
    }

    fn add_quota_reasons(
        self,
        id: &str,
        quota: &Quota,
        tenant: Option<&str>,
        at: Instant,
        reasons: &mut Vec<StatusReason>,
    ) {
        if reasons.is_empty() && tenant.is_none() {
            let mut further = quota.rates.iter().skip(1);
            reasons.extend(
                further
                    .find_map(|rate| self.stalls().first_stall(&quota.window_id(rate, None), at)),
            );
        }
        let mut denials = self.query.recent_denials(&quota.name, at);
        // A tenant at its own limit uses up none of the shared ones, so nothing else would name it.
        let denied = (denials > 0)
            .then(|| self.most_denied(id, tenant, at))
            .flatten();
        let shown = tenant.or(denied.as_ref().map(|(_, name)| &**name));
        let mut owners = self.limit_reader().owners(&quota.name, shown);
        if tenant.is_none() && shown.is_some() {
            // The shared limits of a descendant hold up that tenant, but not this quota.
            owners.retain(|(owner, of)| {
                of.is_some()
                    || self
                        .query
                        .quota_lineage(&quota.name)
                        .any(|it| it.name == owner.name)
            });
        }
        for (quota, tenant) in owners {
            let whole = tenant.map(|tenant| QuotaWindow::whole_tenant(&quota.name, tenant));
            self.add_suspension(&whole.unwrap_or_else(|| pool_of(&quota.name)), at, reasons);
            for limit in self.limit_reader().rate_limits(quota, tenant, at) {
                self.add_suspension(&limit.usage.window, at, reasons);
                reasons.extend(self.rate_reason(limit, reasons, at));
            }
        }
        match tenant {
            Some(_) => denials = denials.min(denied.map_or(0, |(count, _)| count)),
            None => reasons.extend(self.failure_reason(id, at)),
        }
        reasons.extend((denials > 0).then(|| Cause::Denials(denials).of(id, None)));
        reasons.extend(
            self.tenant_memory_cause(quota)
                .map(|cause| cause.of(id, None)),
        );
    }

    fn add_suspension(self, id: &str, at: Instant, reasons: &mut Vec<StatusReason>) {
        let scope = self.gates.windows.number(id);
        for reason in scope.map_or_default(|scope| self.stalls().suspensions(scope, at)) {
            if !reasons.contains(&reason) {
                reasons.push(reason);
            }
        }
    }

    fn rate_reason(
        self,
        limit: LimitView<'_>,
        known: &[StatusReason],
        at: Instant,
    ) -> Option<StatusReason> {
        let (Measure::Rate(rate), usage) = (limit.measure, limit.usage) else {
            return None;
        };
        let percent = usage.used.saturating_mul(100).checked_div(usage.limit)?;
        let (id, resets_at) = (usage.window.clone(), usage.resets_at);
        let stall = known.first().and_then(|reason| match &reason.cause {
            Cause::Stalled(stall) => Some(stall),
            _ => None,
        });
        let needed = self.required_cost(&usage, stall, at).unwrap_or(1);
        let (is_short, is_oversized) = (usage.remaining < needed, usage.limit < needed);
        if rate.period().is_none() {
            return (is_short && !is_oversized && stall.is_none())
                .then(|| Cause::UsedUp.of(&id, resets_at));
        }
        // Running work may still return what it has reserved.
        if is_short && !self.limit_reader().may_open_on_settlement(&id, needed, at) {
            let is_spent =
                !is_oversized && (limit.tenant.is_some() || percent >= SPENT_PERCENT_MIN);
            return Some(if is_spent {
                Cause::Spent(usage, needed).of(&id, resets_at)
            } else {
                Cause::TooCostly(usage, needed).of(&id, None)
            });
        }
        let runs_out_at = self
            .query
            .runs_out_at(&limit.quota.name, &usage, at)
            .filter(|time| *time > at);
        (runs_out_at.is_some() || percent >= RUNNING_OUT_PERCENT)
            .then(|| Cause::RunningOut(usage).of(&id, runs_out_at))
    }

    /// The cost of the job that waits for a rate, or else of the last denied request if that is
    /// still relevant.
    fn required_cost(self, usage: &RateUsage, stall: Option<&Stall>, at: Instant) -> Option<u64> {
        if let Some(Stall::Rate { window, cost, .. }) = stall
            && *window == usage.window
            && (1..=usage.limit).contains(cost)
        {
            return Some(*cost);
        }
        let refused = self.query.usage.last_denials.get(&usage.window)?;
        let is_within = |minutes| last_minutes(minutes, at).contains(&refused.at);
        let stands = if refused.cost > usage.limit {
            // A client may lower such a cost and ask again, so it counts only while nothing else happens.
            usage.used == refused.used && usage.remaining > 0 && stall.is_none() && is_within(60)
        } else {
            // Smaller work has passed since, if the count has risen.
            usage.used <= refused.used || is_within(1)
        };
        stands.then_some(refused.cost)
    }

    fn failure_reason(self, id: &str, at: Instant) -> Option<StatusReason> {
        let open = Some(self.query.recent_failures_under(id, at)).filter(|open| *open > 0)?;
        let mut recent = Counts::default();
        if let Some(reader) = self.query.usage.reader(id, Step::Minute) {
            let points = reader
                .periods(last_minutes(10, at))
                .filter_map(|at| reader.point(at));
            points.for_each(|point| recent.merge(&point.counts));
        }
        let are_many = recent.failures.min(open) >= FAILED_PERMITS_MIN.max(recent.starts / 5);
        // A permit's caller sees its error, but a job of a worker or an event waits for somebody to rerun it.
        let cause = if are_many || self.query.has_failed_worker_jobs(id, at) {
            Cause::Failing(open)
        } else {
            Cause::FailedPermits(open)
        };
        Some(cause.of(id, None))
    }

    fn tenant_memory_cause(self, quota: &Quota) -> Option<Cause> {
        quota.tenant_rates().next()?;
        let memory = self.query.quota_view().tenant_memory(&quota.name)?;
        if memory.is_full() {
            return Some(Cause::TenantMemoryFull);
        }
        let percent = memory.used_bytes * 100 / memory.limit_bytes;
        memory
            .is_nearly_full()
            .then_some(Cause::TenantMemory(percent))
    }

    /// The tenant with the most denials in the last minute, and their number. With `only`, no other
    /// tenant counts.
    fn most_denied(self, id: &str, only: Option<&str>, at: Instant) -> Option<(u64, Arc<str>)> {
        let only = only.map(Arc::from);
        let tenants = self
            .query
            .usage
            .reader(id, Step::Minute)?
            .tenants(&last_minutes(1, at), only.as_ref());
        let denials = tenants
            .into_iter()
            .map(|(name, counts)| (counts.unpacked().denials, Arc::clone(name)));
        denials.max().filter(|(count, _)| *count > 0)
    }
}
