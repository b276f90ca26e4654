//! Carries what a quota's windows have counted over an edit, and lists them for a reset (S78, S82).

use crate::engine::Pool;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::limits::Style;
use crate::model::named_quota::{Length, Quota, QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::rate::RateOverride;
use crate::model::window::meter::{Charge, Meter};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// A window that was taken out of its scope.
#[derive(Clone, Copy)]
struct Detached {
    meter: Meter,
    sizes: RateOverride,
    used: u64,
}

impl Pool {
    /// Gives the windows of a quota's old rates to its new ones. The new row must be stored.
    pub(super) fn move_windows(&mut self, old: Option<&Quota>, new: &Quota) {
        let mut old = old.cloned().unwrap_or_else(|| Quota::new(&new.name));
        let has_changed = old.rates != new.rates;
        if old.rates.is_empty()
            && let Some(rate) = self.rate_of_pool_window(new)
        {
            self.merge_into_pool_window(new, &rate);
            old.rates.push(rate);
        }
        if has_changed {
            self.move_windows_of((&old, &old.rates), (new, &new.rates), None);
        }
        let (before, after) = (&old.per_tenant.rates, &new.per_tenant.rates);
        if before == after {
            return;
        }
        let rates = before.iter().chain(after);
        let tenants = rates.flat_map(|rate| self.windows.tenants_with_window(&new.name, rate, ""));
        let tenants: BTreeSet<String> = tenants.map(|(tenant, _)| tenant.into()).collect();
        for tenant in &tenants {
            self.move_windows_of((&old, before), (new, after), Some(tenant));
        }
    }

    /// The rate that stands for a window that the pool's jobs opened with their own limits.
    fn rate_of_pool_window(&self, new: &Quota) -> Option<QuotaRate> {
        let settings = self
            .windows
            .named_window(&pool_of(&new.name), self.now())?
            .1
            .settings;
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

    /// Adds what a removed rate left to the pool's window, which now counts as that rate's.
    fn merge_into_pool_window(&mut self, new: &Quota, rate: &QuotaRate) {
        let bucket = rate.bucket_id(&new.name, None);
        let Some(((scope, left), (pool, window))) =
            (self.windows.named_window(&bucket, self.now()))
                .zip(self.windows.named_window(&pool_of(&new.name), self.now()))
        else {
            return;
        };
        let charge = Charge {
            job: None,
            settings: window.settings,
            cost: left.used(
                self.windows.named_rate_override(&bucket),
                self.now(),
                self.windows.history(),
            ),
        };
        self.windows.close_window(scope);
        if charge.cost > 0 {
            self.charge(pool, &charge);
        }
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
        let used = Vec::from_iter(windows.iter().map(|(_, it)| it.map_or(0, |it| it.used)));
        let known = Vec::from_iter(after.iter().map(|rate| {
            if is_in(before, rate) {
                0
            } else {
                self.known_usage(rate, &windows)
            }
        }));
        // A rate that was removed earlier may have left a window.
        for rate in after.iter().filter(|rate| !is_in(before, rate)) {
            windows.push((rate, self.detach_window(&rate.bucket_id(&new.name, tenant))));
        }
        for (rate, mut used_min) in after.iter().zip(known) {
            let own = windows.iter_mut().find(|(it, _)| it.has_window_of(rate));
            let mut own = own.and_then(|(_, window)| window.take());
            let is_replaced =
                |it| !is_in(before, rate) && !is_in(after, it) && it.unit == rate.unit;
            if let Some(replaced) = before.iter().position(is_replaced) {
                let slides = |it: &mut Detached| {
                    [it.meter.settings.style, rate.settings().style] == [Style::Sliding; 2]
                };
                match windows[replaced]
                    .1
                    .take_if(|it| own.is_none() && slides(it))
                {
                    Some(continued) => own = Some(continued),
                    None => used_min = used_min.max(used[replaced]),
                }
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
                if let Some(scope) = self.windows.number(&name) {
                    self.scheduler().refresh_rate(scope);
                    self.scheduler().drop_unused_scope(scope);
                }
            }
        }
    }

    /// The most that an earlier rate of its unit is known to have used within an added rate's length.
    fn known_usage(&self, added: &QuotaRate, earlier: &[(&QuotaRate, Option<Detached>)]) -> u64 {
        let (length_us, now) = (added.settings().length_us(), self.now());
        let of_unit = earlier.iter().filter(|(rate, _)| rate.unit == added.unit);
        let windows = of_unit.filter_map(|(_, window)| *window);
        let used = windows.map(|it| {
            it.meter
                .used_within(length_us, it.sizes, now, self.windows.history())
        });
        used.max().unwrap_or(0)
    }

    fn detach_window(&mut self, name: &str) -> Option<Detached> {
        let (scope, meter) = self.windows.named_window(name, self.now())?;
        self.windows.detach(scope);
        let sizes = self.windows.named_rate_override(name);
        let used = meter.used(sizes, self.now(), self.windows.history());
        Some(Detached { meter, sizes, used })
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
        let sizes = self.windows.named_rate_override(name);
        if let Some(own) = own {
            let scope = self.windows.ensure_scope(name, &mut self.header);
            self.convert_window(scope, (own.meter, own.sizes), settings, None);
        }
        if let Some(period) = rate
            .period()
            .filter(|_| !sizes.changes_length_of(&settings))
            && let Some(scope) = self.windows.number(name)
        {
            self.end_window_at(scope, self.definitions.period_end(period, now));
        }
        let used_min = match settings.style {
            // A month's usage would leave a small bucket in debt for weeks.
            Style::TokenBucket => used_min.min(settings.under(sizes).capacity()),
            Style::Fixed | Style::Sliding => used_min,
        };
        let used = self
            .windows
            .named_window(name, self.now())
            .map_or(0, |(_, it)| it.used(sizes, now, self.windows.history()));
        if used_min > used {
            let (scope, cost) = (
                self.windows.ensure_scope(name, &mut self.header),
                used_min - used,
            );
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
    fn park_window(&mut self, name: &str, Detached { meter, sizes, .. }: Detached) {
        let scope = self.windows.ensure_scope(name, &mut self.header);
        self.convert_window(scope, (meter, sizes), meter.settings, None);
    }

    /// The buckets of the quota of a pool, including those of its tenants.
    pub(crate) fn quota_buckets(&self, pool: ScopeNumber) -> Vec<ScopeNumber> {
        let Some(stored) = self.definitions.quota_at(pool) else {
            return Vec::new();
        };
        let prefix = QuotaWindow::prefix(&stored.quota.name);
        self.windows
            .names_under(prefix)
            .map(|(_, scope)| scope)
            .collect()
    }
}
