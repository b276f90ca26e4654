//! The windows that a job draws on, and how much it needs from each.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use super::levels::Level;
use crate::model::command::Executor;
use crate::model::id::{QuotaWindow, is_quota_bucket};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::limits::Mode;
use crate::model::limits::Style;
use crate::model::rate::{Rate, RateOverride};
use crate::model::scope::Gate;
use crate::model::time::Instant;
use crate::parts::definitions::RateRef;
use crate::parts::gates::Gates;
use crate::parts::gates::applicant::Applicant;
use crate::parts::windows::{OpenWindow, Tenant};

/// What a job or take needs from one rate of its quota. It dereferences to that rate.
#[derive(Clone, Debug)]
pub(crate) struct Need<'a> {
    of: RateRef<'a>,
    /// The rate's scope. It is a synthetic number if the count is in a tenant's row or only in the
    /// ledger, and `None` if the tenant has neither.
    pub(crate) scope: Option<ScopeNumber>,
    row: Option<Tenant<'a>>,
    pub(crate) cost: u64,
    /// Whether the job cannot spend this unit, so that only a backoff blocks it here (S161).
    pub(crate) is_free: bool,
    pub(super) priority: i8,
}

impl<'a> Deref for Need<'a> {
    type Target = RateRef<'a>;

    fn deref(&self) -> &RateRef<'a> {
        &self.of
    }
}

impl<'a> Need<'a> {
    pub(crate) fn into_charge(self) -> (RateRef<'a>, u64) {
        (self.of, self.cost)
    }

    /// Whether this exceeds a tenant's rate that has no scope, and so no gate of its own.
    pub(crate) fn exceeds_unused_rate(&self) -> bool {
        self.scope.is_none() && self.units(RateOverride::default()).is_none()
    }

    pub(crate) fn at_priority(self, priority: i8) -> Self {
        Need { priority, ..self }
    }

    /// The units that work of negative priority must leave for others. Otherwise 0 (S85).
    pub(crate) fn reserve(&self, r#override: RateOverride) -> u64 {
        let capacity = self.rate.settings().under(r#override).capacity();
        let reserve = self.quota.reserve(capacity, self.priority);
        if self.is_tenants() { 0 } else { reserve }
    }

    /// The units that must be left in the window, or `None` if it never has that many (S81).
    pub(crate) fn units(&self, r#override: RateOverride) -> Option<u64> {
        let capacity = self.rate.settings().under(r#override).capacity();
        Some(self.cost + self.reserve(r#override)).filter(|units| *units <= capacity)
    }
}

/// One window of a job, with or without a quota.
#[derive(Clone, Debug)]
pub(crate) struct JobWindow<'a> {
    pub(crate) name: String,
    /// The declared settings.
    pub(crate) rate: Rate,
    pub(crate) cost: u64,
    pub(crate) reserve: u64,
    /// `None` for an inline rate.
    pub(crate) of_quota: Option<RateRef<'a>>,
}

impl<'a> JobWindow<'a> {
    /// What a quota's rate counts. An inline rate has no unit.
    pub(crate) fn unit(&self) -> Option<&'a str> {
        Some(&self.of_quota.as_ref()?.rate.unit)
    }

    pub(crate) fn is_inline(&self) -> bool {
        self.of_quota.is_none()
    }

    pub(crate) fn is_budget(&self) -> bool {
        self.of_quota.as_ref().is_some_and(RateRef::is_budget)
    }

    /// Whether it is a quota's rate of a day or more, which tracks the bill and not the vendor's limiter.
    pub(crate) fn is_long(&self) -> bool {
        self.of_quota.is_some() && !self.rate.is_short()
    }
}

impl Applicant {
    /// The rate of its `job` limit, unless the rates of a quota replace that (S80).
    pub(crate) fn inline_pool_rate(&self) -> Option<Rate> {
        self.interned.pool_rate.filter(|_| self.quota.is_none())
    }

    /// The ID and settings of each rate that is not its quota's. `pool` is the ID of its pool.
    pub(crate) fn inline_rates<'a>(
        &'a self,
        pool: &'a str,
    ) -> impl Iterator<Item = (&'a str, Rate)> {
        let own = self.inline_pool_rate().map(|rate| (pool, rate));
        own.into_iter().chain(self.interned.buckets())
    }

    /// What the job needs from its tenant's rates, without looking up their windows.
    pub(crate) fn tenant_costs(&self) -> impl Iterator<Item = Need<'_>> {
        self.levels().flat_map(|level| self.tenant_costs_in(level))
    }

    /// The rates of the job's tenant in one of its quotas.
    pub(crate) fn tenant_rates_in<'a>(
        &'a self,
        level: Level<'a>,
    ) -> impl Iterator<Item = RateRef<'a>> {
        level.tenant_limits().rates.iter().map_while(move |rate| {
            let (quota, tenant) = (&level.stored.quota, self.queue.tenant.as_ref()?);
            Some(RateRef::of_tenant(level.pool, quota, rate, tenant))
        })
    }

    pub(crate) fn tenant_costs_in<'a>(
        &'a self,
        level: Level<'a>,
    ) -> impl Iterator<Item = Need<'a>> {
        let tenant = self.queue.tenant.as_deref().unwrap_or_default();
        self.tenant_rates_in(level).map(move |of| {
            // Composing the ID is slow, and few costs name one.
            let mut costs = self.options().costs.iter();
            let id = costs
                .any(|cost| cost.window.ends_with(tenant))
                .then(|| of.id());
            let name = id.as_deref().unwrap_or(&of.rate.unit);
            self.need_of(of, name)
        })
    }

    /// What the job needs from the rates that all tenants of its quota, or of an ancestor, share.
    pub(crate) fn quota_needs(&self) -> impl Iterator<Item = Need<'_>> {
        let rates = self
            .levels()
            .flat_map(|level| RateRef::shared(level.pool, level.stored));
        rates.map(|of| {
            let id = of.id();
            self.need_of(of, &id)
        })
    }

    /// A cost for `name` prevails over one for the rate's unit.
    fn need_of<'a>(&self, of: RateRef<'a>, name: &str) -> Need<'a> {
        Need {
            scope: of.shared_scope(),
            row: None,
            cost: self.charge_to(name, of.rate),
            is_free: self.is_free_at(name, &of.rate.unit),
            priority: self.priority(),
            of,
        }
    }
}

impl<'a> Gates<'a> {
    /// What a job needs from its quota in gate order: its tenant's rates, then the quota's (S80).
    pub(crate) fn needs_of(self, job: &'a Applicant) -> impl Iterator<Item = Need<'a>> {
        self.tenant_needs_of(job).chain(job.quota_needs())
    }

    pub(crate) fn tenant_needs_of(self, job: &'a Applicant) -> impl Iterator<Item = Need<'a>> {
        let mut found: Option<(ScopeNumber, _)> = None;
        let name = job.queue.tenant.as_deref().unwrap_or_default();
        job.tenant_costs().map(move |need| {
            found.take_if(|(pool, _)| *pool != need.pool);
            let look_up = || (need.pool, self.windows.tenant(&need.quota.name, name));
            let (_, row) = *found.get_or_insert_with(look_up);
            let has_scopes = row.is_none() && self.windows.has_tenant_scopes();
            let own = has_scopes.then(|| self.windows.number(&need.id()));
            let scope = own.flatten().or_else(|| {
                // An ancestor may have a rate of the same unit and length.
                let level = if need.pool == job.pool {
                    0
                } else {
                    need.pool.0
                };
                let is_used =
                    row.is_some() || self.unloaded_window(&need, self.header.now()).is_some();
                is_used.then(|| ScopeNumber(need.rate.tenant_gate().0 ^ level))
            });
            Need { scope, row, ..need }
        })
    }

    /// What a job needs from the shared rates of one of its quotas and of that quota's ancestors.
    pub(crate) fn needs_from(
        self,
        job: &'a Applicant,
        pool: ScopeNumber,
    ) -> impl Iterator<Item = Need<'a>> {
        job.quota_needs()
            .filter(move |need| self.definitions.is_under(pool, need.pool))
    }

    /// The need's rate with its override and credits.
    pub(crate) fn rate_in_effect(self, need: &Need<'_>) -> Rate {
        need.rate.settings().under(self.override_of(need))
    }

    pub(crate) fn override_of(self, need: &Need<'_>) -> RateOverride {
        need.scope
            .map_or_default(|scope| self.windows.rate_override_at(scope))
    }

    /// The open window of the need's rate.
    pub(crate) fn read(self, need: &Need<'a>, at: Instant) -> Option<OpenWindow<'a>> {
        let scope = need.scope?;
        if !scope.is_tenant_gate() {
            return self.windows.read(scope, at);
        }
        let stored = need
            .row
            .and_then(|row| row.read(|rate| rate.has_window_of(need.rate), at));
        stored.or_else(|| self.unloaded_window(need, at))
    }

    /// The scopes of a job's pool, its quota's other rates and its buckets, in gate order. An unused
    /// bucket has none.
    pub(crate) fn shared_rates_of(self, job: &Applicant) -> impl Iterator<Item = ScopeNumber> {
        job.pools()
            .flat_map(|pool| job.rates_in(pool))
            .chain(self.buckets_of(job))
    }

    /// The scopes of a job's buckets that are in use.
    pub(crate) fn buckets_of(self, job: &Applicant) -> impl Iterator<Item = ScopeNumber> {
        let buckets = job.interned.rules.buckets.iter();
        buckets.filter_map(move |bucket| self.windows.number(&bucket.name))
    }

    /// The rate to whose count a job is held at a key for which it declares `rate` (S197).
    pub(crate) fn as_own(self, rate: Rate) -> Option<Rate> {
        rate.as_own()
            .filter(|_| self.features().counts_keys_per_job())
    }

    /// The rate to whose count a job is held at this scope, if not to the window's.
    pub(crate) fn own_rate(self, job: &InternedSpec, scope: ScopeNumber) -> Option<Rate> {
        self.own_rate_at_key(job, scope)
            .or_else(|| self.own_rate_in_pool(job, scope))
    }

    /// A command that lowers its rate must not pass once more under the old one (S228).
    fn own_rate_in_pool(self, job: &InternedSpec, scope: ScopeNumber) -> Option<Rate> {
        job.pool_rate.filter(|rate| {
            let is_its_pool =
                || self.windows.scope(scope).map(|it| &*it.name) == job.pool_name.as_deref();
            rate.style == Style::Sliding
                && job.spec.executor == Executor::Caller
                && self.features().counts_pools_per_permit()
                && is_its_pool()
                && self.definitions.quota_at(scope).is_none()
        })
    }

    /// `as_own` for this scope, if it is one of the job's keys.
    pub(crate) fn own_rate_at_key(self, job: &InternedSpec, scope: ScopeNumber) -> Option<Rate> {
        let scope = (!job.rules.buckets.is_empty()).then(|| self.windows.scope(scope))??;
        self.as_own(job.bucket_rate(&scope.name)?)
    }

    /// What a job needs from one window, if that is a rate of its quota.
    pub(crate) fn need_at(self, job: &'a Applicant, scope: ScopeNumber) -> Option<Need<'a>> {
        let is_at = |need: &Need<'_>| need.scope == Some(scope);
        let shared = job.quota_needs().find(is_at);
        if shared.is_some() || scope == job.pool {
            return shared;
        }
        self.tenant_needs_of(job).find(is_at)
    }

    /// Whether one of a job's rate gates is its quota's, and not a bucket of its own.
    pub(crate) fn is_quota_window(self, job: &Applicant, scope: ScopeNumber) -> bool {
        let is_bucket = || {
            self.windows
                .scope(scope)
                .is_some_and(|it| is_quota_bucket(&it.name))
        };
        job.quota.is_some()
            && (job.pools().any(|pool| pool == scope) || scope.is_tenant_gate() || is_bucket())
    }

    /// Whether the job's cost and reserve exceed the whole capacity of this rate of its quota (S81).
    pub(super) fn exceeds_quota_at(self, job: &Applicant, scope: ScopeNumber) -> bool {
        let need = job.quota.as_ref().and_then(|_| self.need_at(job, scope));
        need.is_some_and(|need| self.exceeds(&need))
    }

    /// Whether the job exceeds one of its rates, so that later jobs of its queue pass it (S138).
    pub(crate) fn is_passed_over(self, job: &Applicant) -> bool {
        self.header.features().passes_oversized_jobs()
            && self.needs_of(job).any(|need| self.exceeds(&need))
    }

    fn exceeds(self, need: &Need<'_>) -> bool {
        let r#override = self.override_of(need);
        // A count of 0 blocks every job, so the first one may as well hold the gate.
        need.units(r#override).is_none() && r#override.count != Some(0)
    }

    /// All windows of a job whose pool has this name, in gate order (S12, S80).
    pub(crate) fn windows_of<'j>(self, job: &'j Applicant, pool: &str) -> Vec<JobWindow<'j>> {
        let of_quota = job
            .tenant_costs()
            .chain(job.quota_needs())
            .map(|need| JobWindow {
                name: need.id().into_owned(),
                rate: need.rate.settings(),
                cost: need.cost,
                reserve: need.reserve(self.override_of(&need)),
                of_quota: Some(need.of),
            });
        let inline = job.inline_rates(pool).map(|(name, rate)| JobWindow {
            name: name.into(),
            rate,
            cost: job.cost_of(name),
            reserve: 0,
            of_quota: None,
        });
        of_quota.chain(inline).collect()
    }

    /// `windows_of` a job. Empty unless it has a pool.
    pub(crate) fn windows_of_job<'j>(self, job: &'j Applicant) -> Vec<JobWindow<'j>> {
        let pool = self.windows.scope(job.pool);
        pool.map_or_else(Vec::new, |pool| self.windows_of(job, &pool.name))
    }

    /// The units that the job needs left in its pool's window or one of its buckets: its cost, plus
    /// the reserve at a negative priority (S85). `None` if it has no rate there (S34).
    pub(crate) fn cost_at(self, job: &Applicant, scope: ScopeNumber) -> Option<u64> {
        if self.is_quota_window(job, scope) {
            let need = self.need_at(job, scope).filter(|need| !need.is_free)?;
            return Some(need.cost + need.reserve(self.override_of(&need)));
        }
        if scope == job.pool && job.interned.pool_rate.is_none() {
            return None;
        }
        let cost = || {
            Some(
                job.options
                    .as_ref()?
                    .cost_of(&self.windows.scope(scope)?.name),
            )
        };
        Some(cost().unwrap_or(1))
    }

    /// The reserve that work of this priority leaves in one of the job's windows (S85).
    pub(crate) fn reserve_at(self, job: &Applicant, scope: ScopeNumber, priority: i8) -> u64 {
        self.need_at(job, scope).map_or(0, |need| {
            let r#override = self.override_of(&need);
            need.at_priority(priority).reserve(r#override)
        })
    }

    /// The mode of the job's limit at this gate.
    pub(crate) fn mode_at(self, job: &Applicant, gate: Gate) -> Option<Mode> {
        let rules = &job.interned.rules;
        match gate {
            Gate::Rate(scope) if self.is_quota_window(job, scope) => {
                rules.mode.filter(|_| !job.interned.names_quota)
            }
            Gate::Rate(scope) if scope == job.pool => rules.rate.and(rules.mode),
            Gate::Rate(scope) => {
                let name = &self.windows.scope(scope)?.name;
                let bucket = rules.buckets.iter().find(|bucket| bucket.name == *name);
                bucket.map(|bucket| bucket.mode)
            }
            Gate::Slot | Gate::TenantSlot | Gate::ParentSlot(_) | Gate::ParentTenantSlot(_) => {
                // A job that still waits in a queue of format 5 was promised its slot.
                let applies =
                    self.header.features().has_slot_modes() && !job.queue.owner.predates_lanes();
                job.interned.slot_mode().filter(|_| applies)
            }
            Gate::Event => Some(Mode::Wait),
            Gate::Due | Gate::Worker => None,
        }
    }

    /// The pool and tenant of a per-tenant window.
    pub(crate) fn tenant_at(self, scope: ScopeNumber) -> Option<(ScopeNumber, Arc<str>)> {
        self.quota_of_window(scope)
            .and_then(|(pool, tenant)| Some((pool, tenant?)))
    }

    /// The pool of the quota that has this window, and the tenant if it is a tenant's.
    pub(crate) fn quota_of_window(
        self,
        scope: ScopeNumber,
    ) -> Option<(ScopeNumber, Option<Arc<str>>)> {
        match QuotaWindow::parse(&self.windows.scope(scope)?.name) {
            Some(window) => Some((
                self.definitions.pool_of_quota(&window.quota)?,
                window.tenant.map(Arc::from),
            )),
            None => self.definitions.quota_at(scope).map(|_| (scope, None)),
        }
    }
}
