//! Moves a tenant's windows between its row and scopes. Data of format 3 migrates the same way.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::TenantIndex;
use crate::collections::digest::hash_of;
use crate::collections::violations::Required;
use crate::model::id::{QuotaWindow, is_whole_tenant};
use crate::model::job::ScopeNumber;
use crate::model::named_quota::QuotaRate;
use crate::model::time::Instant;
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

/// How many scopes of format 3 one entry looks at.
const MIGRATED_PER_ENTRY_MAX: usize = 500;

fn tenant_hash(id: &str) -> Option<u64> {
    let window = QuotaWindow::parse(id)?;
    Some(hash_of(&(&*window.quota, window.tenant?)))
}

impl TenantIndex {
    pub(in crate::parts::windows) fn add_scope(&mut self, id: &str, number: ScopeNumber) {
        self.scopes
            .extend(tenant_hash(id).map(|hash| (hash, number)));
    }

    pub(in crate::parts::windows) fn remove_scope(&mut self, id: &str, number: ScopeNumber) {
        self.scopes.reschedule(number, tenant_hash(id), None);
    }

    fn mark_scope(&mut self, id: &str) {
        if let Some(QuotaWindow {
            quota,
            tenant: Some(name),
            ..
        }) = QuotaWindow::parse(id)
        {
            self.to_pack.insert((quota.into(), name.into()));
        }
    }
}

impl Windows {
    pub(crate) fn has_tenant_scopes(&self) -> bool {
        !self.tenants.scopes.is_empty()
    }

    pub(crate) fn is_expanded(&self, quota: &str, name: &str) -> bool {
        self.has_tenant_scopes() && self.scopes_of_tenant(quota, name).next().is_some()
    }

    /// The scope of a tenant's own backoff or pause, which may have ended.
    pub(crate) fn whole_tenant(&self, quota: &str, name: &str) -> Option<ScopeNumber> {
        if self.tables.backoffs.len() == 0 && !self.has_pauses() {
            return None;
        }
        self.scopes_of_tenant(quota, name)
            .find_map(|(scope, id)| id.is_whole_tenant().then_some(scope))
    }

    pub(crate) fn is_whole_tenant(&self, scope: ScopeNumber) -> bool {
        self.has_tenant_scopes()
            && self
                .scope(scope)
                .is_some_and(|scope| is_whole_tenant(&scope.name))
    }

    fn scopes_of_tenant(
        &self,
        quota: &str,
        name: &str,
    ) -> impl Iterator<Item = (ScopeNumber, QuotaWindow<'_>)> {
        let hash = hash_of(&(quota, name));
        let scopes = self
            .tenants
            .scopes
            .range((hash, ScopeNumber(0))..=(hash, ScopeNumber(u64::MAX)));
        let windows = scopes.filter_map(|(_, number)| {
            Some((*number, QuotaWindow::parse(&self.scope(*number)?.name)?))
        });
        windows.filter(move |(_, window)| window.quota == quota && window.tenant == Some(name))
    }

    /// Gives each window of a tenant's row a scope. Returns whether it had a row.
    pub(crate) fn expand(&mut self, quota: &str, name: &str, header: &mut Header) -> bool {
        let Some(number) = self.tenant(quota, name).map(|tenant| tenant.number) else {
            return false;
        };
        let set = self.set_of(number);
        let row = set
            .as_ref()
            .and_then(|set| self.open_row(number, set, header.now()));
        let Some(mut row) = row else {
            return false;
        };
        let windows = core::mem::take(&mut row.meters.open);
        self.store_row(row, header.now());
        for (rate, meter) in windows {
            let scope = self.ensure_scope(&rate.bucket_id(quota, Some(name)), header);
            self.set_window(scope, Some(meter));
        }
        self.mark_for_packing(quota, name);
        true
    }

    /// Expands the tenant that a window ID names, if any. Returns whether it had a row.
    pub(crate) fn expand_for(&mut self, id: &str, header: &mut Header) -> bool {
        let window = self
            .has_tenant_rows()
            .then(|| QuotaWindow::parse(id))
            .flatten();
        window.is_some_and(|QuotaWindow { quota, tenant, .. }| {
            tenant.is_some_and(|tenant| self.expand(&quota, tenant, header))
        })
    }

    pub(crate) fn mark_for_packing(&mut self, quota: &str, name: &str) {
        if self.is_expanded(quota, name) {
            self.tenants.to_pack.insert((quota.into(), name.into()));
        }
    }

    pub(in crate::parts::windows) fn mark_for_packing_at(&mut self, scope: ScopeNumber) {
        if let Some(scope) = self.tables.scopes.get(&scope) {
            self.tenants.mark_scope(&scope.name);
        }
    }

    /// Takes the next quota and tenant that were marked for packing.
    pub(crate) fn next_to_pack(&mut self) -> Option<(Box<str>, Box<str>)> {
        self.tenants.to_pack.pop_first()
    }

    /// Moves the windows of a tenant without queued work into a row, unless it has an override, a credit,
    /// a backoff or a pause. Returns the emptied scopes, which the caller must drop.
    pub(crate) fn pack(
        &mut self,
        quota: &str,
        name: &str,
        now: Instant,
        definitions: &Definitions,
    ) -> Option<Vec<ScopeNumber>> {
        let mut scopes = Vec::new();
        for (number, id) in self.scopes_of_tenant(quota, name) {
            let scope = self.scope(number).required()?;
            let is_adjusted = scope.sizes.is_some() || self.credit_at(number).is_some();
            let is_suspended = self.tables.backoffs.get(&number).is_some()
                || self.tables.pauses.get(&number).is_some();
            if is_adjusted || is_suspended {
                return None;
            }
            let window = self.live_window(number, scope, now);
            scopes.push((
                number,
                window.map(|meter| (QuotaRate::of_window(&id, meter.settings), meter)),
            ));
        }
        let number = self.ensure_row(quota, &name.into(), definitions);
        let set = self.set_of(number)?;
        let mut row = self.open_row(number, &set, now)?;
        for (scope, window) in &scopes {
            if let Some((rate, meter)) = window {
                row.meters.open.push((rate, *meter));
                self.detach(*scope);
            } else {
                self.close_window(*scope);
            }
        }
        self.store_row(row, now);
        Some(scopes.iter().map(|(scope, _)| *scope).collect())
    }

    pub(crate) fn begin_migration(&mut self, header: &Header) {
        if self.has_tenant_scopes() {
            self.tables
                .tenant_migration
                .insert((), ScopeNumber(header.last.scope));
        }
    }

    /// Goes from the newest scope to the oldest, so that new ones cannot prolong it.
    pub(super) fn continue_migration(&mut self) {
        let Some(from) = self.tables.tenant_migration.remove(&()) else {
            return;
        };
        let mut scopes = self.tables.scopes.range(..=from).rev();
        for (_, scope) in scopes.by_ref().take(MIGRATED_PER_ENTRY_MAX) {
            self.tenants.mark_scope(&scope.name);
        }
        if let Some((next, _)) = scopes.next() {
            self.tables.tenant_migration.insert((), *next);
        }
    }
}
