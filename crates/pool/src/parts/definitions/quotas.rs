//! Stores and finds quotas (S78).
//!
//! An edit has three steps, between which the caller moves windows and heads: `pin_scopes` for the new
//! version, `store_quota` or `remove_quota`, and `release_quota` for the old version.

use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;

use crate::collections::violations::Required;
use crate::model::definitions::{Event, Override};
use crate::model::format::Features;
use crate::model::id::{QuotaWindow, ScopeId};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::ScopeNumber;
use crate::model::limits::{InvalidField, Limit, Style};
use crate::model::named_quota::{Quota, QuotaOptions, QuotaRate, UNIT_DEFAULT, UNITS_MAX, pool_of};
use crate::model::outcome::Refusal;
use crate::parts::definitions::Definitions;
use crate::schema::header::{Header, StoredQuota};

impl Definitions {
    pub(crate) fn quota_count(&self) -> usize {
        self.tables.quotas.len()
    }

    pub(crate) fn pool_of_quota(&self, name: &str) -> Option<ScopeNumber> {
        self.quota_names.get(name).copied()
    }

    pub(crate) fn quota_at(&self, pool: ScopeNumber) -> Option<&Arc<StoredQuota>> {
        let is_used = self.tables.quotas.len() > 0;
        is_used.then(|| self.tables.quotas.get(&pool))?
    }

    pub(crate) fn quota_named(
        &self,
        name: &str,
    ) -> Result<(ScopeNumber, &Arc<StoredQuota>), Refusal> {
        let pool = self.quota_names.get(name);
        let found = pool.and_then(|pool| Some((*pool, self.tables.quotas.get(pool)?)));
        found.ok_or_else(|| Refusal::UnknownQuota { quota: name.into() })
    }

    pub(crate) fn take_spec(&self, pool: ScopeNumber, quota: &str) -> Arc<InternedSpec> {
        let build = || Arc::new(InternedSpec::of_take(quota));
        let cached = self.take_specs.get(&pool).required();
        cached.map_or_else(build, |cached| {
            Arc::clone(cached.get_or_init(|| Box::new(build())))
        })
    }

    /// The quota that governs a pool.
    pub(crate) fn quota_of_pool(&self, pool: &str) -> Option<&Quota> {
        let pool = self
            .quota_names
            .get(ScopeId::parse(pool)?.capacity_key()?)?;
        Some(&self.tables.quotas.get(pool)?.quota)
    }

    pub(crate) fn quotas_by_pool(&self) -> impl Iterator<Item = (ScopeNumber, &StoredQuota)> {
        self.tables
            .quotas
            .iter()
            .map(|(pool, stored)| (*pool, &**stored))
    }

    pub(crate) fn quotas_after(&self, name: &str) -> impl Iterator<Item = &StoredQuota> + use<'_> {
        let names = self
            .quota_names
            .range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        names.filter_map(|(_, pool)| Some(&**self.quota_at(*pool).required()?))
    }

    /// The rate of a quota that has this window ID.
    pub(crate) fn quota_rate_of(&self, window: &str) -> Option<&QuotaRate> {
        Some(self.rate_named(window)?.rate)
    }

    /// The events that name a quota, themselves or in a workflow node.
    pub(crate) fn events_naming<'a>(&'a self, quota: &str) -> impl Iterator<Item = &'a str> {
        let users = self.tables.events.iter();
        let users = users.filter(move |(_, it)| quotas_of(&it.event).any(|name| name == quota));
        users.map(|(id, _)| &**id)
    }

    /// Checks that the quotas which an event names exist (S79).
    pub(super) fn check_quotas_of(&self, event: &Event) -> Result<(), Refusal> {
        quotas_of(event).try_for_each(|name| self.quota_named(name).map(|_| ()))
    }

    /// Rejects the `quota:` ID of a quota's first rate, whose window is the pool's.
    pub(crate) fn check_window_id(&self, id: &str) -> Result<(), Refusal> {
        let quota = QuotaWindow::parse(id).and_then(|window| self.quota_named(&window.quota).ok());
        let Some(quota) = quota.map(|(_, stored)| &stored.quota) else {
            return Ok(());
        };
        let first = quota.rates.first();
        if first.is_none_or(|rate| rate.bucket_id(&quota.name, None) != id) {
            return Ok(());
        }
        let state = pool_of(&quota.name);
        let allowed = format!("{state:?}, which is the window of the quota's first rate");
        Err(Refusal::Invalid(InvalidField::new(
            "id",
            format!("{id:?}"),
            allowed,
        )))
    }

    /// Rejects an override of the length of a quota's fixed window, which would end it early.
    pub(crate) fn check_override_length(
        &self,
        id: &str,
        r#override: &Override,
    ) -> Result<(), Refusal> {
        let settings = self.quota_rate_of(id).map(|rate| rate.settings());
        match settings.zip(r#override.window_s) {
            Some((rate, window_s)) if rate.style == Style::Fixed && window_s != rate.window_s => {
                let allowed = "no value, because that would end the rate's window early; \
                               add a rate to the quota instead";
                Err(Refusal::Invalid(InvalidField::new(
                    "window_s", window_s, allowed,
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether a quota needs the scope to exist.
    pub(crate) fn pins(&self, scope: ScopeNumber) -> bool {
        self.quota_scopes.contains(&scope)
    }

    pub(crate) fn pin_scopes(&mut self, pool: ScopeNumber, stored: &StoredQuota) {
        self.quota_scopes.extend(stored.scopes(pool));
    }

    pub(crate) fn store_quota(&mut self, pool: ScopeNumber, stored: Arc<StoredQuota>) {
        self.quota_names.insert(stored.quota.name.clone(), pool);
        self.tables.quota_options.remove(&pool);
        if stored.quota.options != QuotaOptions::default() {
            self.tables
                .quota_options
                .insert(pool, stored.quota.options.clone());
        }
        self.tables.inheritance.remove(&pool);
        if !stored.quota.inheritance.is_empty() {
            let plans = stored.quota.inheritance.clone();
            self.tables.inheritance.insert(pool, plans);
        }
        self.store_units(pool, &stored.quota);
        self.tables.quotas.insert(pool, stored);
        for member in Vec::from_iter(self.subtree(pool)) {
            self.index_ancestors(member);
        }
        self.take_specs.entry(pool).or_default();
    }

    fn store_units(&mut self, pool: ScopeNumber, quota: &Quota) {
        self.tables.units.remove(&pool);
        if !quota.units.is_empty() || !quota.former_units.is_empty() {
            let units = [quota.units.clone(), quota.former_units.clone()];
            self.tables.units.insert(pool, units);
        }
    }

    /// Lets a quota go on accepting those of its earlier units that no definition has any more.
    pub(crate) fn retain_units(&mut self, pool: ScopeNumber, mut earlier: Vec<Box<str>>) {
        let is_defined = |unit: &str| {
            let mut defined = self.quotas_above(pool).flat_map(Quota::defined_units);
            defined.any(|known| known == unit)
        };
        earlier.retain(|unit| **unit != *UNIT_DEFAULT && !is_defined(unit));
        earlier.drain(..earlier.len().saturating_sub(UNITS_MAX));
        let stored = self
            .quota_at(pool)
            .filter(|it| it.quota.former_units != earlier);
        if let Some(mut stored) = stored.cloned() {
            Arc::make_mut(&mut stored).quota.former_units = earlier;
            self.store_units(pool, &stored.quota);
            self.tables.quotas.insert(pool, stored);
        }
    }

    pub(crate) fn remove_quota(&mut self, pool: ScopeNumber, header: &mut Header) {
        if let Some(old) = self.tables.quotas.remove(&pool).required() {
            self.quota_names.remove(&old.quota.name);
            self.take_specs.remove(&pool);
            self.tables.quota_options.remove(&pool);
            self.tables.units.remove(&pool);
            self.tables.inheritance.remove(&pool);
            self.tables.declarations.remove(&pool);
            self.index_ancestors(pool);
            for tenant in Vec::from_iter(self.assigned_after(pool, &Arc::default()).cloned()) {
                self.set_billing_day(pool, &tenant, None);
                self.assign(pool, tenant, None);
            }
            header.retire_revision(old.revision);
        }
    }

    /// Unpins the scopes and drops the calendars that only a replaced or deleted quota needed.
    pub(crate) fn release_quota(
        &mut self,
        pool: ScopeNumber,
        old: &StoredQuota,
        features: Features,
    ) {
        let new = self.quota_at(pool).cloned();
        for scope in old.scopes(pool) {
            if new
                .as_ref()
                .is_none_or(|new| new.scopes(pool).all(|it| it != scope))
            {
                self.quota_scopes.remove(&scope);
            }
        }
        for period in old.quota.calendars(features) {
            let is_user =
                |stored: &Arc<StoredQuota>| stored.quota.calendars(features).any(|it| it == period);
            let mut quotas = new
                .iter()
                .chain(self.tables.quotas.iter().map(|(_, it)| it));
            if !quotas.any(is_user) {
                drop(quotas);
                self.tables.calendars.remove(&(period.0.into(), period.1));
            }
        }
    }
}

fn quotas_of(event: &Event) -> impl Iterator<Item = &str> {
    let of_nodes = event.nodes.iter().flat_map(|node| &node.limits);
    event
        .limits
        .iter()
        .chain(of_nodes)
        .filter_map(Limit::quota_name)
}
