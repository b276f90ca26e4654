//! Checks a job's gates in their fixed order (S12).

use crate::model::command::Executor;
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, ServerNumber};
use crate::model::limits::Mode;
use crate::model::outcome::Reason;
use crate::model::quota::LaunchOptions;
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
    /// The limit's mode, if the gate is a rate.
    pub(crate) mode: Option<Mode>,
}

impl Blocked {
    /// The abort reason for this gate (S16).
    pub(crate) fn reason(self) -> Reason {
        match self.gate {
            Gate::Due | Gate::Slot | Gate::TenantSlot => Reason::ConcurrencyLimited,
            Gate::Rate(_) => Reason::RateLimited,
            Gate::Server => Reason::NoServer,
        }
    }
}

impl Applicant {
    /// At this priority, the job may start while fewer jobs than this run in its pool, given the amount
    /// of the pool's override. `None` means unlimited.
    pub(crate) fn slots(&self, overridden: Option<u32>, priority: i8) -> Option<u64> {
        let overridden = overridden.map(u64::from);
        match &self.quota {
            None => overridden.or(Some(self.interned.rules.amount.into()).filter(|it| *it > 0)),
            // An override of 0 pauses the quota, which stops even work that needs no slot (S86).
            Some(_) if !self.needs_slot() => overridden.filter(|amount| *amount == 0),
            Some(stored) => {
                let max = overridden.or(stored.quota.max)?;
                Some(max - stored.quota.reserve(max, priority))
            }
        }
    }
}

impl<'a> Gates<'a> {
    /// Checks the pool's slot and window, and the other gates of its quota (S80).
    pub(crate) fn check_own_gates(self, job: &Applicant, at: Instant) -> Result<(), Blocked> {
        self.check_tenant_gates(job, at)?;
        if !self.has_slot(job) {
            return Err(self.blocked_at(job, Gate::Slot));
        }
        if !self.is_open_for(job, job.pool, at) {
            return Err(self.blocked_at(job, Gate::Rate(job.pool)));
        }
        self.check_quota_buckets(job, at)
    }

    /// Checks the buckets, then picks a server unless the caller executes the job.
    pub(crate) fn check_shared_gates(
        self,
        interned: &InternedSpec,
        options: Option<&LaunchOptions>,
        place: u64,
        at: Instant,
    ) -> Result<Option<ServerNumber>, Blocked> {
        for bucket in &interned.rules.buckets {
            let cost = options.map_or(1, |options| options.cost_of(&bucket.name));
            if let Some(number) = self.windows.number(&bucket.name)
                && !self.windows.is_rate_open(number, cost, at)
            {
                return Err(Blocked {
                    gate: Gate::Rate(number),
                    mode: Some(bucket.mode),
                });
            }
        }
        if interned.spec.executor == Executor::Caller {
            return Ok(None);
        }
        match self.pick(interned, place) {
            Some(server) => Ok(Some(server)),
            None => Err(Blocked {
                gate: Gate::Server,
                mode: None,
            }),
        }
    }

    /// Checks the per-tenant slots and rates of the job's quota. They come first, so that a tenant at
    /// its own limit holds no shared gate (S84).
    fn check_tenant_gates(self, job: &Applicant, at: Instant) -> Result<(), Blocked> {
        if !self.has_tenant_slot(job) {
            return Err(self.blocked_at(job, Gate::TenantSlot));
        }
        if let Some(scope) = self.tenant_backoff(job, at) {
            return Err(self.blocked_at(job, Gate::Rate(scope)));
        }
        let closed = self.closed_tenant_rates(job, at).next();
        // An unused tenant rate has no scope to name, so report the pool's rate instead.
        let gate = closed.map(|need| Gate::Rate(need.scope.unwrap_or(job.pool)));
        gate.map_or(Ok(()), |gate| Err(self.blocked_at(job, gate)))
    }

    /// The scope at which the job's tenant backs off, if it does (S128).
    pub(crate) fn tenant_backoff(self, job: &Applicant, at: Instant) -> Option<ScopeNumber> {
        let scope = self
            .windows
            .whole_tenant(&job.quota.as_ref()?.quota.name, job.queue.tenant.as_ref()?)?;
        self.windows.backoff_of(scope, at).map(|_| scope)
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
        let Some(units) = need.units(self.override_of(need)) else {
            return false;
        };
        match need.scope.filter(|_| need.row.is_none()) {
            Some(scope) => self.windows.is_rate_open(scope, units, at),
            None => self.read(need, at).is_none_or(|window| {
                window
                    .meter
                    .is_open(units, window.sizes, at, window.history())
            }),
        }
    }

    /// Checks the rates of a job's quota after the first, which is its pool's window.
    fn check_quota_buckets(self, job: &Applicant, at: Instant) -> Result<(), Blocked> {
        let stored = job.quota.iter();
        let mut scopes = stored.flat_map(|stored| stored.scopes(job.pool).skip(1));
        let closed = scopes.find(|scope| !self.is_open_for(job, *scope, at));
        closed.map_or(Ok(()), |scope| Err(self.blocked_at(job, Gate::Rate(scope))))
    }

    pub(crate) fn blocked_at(self, job: &Applicant, gate: Gate) -> Blocked {
        let mode = self.mode_at(job, gate);
        Blocked { gate, mode }
    }

    /// Whether the job's pool has a slot for it.
    pub(crate) fn has_slot(self, job: &Applicant) -> bool {
        let slots = self.slots_in_pool(job, job.priority());
        slots.is_none_or(|slots| u64::from(self.running_in(job)) < slots)
    }

    pub(crate) fn has_tenant_slot(self, job: &Applicant) -> bool {
        let max = job
            .quota
            .as_ref()
            .and_then(|stored| stored.quota.per_tenant.max);
        let limited = max
            .zip(job.queue.tenant.as_ref())
            .filter(|_| job.needs_slot());
        limited.is_none_or(|(max, tenant)| self.jobs.states().slots_of(job.pool, tenant) < max)
    }

    /// The concurrency limit in effect for the job, if it had this priority.
    pub(crate) fn slots_in_pool(self, job: &Applicant, priority: i8) -> Option<u64> {
        let sizes = self.windows.scope(job.pool)?.sizes.as_ref();
        job.slots(sizes.and_then(|sizes| sizes.amount), priority)
    }

    pub(crate) fn running_in(self, job: &Applicant) -> u32 {
        self.windows
            .scope(job.pool)
            .map_or(0, |scope| scope.running)
    }

    /// When the job's pool or one of its buckets next allows it to start.
    pub(crate) fn opening_for(self, job: &Applicant, scope: ScopeNumber, at: Instant) -> Opening {
        match self.cost_at(job, scope) {
            _ if self.exceeds_quota_at(job, scope) => Opening::Never,
            Some(cost) if scope.is_tenant_gate() => {
                let window = self
                    .need_at(job, scope)
                    .and_then(|need| self.read(&need, at));
                window.map_or(Opening::Open, |window| window.opening(cost, at))
            }
            Some(cost) => self.windows.rate_opening(scope, cost, at),
            None => Opening::Open.not_before(self.windows.backoff_of(scope, at)),
        }
    }

    /// Whether `opening_for` is `Open`.
    pub(crate) fn is_open_for(self, job: &Applicant, scope: ScopeNumber, at: Instant) -> bool {
        if let Some(need) = job.quota.as_ref().and_then(|_| self.need_at(job, scope)) {
            return self.admits(&need, at);
        }
        match self.cost_at(job, scope) {
            Some(cost) => self.windows.is_rate_open(scope, cost, at),
            None => self.windows.backoff_of(scope, at).is_none(),
        }
    }

    /// Whether a shared gate admits the job now.
    pub(crate) fn is_open_to(self, gate: Gate, interned: &InternedSpec) -> bool {
        match gate {
            Gate::Due | Gate::Slot | Gate::TenantSlot => true,
            Gate::Rate(scope) => self.windows.is_rate_open(scope, 1, self.header.now()),
            Gate::Server => self.fleet.server_for(interned).is_some(),
        }
    }

    pub(crate) fn backs_off(self, gate: Gate) -> bool {
        matches!(gate, Gate::Rate(scope) if self.windows.backoff_of(scope, self.header.now()).is_some())
    }

    /// Whether a backoff or an override of 0 closes the gate, which may last for days.
    pub(crate) fn is_stopped(self, job: &Applicant, gate: Gate) -> bool {
        match gate {
            Gate::Rate(scope) => {
                self.backs_off(gate) || self.windows.override_count_at(scope) == Some(0)
            }
            _ => self.slots_in_pool(job, job.priority()) == Some(0),
        }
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

    /// Whether a rate in `skip` mode aborts this queued job. It spares a requeued job, and from
    /// format 3 any job while the rate has a backoff (S15, S20, S96).
    pub(crate) fn skips_head(self, job: &Applicant, blocked: Blocked) -> bool {
        blocked.mode == Some(Mode::Skip)
            && !job.is_requeued
            && !(self.header.features().queued_jobs_outlast_backoffs()
                && self.backs_off(blocked.gate))
    }
}
