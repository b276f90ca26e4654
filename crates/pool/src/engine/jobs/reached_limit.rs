//! Logs the limit that aborts a job, because an edit or override may change it afterwards (S180).

use alloc::boxed::Box;

use crate::engine::ClusterState;
use crate::model::id::ScopeId;
use crate::model::job::{JobNumber, Note, ScopeNumber};
use crate::model::reached_limit::{Allowance, ReachedLimit};
use crate::model::scope::Gate;
use crate::parts::gates::{Applicant, Gates};

impl ClusterState {
    /// Logs the limit of `gate`, which is closed for `blocked`: the job itself, or one ahead of it.
    pub(super) fn log_closed_gate(&mut self, number: JobNumber, blocked: &Applicant, gate: Gate) {
        if self.features().logs_reached_limits()
            && let Some(limit) = gate_limit(self.gates(), blocked, gate)
        {
            self.log_limit(number, limit);
        }
    }

    pub(super) fn log_full_queue(&mut self, job: &Applicant) {
        if self.features().logs_reached_limits()
            && let Some((pool, allowance)) = self.waiters_view().full_queue(job)
            && let Some(limit) = scope_limit(self.gates(), pool, allowance, false)
        {
            self.log_limit(job.number(), limit);
        }
    }

    fn log_limit(&mut self, number: JobNumber, limit: ReachedLimit) {
        let note = Note::LimitReached(Box::new(limit));
        self.jobs.log(number, note, self.now());
    }
}

/// `None` if the job lacks a worker, which is not a limit.
fn gate_limit(gates: Gates<'_>, job: &Applicant, gate: Gate) -> Option<ReachedLimit> {
    // A pause is the reason even if another gate comes first.
    if let Some((scope, pause)) = gates.pause_for(job) {
        let note = pause.note.clone();
        return scope_limit(gates, scope, Allowance::Pause { note }, false);
    }
    if gate == Gate::Event {
        return Some(ReachedLimit {
            id: ScopeId::Event(job.interned.event.as_ref()?).name().into(),
            allowance: Allowance::EventSlots(gates.event_max(job)?.into()),
            is_overridden: false,
        });
    }
    if let Gate::Rate(scope) = gate {
        return rate_limit(gates, job, scope);
    }
    if let Some(pool) = gate.tenant_slots_of(job.pool) {
        let slots = Allowance::TenantSlots(job.tenant_max_at(gate)?);
        return scope_limit(gates, pool, slots, false);
    }
    let pool = gate.slots_of(job.pool)?;
    let slots = Allowance::Slots(gates.slots_in(job, pool, job.priority())?);
    let r#override = gates.windows.scope(pool)?.sizes.as_ref();
    let is_overridden = r#override.is_some_and(|r#override| r#override.amount.is_some());
    scope_limit(gates, pool, slots, is_overridden)
}

fn rate_limit(gates: Gates<'_>, job: &Applicant, scope: ScopeNumber) -> Option<ReachedLimit> {
    let now = gates.header.now();
    if gates.is_suspended(Gate::Rate(scope)) {
        return scope_limit(gates, scope, Allowance::Backoff, false);
    }
    // A tenant's rates are checked first, and may have no scope of their own.
    let id: Box<str> = match gates.closed_tenant_rates(job, now).next() {
        Some(need) => need.id().into(),
        None if gates.slowed_until(scope, job.priority(), now).is_some() => {
            return scope_limit(gates, scope, Allowance::Slowdown, false);
        }
        None => (*gates.windows.scope(scope)?.name).into(),
    };
    let of_quota = gates.definitions.quota_rate_of(&id);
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

fn scope_limit(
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
