//! Views of quotas and their usage.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::engine::ClusterState;
use crate::model::attribute::find_attribute;
use crate::model::declaration::Declarations;
use crate::model::definitions::Override;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Quota, QuotaRate, TenantLimits, UNIT_DEFAULT};
use crate::model::time::Instant;
use crate::parts::windows::OverriddenLimit;
use crate::query::QueryView;
use crate::query::definitions::Stored;
use crate::query::jobs::JobView;
use crate::schema::header::StoredQuota;

/// What a quota, or one of its tenants, uses now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaUsage {
    /// Starting and active jobs.
    pub running: u64,
    /// Waiting jobs and takes.
    pub queued: u64,
    /// The rates, in the order of the definition.
    pub rates: Vec<RateUsage>,
}

/// The usage of one rate of a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateUsage {
    /// The window ID.
    pub window: String,
    /// The units counted, or the tokens missing from a bucket. Charges can exceed the limit.
    pub used: u64,
    /// The count in effect, or the burst of a token bucket.
    pub limit: u64,
    /// The part of that which credits add (S151).
    pub credit: u64,
    /// The units left.
    pub remaining: u64,
    /// When all units are available again. `None` if they are, unless the rate has a period.
    pub resets_at: Option<Instant>,
    /// The end of the backoff of the rate or its pool, if there is one (S66).
    pub backoff_until: Option<Instant>,
}

/// What prevents the deletion of a quota (S78).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaUsers<'a> {
    /// The events that name it.
    pub events: Vec<&'a str>,
    /// The unfinished jobs and takes of its pool.
    pub jobs: u64,
}

fn stored(it: &StoredQuota) -> Stored<'_, Quota> {
    Stored {
        definition: &it.quota,
        revision: it.revision,
    }
}

impl ClusterState {
    /// What code has declared of a quota (S227).
    #[must_use]
    pub fn declarations(&self, quota: &str) -> Declarations {
        if self.features().records_declarations() {
            self.definitions.declarations(quota)
        } else {
            Declarations::INCOMPLETE
        }
    }

    /// What code has declared of an event, if any has (S227).
    #[must_use]
    pub fn event_declarations(&self, event: &str) -> Option<&Declarations> {
        self.definitions.event_declarations(event)
    }

    /// The events that code has declared, by ID.
    pub fn declared_events(&self) -> impl Iterator<Item = &str> {
        self.definitions.declared_events()
    }

    /// A quota by its name.
    #[must_use]
    pub fn quota(&self, name: &str) -> Option<Stored<'_, Quota>> {
        self.query_view().quota(name)
    }

    /// Lists quotas after the cursor, in name order.
    pub fn quotas(&self, after: &str) -> impl Iterator<Item = Stored<'_, Quota>> {
        self.definitions.quotas_after(after).map(stored)
    }

    /// The usage of a quota, or that of a tenant's limits in it.
    #[must_use]
    pub fn quota_usage(&self, name: &str, tenant: Option<&str>, at: Instant) -> Option<QuotaUsage> {
        self.query_view().quota_usage(name, tenant, at)
    }

    /// Lists the tenants of a quota that have work, a window, a backoff or a plan after the cursor, in name order.
    pub fn quota_tenants<'a>(
        &'a self,
        name: &str,
        after: &str,
    ) -> impl Iterator<Item = Arc<str>> + use<'a> {
        let quota = self.definitions.quota_named(name).ok();
        let next = move |after: &Arc<str>| {
            let (pool, stored) = quota?;
            self.query_view().next_tenant(pool, &stored.quota, after)
        };
        core::iter::successors(next(&after.into()), next)
    }

    /// The tenants after this name that have a plan or a billing day in a quota.
    pub fn assigned_tenants(
        &self,
        name: &str,
        after: &str,
    ) -> impl Iterator<Item = Arc<str>> + use<'_> {
        let pool = self.definitions.pool_of_quota(name);
        let tenants = pool.map(|pool| self.definitions.assigned_after(pool, &after.into()));
        tenants.into_iter().flatten().cloned()
    }

    /// The units of an unfinished job's `cost_max` that none of its quotas records, and that thus reserve nothing.
    #[must_use]
    pub fn ignored_costs_max(&self, job: &str) -> Vec<&str> {
        let Some(number) = self.jobs.number_of_job(job) else {
            return Vec::new();
        };
        let Some(pool) = self.jobs.get(number).and_then(|job| job.pool) else {
            return Vec::new();
        };
        let quota = self.definitions.quota_at(pool);
        let is_recorded = |unit| quota.is_some_and(|it| self.records_unit(&it.quota.name, unit));
        let costs = find_attribute!(self.jobs.attributes(number), CostsMax).into_iter();
        let units = costs.flat_map(|costs| costs.iter().map(|cost| &*cost.window));
        units.filter(|unit| !is_recorded(*unit)).collect()
    }

    /// Whether a quota or one of its ancestors records a unit (S149).
    #[must_use]
    pub fn records_unit(&self, quota: &str, unit: &str) -> bool {
        unit == UNIT_DEFAULT || self.quota_lineage(quota).any(|quota| quota.has_unit(unit))
    }

    /// The overrides of a quota and of its tenants, by window ID.
    pub fn quota_overrides(&self, name: &str) -> impl Iterator<Item = (&str, &Override)> {
        let prefix = QuotaWindow::prefix(name);
        let later = self.windows.overridden_after(&prefix);
        let buckets = later.map_while(move |(id, scope)| id.starts_with(&prefix).then_some(scope));
        let scopes = self
            .definitions
            .pool_of_quota(name)
            .into_iter()
            .chain(buckets);
        scopes.filter_map(|number| {
            let scope = self.windows.scope(number)?;
            Some((&*scope.name, scope.sizes.as_ref()?))
        })
    }

    /// The override that replaces a pool's concurrency limit, with its own expiry and note (S141).
    #[must_use]
    pub fn override_of_max(&self, id: &str) -> Option<&Override> {
        self.query_view().override_of_max(id)
    }

    /// The override that replaces the rate of a pool or bucket, with its own expiry and note (S141).
    #[must_use]
    pub fn override_of_rate(&self, id: &str) -> Option<&Override> {
        self.query_view().override_of_rate(id)
    }

    /// Who set [`ClusterState::override_of_max`] on a quota's pool, if that is known.
    #[must_use]
    pub fn max_override_author(&self, id: &str) -> Option<&str> {
        let author = self.windows.max_override_author(self.windows.number(id)?)?;
        Some(&**author).filter(|author| !author.is_empty())
    }

    /// Who set the override of a quota's window, if that is known (S125).
    #[must_use]
    pub fn override_author(&self, id: &str) -> Option<&str> {
        let author = self.windows.override_author(self.windows.number(id)?)?;
        Some(&**author).filter(|author| !author.is_empty())
    }

    /// The events and jobs that use a quota.
    #[must_use]
    pub fn quota_users(&self, name: &str) -> QuotaUsers<'_> {
        let pool = self
            .definitions
            .pool_of_quota(name)
            .and_then(|pool| self.windows.scope(pool));
        QuotaUsers {
            events: self.definitions.events_naming(name).collect(),
            jobs: pool.map_or(0, |pool| pool.members.into()),
        }
    }

    /// A tenant's running jobs and their limit, if the pool's quota sets one (S84).
    #[must_use]
    pub fn tenant_slots(&self, pool: &str, tenant: &str) -> Option<(u64, u64)> {
        let max = self
            .definitions
            .limits_of(self.definitions.quota_of_pool(pool)?, tenant)
            .max?;
        Some((
            self.gates()
                .slots_of(self.windows.number(pool)?, Some(&tenant.into())),
            max,
        ))
    }

    /// The plan to which a tenant is assigned (S132).
    #[must_use]
    pub fn tenant_plan(&self, quota: &str, tenant: &str) -> Option<&str> {
        Some(self.definitions.plan_of(quota, tenant)).filter(|plan| !plan.is_empty())
    }

    /// The limits of a tenant: its plan's, or else the quota's per-tenant limits.
    #[must_use]
    pub fn tenant_limits<'a>(&self, quota: &'a Quota, tenant: &str) -> &'a TenantLimits {
        self.definitions.limits_of(quota, tenant)
    }

    /// A quota and then its ancestors, nearest first (S131).
    pub fn quota_lineage(&self, name: &str) -> impl Iterator<Item = &Quota> + use<'_> {
        self.query_view().quota_lineage(name)
    }

    /// The quotas that name this one as a parent.
    pub fn quota_children<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let pools = self
            .definitions
            .pool_of_quota(name)
            .into_iter()
            .flat_map(|pool| self.definitions.subtree(pool));
        let quotas = pools.filter_map(|pool| Some(&self.definitions.quota_at(pool)?.quota));
        quotas
            .filter(move |quota| quota.options.parents.iter().any(|parent| **parent == *name))
            .map(|quota| &*quota.name)
    }

    /// Whether a job stands for a take or charge (S86).
    #[must_use]
    pub fn is_take(&self, view: &JobView<'_>) -> bool {
        self.jobs.interned(view.job).is_take
    }
}

impl<'a> QueryView<'a> {
    /// See `ClusterState::quota`.
    pub(crate) fn quota(self, name: &str) -> Option<Stored<'a, Quota>> {
        self.gates
            .definitions
            .quota_named(name)
            .ok()
            .map(|(_, it)| stored(it))
    }

    /// See `ClusterState::quota_usage`.
    pub(crate) fn quota_usage(
        self,
        name: &str,
        tenant: Option<&str>,
        at: Instant,
    ) -> Option<QuotaUsage> {
        let (pool, _) = self.gates.definitions.quota_named(name).ok()?;
        let at = at.max(self.gates.now());
        let name = tenant.map(Arc::from);
        let running = match name {
            Some(_) => self.gates.slots_of(pool, name.as_ref()),
            None => self.gates.running_in(pool).into(),
        };
        let queued = self.waiters_view().waiting_under(pool, name.as_ref());
        let rates = self.gates.definitions.rates_in(pool, name.as_ref());
        let rates = rates.map(|of| self.rate_usage(pool, of.rate, of.id().into_owned(), at));
        Some(QuotaUsage {
            running,
            queued,
            rates: rates.collect(),
        })
    }

    pub(crate) fn rate_usage(
        self,
        pool: ScopeNumber,
        rate: &QuotaRate,
        window: String,
        at: Instant,
    ) -> RateUsage {
        let r#override = self.gates.windows.named_rate_override(&window);
        let number = self.gates.windows.number(&window).unwrap_or_default();
        let credit = self.gates.windows.credit_at(number);
        let open = self.gates.read_named(&window, at);
        let used = open.as_ref().map_or(0, |open| open.used(at));
        let limit = rate.settings().under(r#override).capacity();
        let replenished = open.and_then(|open| open.replenished_at());
        let period_end = || {
            Some(
                self.gates
                    .definitions
                    .end_of_window(&window, rate.period()?, at),
            )
        };
        let resets_at = replenished.filter(|it| *it > at).or_else(period_end);
        RateUsage {
            window,
            used,
            limit,
            remaining: limit.saturating_sub(used),
            resets_at,
            credit: credit.map_or(0, |(amount, _)| amount),
            backoff_until: self
                .gates
                .windows
                .backoff_of(number, at)
                .max(self.gates.windows.backoff_of(pool, at)),
        }
    }

    fn next_tenant(self, pool: ScopeNumber, quota: &Quota, after: &Arc<str>) -> Option<Arc<str>> {
        let pools = || self.gates.definitions.subtree(pool);
        let running = pools().filter_map(|pool| self.gates.jobs.states().tenant_after(pool, after));
        let waiting = pools().filter_map(|pool| self.waiters.tenant_after(pool, after).cloned());
        let rates = quota.tenant_rates();
        let charged = rates.filter_map(|rate| {
            self.gates
                .windows
                .tenants_with_window(&quota.name, rate, after)
                .next()
        });
        let prefix = QuotaWindow::whole_tenant(&quota.name, "");
        let next_scope = self
            .gates
            .windows
            .names_after(&QuotaWindow::whole_tenant(&quota.name, after))
            .next();
        let backing_off = next_scope.and_then(|(id, _)| id.strip_prefix(&prefix));
        waiting
            .chain(running)
            .chain(
                self.gates
                    .definitions
                    .assigned_after(pool, after)
                    .next()
                    .cloned(),
            )
            .chain(backing_off.map(Arc::from))
            .chain(self.next_ledger_tenant(pool, quota, after))
            .chain(
                self.gates
                    .windows
                    .tenant_after(&quota.name, after)
                    .filter(|_| quota.has_tenant_rates())
                    .cloned(),
            )
            .chain(charged.map(|(it, _)| it.into()))
            .min()
    }

    /// See `ClusterState::override_of_max`.
    pub(crate) fn override_of_max(self, id: &str) -> Option<&'a Override> {
        let scope = self.gates.windows.number(id)?;
        let r#override = self.gates.windows.override_at(scope, OverriddenLimit::Max);
        r#override.filter(|it| it.amount.is_some())
    }

    /// See `ClusterState::override_of_rate`.
    pub(crate) fn override_of_rate(self, id: &str) -> Option<&'a Override> {
        let scope = self.gates.windows.number(id)?;
        let r#override = self.gates.windows.override_at(scope, OverriddenLimit::Rate);
        r#override.filter(|it| it.count.is_some() || it.window_s.is_some())
    }

    /// See `ClusterState::quota_lineage`.
    pub(crate) fn quota_lineage(self, name: &str) -> impl Iterator<Item = &'a Quota> + use<'a> {
        let pool = self.gates.definitions.pool_of_quota(name).into_iter();
        pool.flat_map(|pool| self.gates.definitions.quotas_above(pool))
    }

    pub(crate) fn quota_names_under(self, pool: ScopeNumber) -> impl Iterator<Item = &'a str> {
        self.gates
            .definitions
            .subtree(pool)
            .filter_map(|pool| Some(&*self.gates.definitions.quota_at(pool)?.quota.name))
    }
}
