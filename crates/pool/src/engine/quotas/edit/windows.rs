//! Carries what a quota's windows have counted over an edit (S78, S82).
//!
//! A quota's first rate uses the window of its pool, so an edit that reorders rates changes their IDs.
//! Windows are therefore taken out under their old IDs, and put back under the new ones.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::QuotaEditor;
use super::overrides::OverrideMove;
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{Length, Quota, QuotaRate, UNIT_DEFAULT, pool_of};
use crate::model::window::carry_over::{Detached, Inheritance, added, carry_over};
use crate::model::window::meter::Charge;

/// The shared rates, or those of one tenant, before and after an edit.
#[derive(Clone, Copy)]
pub(super) struct RateEdit<'a> {
    pub(super) old: &'a Quota,
    pub(super) new: &'a Quota,
    pub(super) before: &'a [QuotaRate],
    pub(super) after: &'a [QuotaRate],
    pub(super) tenant: Option<&'a str>,
}

impl<'a> RateEdit<'a> {
    fn of_shared_rates(old: &'a Quota, new: &'a Quota) -> Self {
        Self {
            old,
            new,
            before: &old.rates,
            after: &new.rates,
            tenant: None,
        }
    }

    pub(super) fn old_id(self, rate: &QuotaRate) -> String {
        self.old.window_id(rate, self.tenant)
    }

    pub(super) fn new_id(self, rate: &QuotaRate) -> String {
        self.new.window_id(rate, self.tenant)
    }

    /// The ID under which a rate that the quota lacks may still have a window or an override.
    pub(super) fn bucket_id(self, rate: &QuotaRate) -> String {
        rate.bucket_id(&self.new.name, self.tenant)
    }
}

impl QuotaEditor<'_> {
    /// Gives the windows of a quota's old rates to its new ones. The new row must be stored.
    pub(super) fn move_windows(&mut self, old: Option<&Quota>, new: &Quota) {
        let mut old = old.cloned().unwrap_or_else(|| Quota::new(&new.name));
        let has_changed = old.rates != new.rates;
        let mut moves = RateEdit::of_shared_rates(&old, new).override_moves();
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
            self.move_rates(RateEdit::of_shared_rates(&old, new), moves);
        }
        for (plan, _) in new.tenant_limits() {
            self.move_windows_of_plan(&old, new, plan);
        }
    }

    fn move_windows_of_plan(&mut self, old: &Quota, new: &Quota, plan: &str) {
        let (before, after) = (old.rates_of_plan(plan), new.rates_of_plan(plan));
        if before == after {
            return;
        }
        self.windows.edit_tenants(
            &new.name,
            plan,
            before,
            after,
            self.header,
            self.definitions,
        );
        // Only expanded tenants have scopes.
        let rates = before.iter().chain(after);
        let tenants = rates.flat_map(|rate| self.windows.tenants_with_window(&new.name, rate, ""));
        let tenants =
            tenants.filter(|(tenant, _)| self.definitions.plan_of(&new.name, tenant) == plan);
        let tenants: BTreeSet<String> = tenants.map(|(tenant, _)| tenant.into()).collect();
        for tenant in &tenants {
            let edit = RateEdit {
                old,
                new,
                before,
                after,
                tenant: Some(tenant),
            };
            self.move_rates(edit, edit.override_moves());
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
            self.scopes().charge(pool, &charge);
        }
    }

    pub(super) fn move_rates(&mut self, edit: RateEdit<'_>, overrides: Vec<OverrideMove>) {
        let RateEdit { before, after, .. } = edit;
        let mut windows = Vec::new();
        for rate in before {
            windows.push((rate, self.detach_window(&edit.old_id(rate))));
        }
        for rate in added(before, after) {
            windows.push((rate, self.detach_window(&edit.bucket_id(rate))));
        }
        self.move_overrides(overrides);
        let inherited = carry_over(
            (before, after),
            &mut windows,
            self.now(),
            self.windows.history(),
        );
        for (rate, inherited) in after.iter().zip(&inherited) {
            self.attach_window(&edit.new_id(rate), rate, inherited);
        }
        for (rate, window) in windows {
            if let Some(window) = window {
                self.park_window(&edit.bucket_id(rate), window);
            }
        }
        for rate in before.iter().chain(after) {
            for name in [edit.old_id(rate), edit.bucket_id(rate)] {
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
            let scope = self.windows.ensure_scope(name, self.header);
            self.scopes().convert_window(scope, own, settings, None);
        }
        if let Some(period) = rate
            .period()
            .filter(|_| !r#override.changes_length_of(&settings))
            && let Some(scope) = self.windows.number(name)
        {
            let ends_at = self.definitions.end_of_window(name, period, now);
            self.scopes().end_window_at(scope, ends_at);
        }
        let used_min = inherited.used_min(rate, r#override);
        let used = self
            .windows
            .named_window(name, self.now())
            .map_or(0, |(_, it)| {
                it.used(r#override, now, self.windows.history())
            });
        if used_min > used {
            let (job, cost) = (None, used_min - used);
            let charge = Charge {
                job,
                settings,
                cost,
            };
            self.scopes().charge_named(name, &charge);
        }
    }

    /// Keeps the window of a removed rate until it expires.
    fn park_window(&mut self, name: &str, (meter, r#override): Detached) {
        let scope = self.windows.ensure_scope(name, self.header);
        self.scopes()
            .convert_window(scope, (meter, r#override), meter.settings, None);
    }

    /// The buckets of the quota of a pool, including those of its expanded tenants.
    pub(super) fn buckets_of(&self, pool: ScopeNumber) -> Vec<ScopeNumber> {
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
