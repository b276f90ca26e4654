//! Carries what a quota's windows have counted over an edit, and lists them for a reset (S78, S82).

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use crate::engine::Pool;
use crate::engine::quotas::overrides::{OverrideMove, override_moves};
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Length, Quota, QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::window::carry_over::{Detached, Inheritance, added, carry_over};
use crate::model::window::meter::Charge;

impl Pool {
    /// Gives the windows of a quota's old rates to its new ones. The new row must be stored.
    pub(super) fn move_windows(&mut self, old: Option<&Quota>, new: &Quota) {
        let mut old = old.cloned().unwrap_or_else(|| Quota::new(&new.name));
        let has_changed = old.rates != new.rates;
        let mut moves = override_moves((&old, &old.rates), (new, &new.rates), None);
        if old.rates.is_empty() {
            moves.extend(self.move_of_pool_override(new));
        }
        if old.rates.is_empty()
            && let Some(rate) = self.rate_of_pool_window(new)
        {
            self.merge_into_pool_window(new, &rate);
            old.rates.push(rate);
        }
        if has_changed {
            self.move_rates((&old, &old.rates), (new, &new.rates), None, moves);
        }
        for (plan, _) in new.tenant_limits() {
            self.move_windows_of_plan((&old, new), plan);
        }
    }

    fn move_windows_of_plan(&mut self, (old, new): (&Quota, &Quota), plan: &str) {
        let (before, after) = (old.rates_of_plan(plan), new.rates_of_plan(plan));
        if before == after {
            return;
        }
        self.windows.edit_tenants(
            (&new.name, plan),
            (before, after),
            &mut self.header,
            &self.definitions,
        );
        // Only expanded tenants have scopes.
        let rates = before.iter().chain(after);
        let tenants = rates.flat_map(|rate| self.windows.tenants_with_window(&new.name, rate, ""));
        let tenants =
            tenants.filter(|(tenant, _)| self.definitions.plan_of(&new.name, tenant) == plan);
        let tenants: BTreeSet<String> = tenants.map(|(tenant, _)| tenant.into()).collect();
        for tenant in &tenants {
            self.move_windows_of((old, before), (new, after), Some(tenant));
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

    pub(super) fn move_windows_of(
        &mut self,
        old: (&Quota, &[QuotaRate]),
        new: (&Quota, &[QuotaRate]),
        tenant: Option<&str>,
    ) {
        self.move_rates(old, new, tenant, override_moves(old, new, tenant));
    }

    fn move_rates(
        &mut self,
        (old, before): (&Quota, &[QuotaRate]),
        (new, after): (&Quota, &[QuotaRate]),
        tenant: Option<&str>,
        overrides: Vec<OverrideMove>,
    ) {
        let mut windows = Vec::new();
        for rate in before {
            windows.push((rate, self.detach_window(&old.window_id(rate, tenant))));
        }
        for rate in added(before, after) {
            windows.push((rate, self.detach_window(&rate.bucket_id(&new.name, tenant))));
        }
        self.move_overrides(overrides);
        let inherited = carry_over(
            (before, after),
            &mut windows,
            self.now(),
            self.windows.history(),
        );
        for (rate, inherited) in after.iter().zip(&inherited) {
            self.attach_window(&new.window_id(rate, tenant), rate, inherited);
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
                    self.scheduler().drop_unused_scope(scope);
                }
            }
        }
    }

    fn detach_window(&mut self, name: &str) -> Option<Detached> {
        let (scope, meter) = self.windows.named_window(name, self.now())?;
        self.windows.detach(scope);
        Some((meter, self.windows.named_rate_override(name)))
    }

    /// Gives a rate its window, and charges what else it inherits.
    fn attach_window(&mut self, name: &str, rate: &QuotaRate, inherited: &Inheritance) {
        let (now, settings) = (self.now(), rate.settings());
        let r#override = self.windows.named_rate_override(name);
        if let Some(own) = inherited.window {
            let scope = self.windows.ensure_scope(name, &mut self.header);
            self.convert_window(scope, own, settings, None);
        }
        if let Some(period) = rate
            .period()
            .filter(|_| !r#override.changes_length_of(&settings))
            && let Some(scope) = self.windows.number(name)
        {
            self.end_window_at(scope, self.definitions.end_of_window(name, period, now));
        }
        let used_min = inherited.used_min(rate, r#override);
        let used = self
            .windows
            .named_window(name, self.now())
            .map_or(0, |(_, it)| {
                it.used(r#override, now, self.windows.history())
            });
        if used_min > used {
            let scope = self.windows.ensure_scope(name, &mut self.header);
            let (job, cost) = (None, used_min - used);
            let charge = Charge {
                job,
                settings,
                cost,
            };
            self.charge(scope, &charge);
        }
    }

    /// Keeps the window of a removed rate until it expires.
    fn park_window(&mut self, name: &str, (meter, r#override): Detached) {
        let scope = self.windows.ensure_scope(name, &mut self.header);
        self.convert_window(scope, (meter, r#override), meter.settings, None);
    }

    /// The buckets of the quota of a pool, including those of its expanded tenants.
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
