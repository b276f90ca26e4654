//! Stored quotas, and what a governed job needs from their windows (S78–S85).

use crate::model::calendar::Period;
use crate::model::id::{is_quota_bucket, parse_quota_bucket};
use crate::model::job::{JobNumber, ScopeNumber};
use crate::model::named_quota::{Quota, QuotaRate};
use crate::model::outcome::Refusal;
use crate::model::queue::{QueueKey, QueueOwner};
use crate::model::rate::{Rate, RateOverride};
use crate::model::time::{Instant, Stamp};
use crate::state::Pool;
use crate::state::applicant::Applicant;
use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;
use serde::{Deserialize, Serialize};

/// A row of the quota table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoredQuota {
    /// The definition.
    pub quota: Quota,
    /// Increases with each update.
    pub revision: u64,
    /// The scope and window ID of each rate.
    pub(crate) windows: Vec<(ScopeNumber, Box<str>)>,
}

impl StoredQuota {
    /// The quota's pool and the scopes of its rates.
    pub(crate) fn scopes(&self, pool: ScopeNumber) -> impl Iterator<Item = ScopeNumber> {
        let buckets = self.windows.iter().skip(1).map(|(scope, _)| *scope);
        core::iter::once(pool).chain(buckets)
    }
}

/// What a job or take needs from one rate of its quota.
#[derive(Clone, Debug)]
pub(crate) struct Need<'a> {
    pub(crate) window: Cow<'a, str>,
    /// `None` for a tenant's rate that is unused.
    pub(crate) scope: Option<ScopeNumber>,
    pub(crate) rate: &'a QuotaRate,
    pub(crate) cost: u64,
    pub(crate) is_tenants: bool,
    quota: &'a Quota,
    priority: i8,
}

impl Need<'_> {
    /// Whether this exceeds a tenant's rate that has no scope, and so no gate of its own.
    pub(crate) fn exceeds_unused_rate(&self) -> bool {
        self.scope.is_none() && self.units(RateOverride::default()).is_none()
    }

    pub(crate) fn at_priority(self, priority: i8) -> Self {
        Need { priority, ..self }
    }

    /// The units that must stay unused (S85).
    pub(crate) fn reserve(&self, sizes: RateOverride) -> u64 {
        let capacity = self.rate.settings().under(sizes).capacity();
        let reserve = self.quota.reserve(capacity, self.priority);
        if self.is_tenants { 0 } else { reserve }
    }

    /// The units that must be left in the window, or `None` if it never has that many (S81).
    pub(crate) fn units(&self, sizes: RateOverride) -> Option<u64> {
        let capacity = self.rate.settings().under(sizes).capacity();
        Some(self.cost + self.reserve(sizes)).filter(|units| *units <= capacity)
    }
}

/// One window of a job, with or without a quota.
#[derive(Clone, Debug)]
pub(crate) struct JobWindow {
    pub(crate) name: String,
    /// The declared settings.
    pub(crate) rate: Rate,
    pub(crate) cost: u64,
    /// Set for the rates of a quota.
    pub(crate) unit: Option<Box<str>>,
    pub(crate) reserve: u64,
}

impl Pool {
    pub(crate) fn quota_at(&self, pool: ScopeNumber) -> Option<&Arc<StoredQuota>> {
        let is_used = self.quotas.len() > 0;
        is_used.then(|| self.quotas.get(&pool))?
    }

    pub(crate) fn quota_named(
        &self,
        name: &str,
    ) -> Result<(ScopeNumber, &Arc<StoredQuota>), Refusal> {
        let pool = self.index.quota_names.get(name);
        let found = pool.and_then(|pool| Some((*pool, self.quotas.get(pool)?)));
        found.ok_or_else(|| Refusal::UnknownQuota { quota: name.into() })
    }

    /// What a job needs from its quota in gate order: its tenant's rates, then the quota's (S80).
    pub(crate) fn needs_of<'a>(&'a self, it: &'a Applicant) -> impl Iterator<Item = Need<'a>> {
        self.tenant_needs_of(it).chain(it.quota_needs())
    }

    pub(crate) fn tenant_needs_of<'a>(
        &'a self,
        it: &'a Applicant,
    ) -> impl Iterator<Item = Need<'a>> {
        let limited = it.quota.as_deref().zip(it.queue.tenant.as_deref());
        limited
            .into_iter()
            .flat_map(move |(StoredQuota { quota, .. }, tenant)| {
                quota.per_tenant.rates.iter().map(move |rate| {
                    let window = rate.bucket_id(&quota.name, Some(tenant));
                    Need {
                        scope: self.index.scope_names.get(&*window).copied(),
                        cost: it.cost_of_rate(&window, &rate.unit),
                        window: Cow::Owned(window),
                        rate,
                        is_tenants: true,
                        quota,
                        priority: it.priority(),
                    }
                })
            })
    }

    /// The scopes of a job's pool, its quota's other rates and its buckets, in gate order. An unused
    /// bucket has none.
    pub(crate) fn shared_rates_of(&self, it: &Applicant) -> impl Iterator<Item = ScopeNumber> {
        let of_quota = it
            .quota
            .iter()
            .flat_map(|stored| stored.scopes(it.pool).skip(1));
        let buckets = it.interned.rules.buckets.iter();
        let buckets = buckets.filter_map(|bucket| self.index.scope_names.get(&*bucket.name));
        core::iter::once(it.pool)
            .chain(of_quota)
            .chain(buckets.copied())
    }

    /// What a job needs from one window, if that is a rate of its quota.
    pub(crate) fn need_at<'a>(&'a self, it: &'a Applicant, scope: ScopeNumber) -> Option<Need<'a>> {
        let needs = it.quota_needs().chain(self.tenant_needs_of(it));
        needs.into_iter().find(|need| need.scope == Some(scope))
    }

    /// Whether one of a job's rate gates is its quota's, and not a bucket of its own.
    pub(crate) fn is_quota_window(&self, it: &Applicant, scope: ScopeNumber) -> bool {
        let is_bucket = || {
            self.scopes
                .get(&scope)
                .is_some_and(|it| is_quota_bucket(&it.name))
        };
        it.quota.is_some() && (scope == it.pool || is_bucket())
    }

    /// Whether a governed job can never pass this gate as things stand (S81).
    pub(crate) fn exceeds_quota_at(&self, it: &Applicant, scope: ScopeNumber) -> bool {
        let need = it.quota.as_ref().and_then(|_| self.need_at(it, scope));
        need.is_some_and(|need| {
            let sizes = self.named_rate_override(&need.window);
            // A count of 0 blocks every job, so the first one may as well hold the gate.
            need.units(sizes).is_none() && sizes.count != Some(0)
        })
    }

    /// All windows of a job whose pool has this name, in gate order (S12, S80).
    pub(crate) fn windows_of(&self, it: &Applicant, pool: &str) -> Vec<JobWindow> {
        let of_quota = self.needs_of(it).map(|need| JobWindow {
            rate: need.rate.settings(),
            cost: need.cost,
            unit: Some(need.rate.unit.clone()),
            reserve: need.reserve(self.named_rate_override(&need.window)),
            name: need.window.into_owned(),
        });
        let own = it.interned.pool_rate.filter(|_| it.quota.is_none());
        let declared = own
            .map(|rate| (pool, rate))
            .into_iter()
            .chain(it.interned.buckets());
        let declared = declared.map(|(name, rate)| JobWindow {
            name: name.into(),
            rate,
            cost: it.cost_of(name),
            unit: None,
            reserve: 0,
        });
        of_quota.chain(declared).collect()
    }

    /// [`Pool::windows_of`] a job. Empty unless it has a pool.
    pub(crate) fn windows_of_job(&self, number: JobNumber) -> Vec<JobWindow> {
        let windows = |it: Applicant| Some(self.windows_of(&it, &self.scopes.get(&it.pool)?.name));
        self.applicant(number).and_then(windows).unwrap_or_default()
    }

    /// The rate of a quota that has this window ID.
    #[must_use]
    pub fn quota_rate_of(&self, window: &str) -> Option<&QuotaRate> {
        self.quota_window(window).map(|(_, rate, _)| rate)
    }

    /// The quota and rate that have this window ID, and whether the window is a tenant's.
    pub(crate) fn quota_window(&self, window: &str) -> Option<(&Quota, &QuotaRate, bool)> {
        if let Some(name) = window.strip_prefix("cap:") {
            let quota = &self.quota_named(name).ok()?.1.quota;
            return Some((quota, quota.rates.first()?, false));
        }
        let (name, _, tenant) = parse_quota_bucket(window)?;
        let quota = &self.quota_named(&name).ok()?.1.quota;
        let rates = if tenant.is_some() {
            &quota.per_tenant.rates
        } else {
            &quota.rates
        };
        let mut rates = rates.iter();
        let rate = rates.find(|rate| quota.window_id(rate, tenant) == window)?;
        Some((quota, rate, tenant.is_some()))
    }

    /// The end of the period that contains `at` (S83).
    pub(crate) fn period_end(&self, (zone, period): (&str, Period), at: Instant) -> Instant {
        let calendar = self.calendars.get(&(zone.into(), period));
        let known = calendar.and_then(|calendar| calendar.after(at).first().copied());
        known.unwrap_or(at.plus_s(u64::from(period.nominal_s()) + 86_400))
    }

    /// The timestamp from which a window takes its boundary: with the end of its period in place
    /// of the next day, if it has a period that no override replaces.
    pub(crate) fn stamp_for(&self, window: &str, sizes: RateOverride, mut stamp: Stamp) -> Stamp {
        if self.calendars.len() > 0
            && let Some(rate) = self.quota_rate_of(window)
            && !sizes.changes_length_of(&rate.settings())
            && let Some(period) = rate.period()
        {
            stamp.boundaries.day = self.period_end(period, stamp.at);
        }
        stamp
    }

    /// The tenants after the cursor for which one of a quota's per-tenant rates has a scope.
    pub(crate) fn tenants_with_window<'a>(
        &'a self,
        quota: &str,
        rate: &QuotaRate,
        after: &str,
    ) -> impl Iterator<Item = (&'a str, ScopeNumber)> + use<'a> {
        let (prefix, from) = (
            rate.bucket_id(quota, Some("")),
            rate.bucket_id(quota, Some(after)),
        );
        let range = (Bound::Excluded(&*from), Bound::Unbounded);
        let names = self.index.scope_names.range::<str, _>(range);
        names.map_while(move |(name, scope)| Some((name.strip_prefix(&*prefix)?, *scope)))
    }

    /// The number of a tenant's starting and active jobs in a pool.
    pub(crate) fn running_of(&self, pool: ScopeNumber, tenant: &Arc<str>) -> u64 {
        let running = self.index.tenants_running.get(&(pool, Arc::clone(tenant)));
        running.copied().unwrap_or(0)
    }

    /// The number of a tenant's jobs and takes that wait in a pool.
    pub(crate) fn waiting_of(&self, pool: ScopeNumber, tenant: &Arc<str>) -> u64 {
        let queues = queues_of(pool, Some(tenant));
        let lengths = queues.iter().filter_map(|queue| self.jobs_in(queue));
        lengths.map(|jobs| jobs.len() as u64).sum()
    }
}

impl Applicant {
    /// What the job needs from the rates that all tenants of its quota share.
    pub(crate) fn quota_needs(&self) -> impl Iterator<Item = Need<'_>> {
        let stored = self.quota.as_deref().into_iter();
        stored.flat_map(move |StoredQuota { quota, windows, .. }| {
            quota
                .rates
                .iter()
                .zip(windows)
                .map(move |(rate, (scope, window))| Need {
                    window: Cow::Borrowed(window),
                    scope: Some(*scope),
                    rate,
                    cost: self.cost_of_rate(window, &rate.unit),
                    is_tenants: false,
                    quota,
                    priority: self.priority(),
                })
        })
    }
}

/// A tenant's queue of jobs and queue of takes in a pool.
pub(crate) fn queues_of(pool: ScopeNumber, tenant: Option<&Arc<str>>) -> [QueueKey; 2] {
    [QueueOwner::Pool(pool), QueueOwner::Takes(pool)].map(|owner| QueueKey {
        owner,
        tenant: tenant.cloned(),
    })
}
