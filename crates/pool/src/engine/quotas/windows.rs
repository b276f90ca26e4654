//! Carries a quota's windows over an edit, and resets them (S78, S82).

use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::named_quota::{Length, Quota, QuotaRate, UNIT_DEFAULT, bucket_prefix, pool_of};
use crate::model::rate::RateOverride;
use crate::model::window::meter::{Charge, Meter};
use crate::state::Pool;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

/// A window that was taken out of its scope.
#[derive(Clone, Copy)]
struct Detached {
    meter: Meter,
    sizes: RateOverride,
}

impl Pool {
    /// Gives the windows of a quota's old rates to its new ones. The new row must be stored.
    pub(super) fn move_windows(&mut self, old: Option<&Quota>, new: &Quota) {
        let mut old = old.cloned().unwrap_or_else(|| Quota::new(&new.name));
        if old.rates.is_empty() {
            old.rates.extend(self.rate_of_pool_window(new));
        }
        if old.rates != new.rates || self.has_foreign_window(new) {
            self.move_windows_of((&old, &old.rates), (new, &new.rates), None);
        }
        let (before, after) = (&old.per_tenant.rates, &new.per_tenant.rates);
        if before == after {
            return;
        }
        let rates = before.iter().chain(after);
        let tenants = rates.flat_map(|rate| self.tenants_with_window(&new.name, rate, ""));
        let tenants: BTreeSet<String> = tenants.map(|(tenant, _)| tenant.into()).collect();
        for tenant in &tenants {
            self.move_windows_of((&old, before), (new, after), Some(tenant));
        }
    }

    /// The rate that stands for a window that the pool's jobs opened with their own limits.
    fn rate_of_pool_window(&self, new: &Quota) -> Option<QuotaRate> {
        let settings = self.named_window(&pool_of(&new.name))?.1.settings;
        let requests = new.rates.iter().find(|rate| *rate.unit == *UNIT_DEFAULT);
        let length = Length::Seconds {
            per_seconds: settings.window_s.into(),
            style: settings.style,
            burst: None,
        };
        Some(QuotaRate::new(
            &requests.or(new.rates.first())?.unit,
            settings.count,
            length,
        ))
    }

    /// Whether the pool's window differs from the first rate in more than a [`QuotaRate`] shows.
    fn has_foreign_window(&self, new: &Quota) -> bool {
        let both = self
            .named_window(&pool_of(&new.name))
            .zip(new.rates.first());
        both.is_some_and(|((_, window), rate)| window.settings != rate.settings())
    }

    fn move_windows_of(
        &mut self,
        (old, before): (&Quota, &[QuotaRate]),
        (new, after): (&Quota, &[QuotaRate]),
        tenant: Option<&str>,
    ) {
        let is_in = |rates: &[QuotaRate], rate| rates.iter().any(|it| it.has_window_of(rate));
        let mut windows: Vec<(&QuotaRate, Option<Detached>)> = Vec::new();
        for rate in before {
            windows.push((rate, self.detach_window(&old.window_id(rate, tenant))));
        }
        // A rate that was removed earlier may have left a window.
        for rate in after.iter().filter(|rate| !is_in(before, rate)) {
            windows.push((rate, self.detach_window(&rate.bucket_id(&new.name, tenant))));
        }
        for rate in after {
            let own = windows.iter_mut().find(|(it, _)| it.has_window_of(rate));
            let mut own = own.and_then(|(_, window)| window.take());
            let is_replaced =
                |it| !is_in(before, rate) && !is_in(after, it) && it.unit == rate.unit;
            let replaced = windows.iter_mut().find(|(it, _)| is_replaced(it));
            let mut used_min = 0;
            if let Some((_, replaced)) = replaced {
                let slides = |it: &mut Detached| {
                    [it.meter.settings.style, rate.settings().style] == [Style::Sliding; 2]
                };
                own = own.or_else(|| replaced.take_if(slides));
                used_min =
                    replaced.map_or(0, |it| it.meter.used(it.sizes, self.now(), &self.history));
            }
            self.attach_window(&new.window_id(rate, tenant), rate, own, used_min);
        }
        for (rate, window) in windows {
            if let Some(window) = window {
                self.park_window(&rate.bucket_id(&new.name, tenant), window);
            }
        }
        for rate in before.iter().chain(after) {
            for name in [
                old.window_id(rate, tenant),
                rate.bucket_id(&new.name, tenant),
            ] {
                if let Some(scope) = self.index.scope_names.get(&*name).copied() {
                    self.refresh_rate(scope);
                    self.drop_unused_scope(scope);
                }
            }
        }
    }

    fn detach_window(&mut self, name: &str) -> Option<Detached> {
        let (scope, meter) = self.named_window(name)?;
        self.scopes.change(&scope, |scope| scope.window = None);
        let sizes = self.named_rate_override(name);
        Some(Detached { meter, sizes })
    }

    /// Gives a rate its window, and charges it up to `used_min`.
    fn attach_window(
        &mut self,
        name: &str,
        rate: &QuotaRate,
        own: Option<Detached>,
        used_min: u64,
    ) {
        let (now, settings) = (self.now(), rate.settings());
        let sizes = self.named_rate_override(name);
        if let Some(own) = own {
            let scope = self.scope_of(name);
            self.convert_window(scope, (own.meter, own.sizes), settings, None);
        }
        if let Some(period) = rate.period().filter(|_| !sizes.sets_length())
            && let Some((scope, mut window)) = self.named_window(name)
        {
            window.end_at(self.period_end(period, now));
            self.store_window(scope, window);
        }
        let used_min = match settings.style {
            // A month's usage would leave a small bucket in debt for weeks.
            Style::TokenBucket => used_min.min(settings.under(sizes).capacity()),
            Style::Fixed | Style::Sliding => used_min,
        };
        let used = self
            .named_window(name)
            .map_or(0, |(_, it)| it.used(sizes, now, &self.history));
        if used_min > used {
            let (scope, cost) = (self.scope_of(name), used_min - used);
            self.charge(
                scope,
                &Charge {
                    job: None,
                    settings,
                    cost,
                },
            );
        }
    }

    /// Keeps the window of a removed rate until it expires.
    fn park_window(&mut self, name: &str, Detached { meter, sizes }: Detached) {
        let scope = self.scope_of(name);
        self.convert_window(scope, (meter, sizes), meter.settings, None);
    }

    /// The buckets of the quota of a pool, including those of its tenants.
    pub(crate) fn quota_buckets(&self, pool: ScopeNumber) -> Vec<ScopeNumber> {
        let Some(stored) = self.quota_at(pool) else {
            return Vec::new();
        };
        let prefix = bucket_prefix(&stored.quota.name);
        let from = (Bound::Included(&*prefix), Bound::Unbounded);
        let names = self.index.scope_names.range::<str, _>(from);
        let names = names.take_while(|(name, _)| name.starts_with(&prefix));
        names.map(|(_, scope)| *scope).collect()
    }
}
