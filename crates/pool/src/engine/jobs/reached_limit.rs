//! Logs the limit that aborts a job, because an edit or override may change it afterwards (S180).

use alloc::boxed::Box;

use crate::engine::Pool;
use crate::model::job::{Note, ScopeNumber};
use crate::model::outcome::Reason;
use crate::model::reached_limit::{Allowance, ReachedLimit};
use crate::model::scope::Gate;
use crate::parts::gates::{Applicant, Gates};

impl Pool {
    /// Call this while the job is still being admitted or queued.
    pub(super) fn log_reached_limit(&mut self, job: &Applicant, reason: Reason) {
        if !self.features().logs_reached_limits() {
            return;
        }
        let limit = if reason == Reason::QueueFull {
            let full = self.waiters_view().full_queue(job);
            full.and_then(|(pool, allowance)| limit_of(self.gates(), pool, allowance, false))
        } else {
            let blocker = self.waiters_view().blocker_of(job);
            blocker.and_then(|(job, blocked)| limit_at(self.gates(), &job, blocked.gate))
        };
        if let Some(limit) = limit {
            let note = Note::LimitReached(Box::new(limit));
            self.jobs.log(job.number(), note, self.now());
        }
    }
}

/// `None` if the job lacks a server, which is not a limit.
fn limit_at(gates: Gates<'_>, job: &Applicant, gate: Gate) -> Option<ReachedLimit> {
    if let Gate::Rate(scope) = gate {
        return rate_limit(gates, job, scope);
    }
    if let Some(pool) = gate.tenant_slots_of(job.pool) {
        let slots = Allowance::TenantSlots(job.tenant_max_at(gate)?);
        return limit_of(gates, pool, slots, false);
    }
    let pool = gate.slots_of(job.pool)?;
    let slots = Allowance::Slots(gates.slots_in(job, pool, job.priority())?);
    let r#override = gates.windows.scope(pool)?.sizes.as_ref();
    let is_overridden = r#override.is_some_and(|r#override| r#override.amount.is_some());
    limit_of(gates, pool, slots, is_overridden)
}

fn rate_limit(gates: Gates<'_>, job: &Applicant, scope: ScopeNumber) -> Option<ReachedLimit> {
    let now = gates.header.now();
    if gates.backs_off(Gate::Rate(scope)) {
        return limit_of(gates, scope, Allowance::Backoff, false);
    }
    // A tenant's rates are checked first, and may have no scope of their own.
    let id: Box<str> = match gates.closed_tenant_rates(job, now).next() {
        Some(need) => need.window().into(),
        None if gates.slowed_until(scope, job.priority(), now).is_some() => {
            return limit_of(gates, scope, Allowance::Slowdown, false);
        }
        None => (*gates.windows.scope(scope)?.name).into(),
    };
    let of_quota = gates.definitions.quota_window(&id).map(|(_, rate, _)| rate);
    // An open window keeps the settings of the job that opened it.
    let open = gates.read_named(&id, now).map(|open| open.meter.settings);
    let declared =
        || of_quota.map_or_else(|| job.interned.rate_at(&id), |rate| Some(rate.settings()));
    let r#override = gates.windows.named_rate_override(&id);
    let rate = open.or_else(declared)?.under(r#override);
    let period = of_quota.filter(|_| r#override.window_s.is_none());
    let allowance = Allowance::Rate {
        count: rate.count,
        unit: of_quota.map(|rate| rate.unit.clone()),
        window_s: rate.window_s,
        period: period.and_then(|rate| Some(rate.period()?.1)),
    };
    Some(ReachedLimit {
        id,
        allowance,
        is_overridden: r#override.count.is_some() || r#override.window_s.is_some(),
    })
}

fn limit_of(
    gates: Gates<'_>,
    scope: ScopeNumber,
    allowance: Allowance,
    is_overridden: bool,
) -> Option<ReachedLimit> {
    Some(ReachedLimit {
        id: (*gates.windows.scope(scope)?.name).into(),
        allowance,
        is_overridden,
    })
}
