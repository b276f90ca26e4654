//! Names what holds up a pool or bucket (S105).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::explain::backlog::SCANNED_MAX;
use crate::explain::outlook::Stall;
use crate::explain::reason::{Cause, StatusReason};
use crate::model::command::Executor;
use crate::model::id::{QuotaWindow, ScopeId, is_bucket_name};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::resource::Resource;
use crate::model::scope::Gate;
use crate::model::slowdown::Slowdown;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Gates};
use crate::parts::waiters::Waiters;
use crate::parts::windows::OverriddenLimit;
use crate::query::QueryView;

/// How many sets of targets without a worker the status of one pool names.
const TARGET_SETS_MAX: usize = 4;

/// Names what holds up the next job of a pool, bucket or tenant.
#[derive(Clone, Copy)]
pub(super) struct Stalls<'a> {
    gates: Gates<'a>,
    waiters: &'a Waiters,
    query: QueryView<'a>,
}

impl<'a> Stalls<'a> {
    pub(super) fn new(query: QueryView<'a>) -> Self {
        Self {
            gates: query.gates,
            waiters: query.waiters,
            query,
        }
    }

    /// See `ClusterState::stall`.
    pub(super) fn stall(self, name: &str, at: Instant) -> Option<Stall> {
        match self.first_stall(name, at.max(self.gates.now()))?.cause {
            Cause::Stalled(stall) => Some(stall),
            _ => None,
        }
    }

    pub(super) fn first_stall(self, name: &str, at: Instant) -> Option<StatusReason> {
        let number = self.gates.windows.number(name)?;
        let mut lineage = self.gates.definitions.lineage(number);
        if let Some(reason) = lineage.find_map(|scope| self.suspension(scope, at)) {
            return Some(reason);
        }
        if let Some(job) = self.first_oversized(number) {
            return self.rate_stall(&self.gates.applicant(job)?, number, at);
        }
        let (head, gate) = if is_bucket_name(name) {
            (self.first_waiter_at(number)?, Gate::Rate(number))
        } else {
            // Only the jobs of a quota's descendants may be waiting for it.
            let at_slots = || {
                Some((
                    self.waiters.managed().holder(&Resource::Slots(number))?.job,
                    Gate::Slot,
                ))
            };
            self.query
                .waiters_view()
                .first_head(number)
                .or_else(at_slots)
                .or_else(|| Some((self.first_waiter_at(number)?, Gate::Rate(number))))
                .or_else(|| self.descendant_at_ancestor(number))?
        };
        self.stall_at(name, head, gate, at)
    }

    /// What holds up a tenant's next job in a quota or its descendants.
    pub(super) fn tenant_stall(
        self,
        name: &str,
        tenant: &str,
        at: Instant,
    ) -> Option<StatusReason> {
        let (pools, tenant) = (
            self.gates
                .definitions
                .subtree(self.gates.windows.number(name)?),
            tenant.into(),
        );
        let mut heads =
            pools.filter_map(|pool| self.query.waiters_view().first_head_of(pool, Some(&tenant)));
        let (job, _) = heads.next()?;
        let head = self.gates.applicant(job)?;
        self.stall_at(
            self.query.scope_name(head.pool)?,
            job,
            self.gate_of_head(&head),
            at,
        )
    }

    /// The gate that the first job of a queue waits for.
    pub(super) fn gate_of_head(self, head: &Applicant) -> Gate {
        let managed = self.waiters.managed();
        match managed.get(head.number()) {
            Some(head) => managed.awaited_gate(head),
            None => match self.query.waiters_view().head_of(&head.queue) {
                Some((job, gate)) if job == head.number() => gate,
                // A dry run's job waits for the first gate that is closed.
                _ => self
                    .query
                    .waiters_view()
                    .check_gates(head, 0, self.gates.now())
                    .map_or_else(|blocked| blocked.gate, |_| Gate::Due),
            },
        }
    }

    pub(super) fn stall_at(
        self,
        name: &str,
        head: JobNumber,
        gate: Gate,
        at: Instant,
    ) -> Option<StatusReason> {
        let head = self.gates.applicant(head)?;
        let stalled = |stall, scope: &str| Some(Cause::Stalled(stall).of(scope, None));
        let tenant_in = |pool| {
            let quota = &head.level(pool)?.stored.quota.name;
            Some(QuotaWindow::whole_tenant(
                quota,
                head.queue.tenant.as_ref()?,
            ))
        };
        match gate {
            Gate::Due => None,
            Gate::Slot => stalled(Stall::Slot, name),
            Gate::ParentSlot(pool) => {
                let pool = self.query.scope_name(pool)?;
                stalled(Stall::ParentSlot { pool: pool.into() }, pool)
            }
            Gate::TenantSlot => stalled(Stall::TenantSlot, &tenant_in(head.pool)?),
            Gate::ParentTenantSlot(pool) => stalled(Stall::TenantSlot, &tenant_in(pool)?),
            Gate::Event => self.event_stall(&head, at),
            Gate::Worker => self.worker_stall(&head, name),
            Gate::Rate(scope) => self
                .suspension(scope, at)
                .or_else(|| self.slowdown_stall(&head, scope, at))
                .or_else(|| self.rate_stall(&head, scope, at)),
        }
    }

    fn event_stall(self, head: &Applicant, at: Instant) -> Option<StatusReason> {
        let event = String::from(&**head.interned.event.as_ref()?);
        let scope = ScopeId::Event(&event).name();
        let (stall, until) = match self.gates.event_pause(head, at) {
            Some(pause) => (Stall::EventPaused { event }, pause.until),
            None => {
                let max = self.gates.event_max(head)?;
                (Stall::EventMax { event, max }, None)
            }
        };
        Some(Cause::Stalled(stall).of(&scope, until))
    }

    fn worker_stall(self, head: &Applicant, scope: &str) -> Option<StatusReason> {
        let stall = self.worker_shortage(head).unwrap_or(Stall::BusyWorkers);
        Some(StatusReason {
            job: Some(Arc::clone(&self.gates.jobs.get(head.number())?.id)),
            holds_up_others: self.query.waiters_view().holds_up_other_lanes(head),
            ..Cause::Stalled(stall).of(scope, None)
        })
    }

    /// The reason of a job that no worker could run. It waits at one gate at a time, so a pause or a rate would
    /// hide this.
    pub(super) fn missing_worker(self, head: &Applicant, scope: &str) -> Option<StatusReason> {
        self.worker_shortage(head)?;
        self.worker_stall(head, scope)
    }

    /// See `ClusterState::worker_reason`.
    pub(super) fn worker_reason(self, job: &str) -> Option<StatusReason> {
        let job = self.gates.applicant(self.gates.jobs.number_of_job(job)?)?;
        self.worker_stall(&job, self.query.scope_name(job.pool)?)
    }

    pub(super) fn add_first_without_worker(self, name: &str, reasons: &mut Vec<StatusReason>) {
        let first = || {
            let (job, _) =
                (self.query.waiters_view()).first_head(self.gates.windows.number(name)?)?;
            self.missing_worker(&self.gates.applicant(job)?, name)
        };
        reasons.extend(first().filter(|reason| !reasons.contains(reason)));
    }

    /// Adds the heads of a pool with several lanes that lack a worker, one for each set of targets. The pool's
    /// other work goes on, so nothing else would show them. Full workers count only if nothing is worse.
    pub(super) fn add_lanes_without_worker(self, name: &str, reasons: &mut Vec<StatusReason>) {
        let pool = self.gates.windows.number(name).into_iter();
        let heads = pool.flat_map(|pool| self.waiters.managed().heads_in(pool).take(SCANNED_MAX));
        let heads = Vec::from_iter(heads.filter(|head| head.job.queue.owner.is_lane()));
        if heads.len() < 2 {
            return;
        }
        let targets_of = |reason: &StatusReason| {
            let job = self
                .gates
                .jobs
                .get(self.gates.jobs.number_of_job(reason.job.as_ref()?)?)?;
            Some(Arc::clone(
                self.gates.fleet.targets_of(&self.gates.jobs.interned(job)),
            ))
        };
        let mut named = Vec::from_iter(reasons.iter().filter_map(targets_of));
        for head in &heads {
            if named.len() < TARGET_SETS_MAX
                && !named.contains(&head.targets)
                && let Some(reason) = self.missing_worker(&head.job, name)
            {
                named.push(Arc::clone(&head.targets));
                reasons.push(reason);
            }
        }
        let waiting = heads.iter().find(|head| head.status.gate() == Gate::Worker);
        if let Some(head) = waiting.filter(|_| named.is_empty()) {
            reasons.extend(self.worker_stall(&head.job, name));
        }
    }

    /// See `ClusterState::oversized_job`.
    pub(super) fn oversized_job(self, pool: &str) -> Option<&'a str> {
        Some(
            &self
                .gates
                .jobs
                .get(self.first_oversized(self.gates.windows.number(pool)?)?)?
                .id,
        )
    }

    /// The first head of a descendant that waits for one of this quota's ancestors, and its gate.
    fn descendant_at_ancestor(self, pool: ScopeNumber) -> Option<(JobNumber, Gate)> {
        let quota_of = |gate| match gate {
            Gate::ParentSlot(pool) => Some(pool),
            Gate::Rate(scope) => Some(self.gates.quota_of_window(scope)?.0),
            _ => None,
        };
        let ancestors = self.gates.definitions.ancestors_of(pool);
        let descendants = self.gates.definitions.subtree(pool).skip(1);
        let mut heads = descendants.filter_map(|pool| self.query.waiters_view().first_head(pool));
        heads.find(|(_, gate)| quota_of(*gate).is_some_and(|pool| ancestors.contains(&pool)))
    }

    fn first_oversized(self, pool: ScopeNumber) -> Option<JobNumber> {
        let heads = self.waiters.managed().heads_in(pool).take(SCANNED_MAX);
        let mut firsts = heads.filter_map(|head| self.waiters.jobs_in(&head.job.queue)?.first());
        firsts
            .find(|order| self.query.waiters_view().is_passed_over(*order))
            .map(|order| self.gates.jobs.job_at(order))
    }

    pub(super) fn first_waiter_at(self, scope: ScopeNumber) -> Option<JobNumber> {
        let plain = || {
            Some(
                self.gates
                    .jobs
                    .job_at(self.waiters.first_rate_waiter(scope)?.0),
            )
        };
        self.waiters
            .managed()
            .rate_waiters(scope)
            .next()
            .or_else(plain)
    }

    /// The suspension of a scope, and its backoff, which may outlast a pause or an override.
    pub(super) fn suspensions(self, number: ScopeNumber, at: Instant) -> Vec<StatusReason> {
        let backoff = (self.query.scope_name(number)).and_then(|id| self.backoff_reason(id, at));
        let mut reasons = Vec::from_iter(self.suspension(number, at).into_iter().chain(backoff));
        reasons.dedup();
        reasons
    }

    /// The pause or backoff of a scope.
    pub(super) fn suspension(self, number: ScopeNumber, at: Instant) -> Option<StatusReason> {
        let scope = self.gates.windows.scope(number)?;
        let name = &*scope.name;
        if let Some(reason) = self.pause_reason(name, at) {
            return Some(reason);
        }
        let has_rate = || is_bucket_name(name) || self.query.pool_rate(name).is_some();
        let limit = match &scope.sizes {
            Some(r#override) if r#override.amount == Some(0) => OverriddenLimit::Max,
            Some(_) if self.gates.windows.override_count(name) == Some(0) && has_rate() => {
                OverriddenLimit::Rate
            }
            _ => return self.backoff_reason(name, at),
        };
        let until = self.gates.windows.override_end(number, limit);
        Some(Cause::Stalled(Stall::Paused { by: name.into() }).of(name, until))
    }

    pub(super) fn pause_reason(self, id: &str, at: Instant) -> Option<StatusReason> {
        let until = self.gates.named_pause(id, at)?.until;
        Some(Cause::Stalled(Stall::Paused { by: id.into() }).of(id, until))
    }

    pub(super) fn backoff_reason(self, id: &str, at: Instant) -> Option<StatusReason> {
        let until = self.gates.backoff_until(id, at)?;
        Some(Cause::Stalled(Stall::BackingOff { by: id.into() }).of(id, Some(until)))
    }

    fn slowdown_stall(
        self,
        head: &Applicant,
        scope: ScopeNumber,
        at: Instant,
    ) -> Option<StatusReason> {
        let until = self.gates.slowed_until(scope, head.priority(), at)?;
        let is_last = self.gates.opening_for(head, scope, at).time(at) == Some(until);
        let by = self.query.scope_name(scope).filter(|_| is_last)?;
        Some(
            Cause::Stalled(Stall::Slowed { by: by.into() })
                .of(by, self.gates.windows.slowdown(scope).map(Slowdown::until)),
        )
    }

    fn rate_stall(self, head: &Applicant, scope: ScopeNumber, at: Instant) -> Option<StatusReason> {
        let name = self.query.scope_name(scope)?;
        let pool = self.query.scope_name(head.pool)?;
        let rates = self.query.rates_of_job(head, pool, at);
        // A tenant's rate that is too small may have no gate of its own.
        let oversized = rates.iter().find(|rate| rate.is_oversized());
        let Some(rate) = oversized.or_else(|| rates.iter().find(|rate| rate.window == name)) else {
            return Some(Cause::Stalled(Stall::Slot).of(pool, None));
        };
        let stall = Stall::Rate {
            window: rate.window.clone(),
            unit: rate.unit.clone(),
            cost: rate.cost,
            left: rate.remaining.saturating_sub(rate.reserve),
            capacity: rate.capacity.saturating_sub(rate.reserve),
        };
        Some(Cause::Stalled(stall).of(&rate.window, None))
    }

    /// Why no worker would take a job even if all were idle.
    pub(super) fn worker_shortage(self, job: &Applicant) -> Option<Stall> {
        if job.interned.spec.executor != Executor::Worker
            || self.gates.fleet.could_run(&job.interned)
        {
            return None;
        }
        let weight = job.interned.rules.weight;
        let targeted = self.gates.fleet.targeted_by(&job.interned);
        let mut sizes = targeted
            .filter_map(|number| Some(self.gates.fleet.get(number)?.definition.max_jobs))
            .peekable();
        let is_matched = sizes.peek().is_some();
        let fits = sizes.any(|max_jobs| max_jobs.is_none_or(|max| weight <= max));
        Some(if is_matched && !fits {
            Stall::TooHeavy { weight }
        } else {
            Stall::NoWorker
        })
    }
}
