//! The model's order of acquisition, hard blockers and nested work (S193–S195).

use fermata_pool::command::Executor;
use fermata_pool::limits::Mode;

use super::gates::{blocked_at, gates_of};
use super::history::{Gate, Job, Model, Wait};
use super::holds::is_tenant_gate;
use super::job_spec;
use super::named_quotas::is_tenant_backoff;
use super::windows::Opening;

/// The steps of S193.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    TenantRate,
    TenantSlot,
    LongKey,
    ShortKey,
    PoolRate,
    Worker,
    Event,
    Slot(Option<usize>),
    ShortQuotaRate,
}

fn is_key(gate: &Gate) -> bool {
    matches!(gate, Gate::Rate(scope) if scope.starts_with("rate:"))
}

/// Whether a head lets nested work pass a gate that it keeps.
pub(crate) fn yields(kept: &Gate, awaited: &Gate) -> bool {
    let is_rate = |gate: &Gate| matches!(gate, Gate::Rate(_));
    match kept {
        _ if kept == awaited => false,
        Gate::TenantSlot(_) => true,
        Gate::Rate(_) => !is_rate(awaited) || is_tenant_gate(kept) && !is_tenant_gate(awaited),
        Gate::Event | Gate::Slot(_) | Gate::Worker => false,
    }
}

impl Model {
    fn step_of(&self, job: &Job<'_>, gate: &Gate) -> Step {
        let scope = match gate {
            Gate::TenantSlot(_) => return Step::TenantSlot,
            Gate::Worker => return Step::Worker,
            Gate::Event => return Step::Event,
            Gate::Slot(pool) => return Step::Slot(self.creation_of(pool)),
            Gate::Rate(scope) => scope,
        };
        let mut rates = job_spec::rates(job).into_iter();
        let rate = rates.find(|(of, ..)| of == scope);
        let is_long =
            rate.is_some_and(|(_, rate, _)| self.unused_window(scope, rate).window_s() > 60);
        match (is_key(gate), is_long) {
            _ if is_tenant_gate(gate) => Step::TenantRate,
            (true, true) => Step::LongKey,
            (true, false) => Step::ShortKey,
            (false, false) if job.quota.is_some() => Step::ShortQuotaRate,
            (false, _) => Step::PoolRate,
        }
    }

    pub(crate) fn lacks_usable_worker(&self, job: &Job<'_>) -> bool {
        let mut sizes = self.targeted(job).into_iter().map(|(it, _)| it.max_jobs);
        job.plan.executor == Executor::Worker
            && sizes.all(|max| max.is_some_and(|max| u64::from(max) < job.weight()))
    }

    /// Whether a pause, a backoff or an override of 0 is in force at a gate.
    fn is_stopped(&self, job: &Job<'_>, gate: &Gate) -> bool {
        match gate {
            Gate::Rate(scope) => self.is_suspended(scope) || self.override_count(scope) == Some(0),
            Gate::Event => self.event_is_paused(job),
            Gate::Slot(pool) => self.effective_amount(job, pool) == Some(0),
            Gate::TenantSlot(_) | Gate::Worker => {
                self.effective_amount(job, &job_spec::pool_of(job)) == Some(0)
            }
        }
    }

    /// Whether a head that has cleared these gates may keep `kept`, which is one of them.
    pub(crate) fn may_keep(
        &self,
        job: &Job<'_>,
        cleared: &[Gate],
        kept: &Gate,
        awaited: &Gate,
    ) -> bool {
        let (step, awaited_step) = (self.step_of(job, kept), self.step_of(job, awaited));
        let waits_again = cleared.contains(awaited)
            && (cleared.last() != Some(awaited) || *awaited == Gate::Worker);
        let is_own_rate = matches!(step, Step::TenantRate | Step::LongKey);
        let idles_tenant = step == Step::TenantSlot
            && matches!(
                awaited_step,
                Step::TenantSlot | Step::LongKey | Step::PoolRate
            );
        let cannot_start = self.is_stopped(job, awaited)
            || self.is_oversized(job, awaited)
            || *awaited == Gate::Worker && self.lacks_usable_worker(job);
        step <= awaited_step
            && (waits_again || is_own_rate && !matches!(awaited, Gate::Rate(_)))
            && !idles_tenant
            && !cannot_start
    }

    /// The gate that a head must wait for instead. `wait.kept` may include the worker gate.
    pub(crate) fn hard_blocker(&self, job: &Job<'_>, wait: &Wait) -> Option<Gate> {
        if !self.has_format(7) {
            return None;
        }
        let mut held = Vec::from_iter(wait.kept.iter().map(|gate| self.step_of(job, gate)));
        held.extend(wait.reservation.as_ref().map(|_| Step::Worker));
        let keeps_any = !held.is_empty();
        held.extend(match &wait.gate {
            Gate::Rate(scope) => {
                let is_large = self
                    .demand(job, scope)
                    .is_some_and(|(needed, _)| needed > 1);
                (is_large
                    && !self.is_oversized(job, &wait.gate)
                    && !self.is_stopped(job, &wait.gate))
                .then(|| self.step_of(job, &wait.gate))
            }
            Gate::Worker => self.workers_of(job).map(|_| Step::PoolRate),
            _ => None,
        });
        let last = held.into_iter().max()?;
        if self.lacks_usable_worker(job) && (keeps_any || wait.gate != Gate::Worker) {
            return Some(Gate::Worker);
        }
        if last == Step::TenantRate {
            return None;
        }
        let opening = |gate: &Gate| match gate {
            Gate::Rate(scope) => self.opening_for(job, scope),
            _ => Opening::Open,
        };
        let is_late = |gate: &&Gate| opening(gate) > opening(&wait.gate);
        let waits_at = |gate: &&Gate| {
            blocked_at(job, (*gate).clone()).mode != Some(Mode::Skip)
                || job.was_requeued
                || !matches!(gate, Gate::Rate(scope) if !self.is_suspended(scope))
        };
        let mut closed = gates_of(job);
        closed.retain(|gate| *gate != Gate::Worker && !self.is_open(job, gate));
        let (of_tenant, others): (Vec<&Gate>, _) = closed.iter().partition(|it| is_tenant_gate(it));
        let must_wait = |gate: &&Gate| {
            !matches!(gate, Gate::Rate(_)) || is_tenant_backoff(gate) || is_late(gate)
        };
        if of_tenant.iter().any(must_wait) {
            return Some(of_tenant[0].clone());
        }
        let others = || others.iter().copied().filter(waits_at);
        let concerns_keys = last > Step::PoolRate || last == Step::PoolRate && job.quota.is_some();
        let keys = others()
            .filter(|it| concerns_keys && is_key(it))
            .filter(is_late);
        let stopped = others().find(|gate| self.is_stopped(job, gate));
        stopped
            .or(keys.rev().max_by_key(|gate| opening(gate)))
            .cloned()
    }

    /// Whether a head that lets go for this hard blocker has cleared the gate that it waited for.
    pub(crate) fn is_own_limit(&self, job: &Job<'_>, blocker: &Gate) -> bool {
        *blocker != Gate::Worker && !self.is_stopped(job, blocker)
    }
}
