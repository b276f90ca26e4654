//! Checks a job's gates in their fixed order (S12).
//!
//! Admission calls `check_own_gates`, for the event and the pool's slot and window, and then `check_shared_gates`, for the
//! buckets and a worker. `is_open_for` tests one rate. Most of the rest concerns quotas.

use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, WorkerNumber};
use crate::model::limits::Mode;
use crate::model::outcome::Reason;
use crate::model::quota::JobOptions;
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::model::window::Opening;
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;
use crate::parts::gates::needs::Need;

/// The first gate that blocks a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Blocked {
    pub(crate) gate: Gate,
    /// The mode of the job's limit at that gate.
    pub(crate) mode: Option<Mode>,
}

impl Blocked {
    /// The abort reason for this gate (S16).
    pub(crate) fn reason(self) -> Reason {
        match self.gate {
            Gate::Due
            | Gate::Slot
            | Gate::TenantSlot
            | Gate::ParentSlot(_)
            | Gate::ParentTenantSlot(_)
            | Gate::Event => Reason::ConcurrencyLimited,
            Gate::Rate(_) => Reason::RateLimited,
            Gate::Worker => Reason::NoWorker,
        }
    }
}

impl<'a> Gates<'a> {
    /// Checks the event, the pool's slot and window, and the other gates of its quota and ancestors (S80, S131).
    pub(crate) fn check_own_gates(self, job: &Applicant, at: Instant) -> Result<(), Blocked> {
        if !self.is_event_open(job, at) {
            return Err(self.blocked_at(job, Gate::Event));
        }
        self.check_tenant_gates(job, at)?;
        for pool in job.pools() {
            if !self.has_slot(job, pool) {
                return Err(self.blocked_at(job, job.slot_gate(pool)));
            }
            if let Some(closed) = job
                .rates_in(pool)
                .find(|scope| !self.is_open_for(job, *scope, at))
            {
                return Err(self.blocked_at(job, Gate::Rate(closed)));
            }
        }
        Ok(())
    }

    /// Checks the buckets, then picks a worker if the job needs one.
    pub(crate) fn check_shared_gates(
        self,
        interned: &InternedSpec,
        options: Option<&JobOptions>,
        seed: u64,
        at: Instant,
    ) -> Result<Option<WorkerNumber>, Blocked> {
        self.check_buckets(interned, options, at)?;
        if interned.spec.executor != Executor::Worker {
            return Ok(None);
        }
        match self.pick(interned, seed) {
            Some(worker) => Ok(Some(worker)),
            None => Err(Blocked {
                gate: Gate::Worker,
                mode: None,
            }),
        }
    }

    pub(crate) fn check_buckets(
        self,
        interned: &InternedSpec,
        options: Option<&JobOptions>,
        at: Instant,
    ) -> Result<(), Blocked> {
        for (bucket, rate) in interned.bucket_rules() {
            let cost = options.map_or(1, |options| options.cost_of(&bucket.name));
            if let Some(number) = self.windows.number(&bucket.name)
                && !self
                    .windows
                    .is_rate_open(number, cost, self.as_own(rate), at)
            {
                return Err(Blocked {
                    gate: Gate::Rate(number),
                    mode: Some(bucket.mode),
                });
            }
        }
        Ok(())
    }

    /// Checks the per-tenant slots and rates of the job's quota. They come first, so that a tenant at
    /// its own limit holds no shared gate (S84).
    pub(crate) fn check_tenant_gates(self, job: &Applicant, at: Instant) -> Result<(), Blocked> {
        if job.queue.tenant.is_none() {
            return Ok(());
        }
        if let Some(pool) = job.pools().find(|pool| !self.has_tenant_slot(job, *pool)) {
            return Err(self.blocked_at(job, job.tenant_slot_gate(pool)));
        }
        if let Some(scope) = self.tenant_backoff(job, at) {
            return Err(self.blocked_at(job, Gate::Rate(scope)));
        }
        let closed = self.closed_tenant_rates(job, at).next();
        // An unused tenant rate has no scope to name, so report the pool's rate instead.
        let gate = closed.map(|need| Gate::Rate(need.scope.unwrap_or(job.pool)));
        gate.map_or(Ok(()), |gate| Err(self.blocked_at(job, gate)))
    }

    /// The scopes at which the job's tenant backs off or is paused (S128).
    pub(crate) fn tenant_backoffs(
        self,
        job: &Applicant,
        at: Instant,
    ) -> impl Iterator<Item = ScopeNumber> {
        let tenants = job.queue.tenant.iter();
        let scopes = tenants.flat_map(move |tenant| {
            job.levels().filter_map(move |level| {
                self.windows.whole_tenant(&level.stored.quota.name, tenant)
            })
        });
        scopes.filter(move |scope| self.windows.suspended_until(*scope, at).is_some())
    }

    pub(crate) fn tenant_backoff(self, job: &Applicant, at: Instant) -> Option<ScopeNumber> {
        self.tenant_backoffs(job, at).next()
    }

    pub(crate) fn closed_tenant_rates(
        self,
        job: &'a Applicant,
        at: Instant,
    ) -> impl Iterator<Item = Need<'a>> {
        self.tenant_needs_of(job)
            .filter(move |need| !self.admits(need, at))
    }

    /// Whether a rate of a quota has what is needed.
    fn admits(self, need: &Need<'a>, at: Instant) -> bool {
        if need.is_free {
            return need
                .scope
                .is_none_or(|scope| self.windows.suspended_until(scope, at).is_none());
        }
        let Some(units) = need.units(self.override_of(need)) else {
            return false;
        };
        match need.scope.filter(|scope| !scope.is_tenant_gate()) {
            Some(scope) => {
                self.windows.is_rate_open(scope, units, None, at)
                    && self.paced_until(need, at).is_none()
            }
            None => self.read(need, at).is_none_or(|it| it.is_open(units, at)),
        }
    }

    pub(crate) fn blocked_at(self, job: &Applicant, gate: Gate) -> Blocked {
        let mode = self.mode_at(job, gate);
        Blocked { gate, mode }
    }

    /// When the job's pool or one of its buckets next allows it to start.
    pub(crate) fn opening_for(self, job: &Applicant, scope: ScopeNumber, at: Instant) -> Opening {
        let opening = match self.cost_at(job, scope) {
            _ if self.exceeds_quota_at(job, scope) => Opening::Never,
            Some(cost) if scope.is_tenant_gate() => {
                let window = self
                    .need_at(job, scope)
                    .and_then(|need| self.read(&need, at));
                window.map_or(Opening::Open, |window| window.opening(cost, at))
            }
            Some(cost) => self
                .windows
                .rate_opening(scope, cost, self.own_rate(&job.interned, scope), at)
                .not_before(
                    self.paced_need(job, scope, at)
                        .and_then(|need| self.paced_until(&need, at)),
                ),
            None => Opening::Open.not_before(self.windows.suspended_until(scope, at)),
        };
        opening.not_before(self.slowed_until(scope, job.priority(), at))
    }

    /// Whether `opening_for` is `Open`.
    pub(crate) fn is_open_for(self, job: &Applicant, scope: ScopeNumber, at: Instant) -> bool {
        if self.slowed_until(scope, job.priority(), at).is_some() {
            return false;
        }
        if let Some(need) = job.quota.as_ref().and_then(|_| self.need_at(job, scope)) {
            return self.admits(&need, at);
        }
        match self.cost_at(job, scope) {
            Some(cost) => {
                self.windows
                    .is_rate_open(scope, cost, self.own_rate(&job.interned, scope), at)
            }
            None => self.windows.suspended_until(scope, at).is_none(),
        }
    }

    /// Whether a shared gate admits the job now.
    pub(crate) fn is_open_to(self, gate: Gate, interned: &InternedSpec) -> bool {
        match gate {
            Gate::Due
            | Gate::Slot
            | Gate::TenantSlot
            | Gate::ParentSlot(_)
            | Gate::ParentTenantSlot(_)
            | Gate::Event => true,
            Gate::Rate(scope) => self.windows.is_rate_open(
                scope,
                1,
                self.own_rate(interned, scope),
                self.header.now(),
            ),
            Gate::Worker => self.fleet.worker_for(interned).is_some(),
        }
    }

    /// When the backoff of the pool or bucket with this ID ends, if it lasts beyond `at`.
    pub(crate) fn backoff_until(self, name: &str, at: Instant) -> Option<Instant> {
        (self.windows).backoff_of(self.windows.number(name)?, at.max(self.now()))
    }

    /// Whether a backoff or a pause closes a rate gate.
    pub(crate) fn is_suspended(self, gate: Gate) -> bool {
        matches!(gate, Gate::Rate(scope) if self.windows.suspended_until(scope, self.header.now()).is_some())
    }

    pub(crate) fn is_used_up_at_vendor(self, gate: Gate) -> bool {
        let is_stopped = |scope| {
            self.windows
                .slowdown(scope)
                .is_some_and(|it| it.is_stopped(self.header.now()))
        };
        matches!(gate, Gate::Rate(scope) if is_stopped(scope))
    }

    /// Whether a backoff, a pause, an override of 0 or a vendor's limit closes the gate, which may last for days.
    pub(crate) fn is_stopped(self, job: &Applicant, gate: Gate) -> bool {
        match gate {
            Gate::Rate(scope) => self.is_rate_stopped(scope),
            Gate::Event => self.event_pause(job, self.now()).is_some(),
            _ => {
                self.slots_in(
                    job,
                    gate.slots_of(job.pool).unwrap_or(job.pool),
                    job.priority(),
                ) == Some(0)
            }
        }
    }

    /// Whether `is_stopped` holds for the slots or the rate of this scope.
    pub(crate) fn stops_work(self, scope: ScopeNumber) -> bool {
        let slots = self
            .windows
            .scope(scope)
            .and_then(|it| it.amount_in_force(0));
        slots == Some(0) || self.is_rate_stopped(scope)
    }

    fn is_rate_stopped(self, scope: ScopeNumber) -> bool {
        self.is_suspended(Gate::Rate(scope))
            || self.windows.override_count_at(scope) == Some(0)
            || self.is_used_up_at_vendor(Gate::Rate(scope))
    }

    /// Whether the cost cannot fit until an override or the quota changes, so the job must not hold
    /// the gate. A count of 0 blocks every job, so there the first one may as well hold it.
    pub(crate) fn is_oversized_at(self, job: &Applicant, number: ScopeNumber) -> bool {
        if self.is_quota_window(job, number) {
            return self.exceeds_quota_at(job, number);
        }
        let count = self.windows.override_count_at(number);
        count.is_some_and(|count| count > 0 && self.cost_at(job, number) > Some(count))
    }

    /// Whether a limit in `skip` mode aborts this queued job. It spares a requeued job. A backoff or
    /// a paused pool must not empty the queue either (S15, S20, S96, S175).
    pub(crate) fn skips_head(self, job: &Applicant, blocked: Blocked) -> bool {
        let is_spared = || match blocked.gate {
            Gate::Rate(_) => {
                self.header.features().queued_jobs_outlast_backoffs()
                    && self.is_suspended(blocked.gate)
            }
            // The slot may be free again by the time that the job could run.
            gate => self.is_stopped(job, gate) || !self.lacks_only_slots(job),
        };
        blocked.mode == Some(Mode::Skip) && !job.is_requeued && !is_spared()
    }

    fn lacks_only_slots(self, job: &Applicant) -> bool {
        let now = self.header.now();
        let needs_worker = job.interned.spec.executor == Executor::Worker;
        self.closed_tenant_rates(job, now).next().is_none()
            && self
                .shared_rates_of(job)
                .all(|scope| self.is_open_for(job, scope, now))
            && (!needs_worker || self.fleet.worker_for(&job.interned).is_some())
    }
}
