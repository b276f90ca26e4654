//! Records edits and resets in constant time, and applies them to tenant rows in bounded steps.
//!
//! No count depends on this work. It frees memory, and lets a quota forget the edits that every row
//! has applied.

use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::name_arena::NameArena;
use crate::collections::violations::Required;
use crate::model::named_quota::{QuotaRate, RATES_MAX};
use crate::model::tenant::{TenantEdit, TenantSet};
use crate::model::time::{Instant, Stamp};
use crate::parts::definitions::Definitions;
use crate::parts::windows::Windows;
use crate::schema::header::Header;

/// An edit of the per-tenant rates is rejected while the quota's rows may have missed this many.
const EDITS_MAX: usize = 256;
/// From this many pending edits on, the leader proposes entries just to apply them.
const URGENT_EDITS_MIN: usize = 8;
/// How many rows an entry brings up to date or removes for a set that is urgent, and for one that is not.
const URGENT_ROWS_PER_ENTRY: usize = 500;
const ROWS_PER_ENTRY: usize = 16;
/// How many rows an entry checks for expired windows. Its commands add at most as many.
const CHECKS_PER_ENTRY_MAX: usize = 1_000;

/// Whether a set's maintenance is urgent, or `None` if it needs none.
pub(super) fn urgency(set: &TenantSet) -> Option<bool> {
    let is_urgent = set.is_discarded || set.edits.len() >= URGENT_EDITS_MIN;
    (is_urgent || !set.edits.is_empty()).then_some(is_urgent)
}

impl Windows {
    pub(crate) fn can_edit_tenants(&self, quota: &str) -> bool {
        let set = self
            .tenants
            .by_quota
            .get(quota)
            .and_then(|set| self.tables.tenant_sets.get(set));
        set.is_none_or(|set| set.edits.len() < EDITS_MAX)
    }

    /// Gives all rows of a plan other rates, or the same ones with other period ends.
    pub(crate) fn edit_tenants(
        &mut self,
        quota: &str,
        plan: &str,
        before: &[QuotaRate],
        after: &[QuotaRate],
        header: &mut Header,
        definitions: &Definitions,
    ) {
        // Removed rates keep their windows as they are.
        let Some(set) = self
            .tenants
            .by_quota
            .get(quota)
            .copied()
            .filter(|_| !after.is_empty())
        else {
            return;
        };
        let continues = |new: &QuotaRate| {
            before
                .iter()
                .any(|old| old.has_window_of(new) && old.settings().style == new.settings().style)
        };
        let first_window = (!after.iter().all(continues)).then_some(header.last.window + 1);
        if first_window.is_some() {
            header.last.window += self.tables.tenants.next_key() * RATES_MAX as u64;
        }
        // An unchanged budget keeps its period's end, because a tenant's own billing day may have
        // set it.
        let keeps_end = |new: &QuotaRate| {
            let is_same = |old: &QuotaRate| old.has_window_of(new) && old.period() == new.period();
            header.features().has_ledger() && before != after && before.iter().any(is_same)
        };
        let period_end = |rate: &QuotaRate| {
            let period = rate.period().filter(|_| !keeps_end(rate))?;
            Some(definitions.period_end(period, header.now()))
        };
        let edit = TenantEdit {
            stamp: header.stamp,
            before: before.to_vec(),
            after: after.to_vec(),
            period_ends: after.iter().map(period_end).collect(),
            first_window,
            discarded: Vec::new(),
            plan: Some(plan.into()),
        };
        self.record_edit(set, edit);
    }

    /// Forgets what the rows of a quota have used of these rates.
    pub(crate) fn reset_tenant_rates(
        &mut self,
        quota: &str,
        plan: Option<&str>,
        discarded: Vec<QuotaRate>,
        stamp: Stamp,
    ) {
        if let Some(set) = self.tenants.by_quota.get(quota)
            && !discarded.is_empty()
        {
            self.record_edit(
                *set,
                TenantEdit {
                    stamp,
                    discarded,
                    plan: plan.map(Into::into),
                    ..TenantEdit::default()
                },
            );
        }
    }

    fn record_edit(&mut self, set: u64, edit: TenantEdit) {
        self.change_set(set, |set| {
            set.version += 1;
            set.edits.push(edit);
        });
    }

    /// Forgets what the tenants of a quota have used, except those whose windows are in scopes.
    pub(crate) fn reset_tenants(&mut self, quota: &str) {
        if let Some(set) = self.tenants.by_quota.get(quota) {
            self.discard_set(*set);
        }
    }

    pub(crate) fn reset_all_tenants(&mut self) {
        for set in Vec::from_iter(self.tenants.by_quota.values().copied()) {
            self.discard_set(set);
        }
    }

    fn discard_set(&mut self, set: u64) {
        self.change_set(set, |set| {
            (set.is_discarded, set.edits, set.pass) = (true, Vec::new(), None);
        });
    }

    /// Whether there is work that should not wait for the next write.
    pub(crate) fn has_urgent_maintenance(&self) -> bool {
        self.tables.tenant_migration.len() > 0
            || matches!(self.tenants.pending.last(), Some((true, _)))
    }

    pub(crate) fn next_tenant_check(&self) -> Option<Instant> {
        self.tenants.checks.next_deadline()
    }

    /// Does the bounded part of the maintenance that one log entry may do.
    pub(crate) fn sweep_tenants(&mut self, now: Instant) {
        self.tenants.name_arena = NameArena::default();
        self.continue_migration();
        for _ in 0..CHECKS_PER_ENTRY_MAX {
            let Some(row) = self.tenants.checks.first_due(now) else {
                break;
            };
            self.refresh_row(row, now);
        }
        if let Some((is_urgent, set)) = self.tenants.pending.last().copied() {
            let rows = if is_urgent {
                URGENT_ROWS_PER_ENTRY
            } else {
                ROWS_PER_ENTRY
            };
            self.continue_pass(set, rows, now).required();
        }
    }

    /// Brings every row up to date at once.
    pub(crate) fn refresh_all_tenants(&mut self, now: Instant) {
        for row in Vec::from_iter(self.tables.tenants.iter().map(|(number, _)| number)) {
            self.refresh_row(row, now);
        }
    }

    fn continue_pass(&mut self, number: u64, rows_max: usize, now: Instant) -> Option<()> {
        let set = self.tables.tenant_sets.get(&number)?;
        let (after, version) = set.pass.clone().unwrap_or((Arc::default(), set.version));
        let names = Vec::from_iter(self.names_in(number, &after).take(rows_max).cloned());
        for name in &names {
            self.refresh_row(self.tenant_in(number, name)?.number, now)?;
        }
        // A set is removed with its last row.
        if self.tables.tenant_sets.get(&number).is_some() {
            self.change_set(number, |set| {
                set.pass = names
                    .get(rows_max - 1)
                    .map(|last| (Arc::clone(last), version));
                if set.pass.is_none() {
                    set.edits = set.edits_since(version).to_vec();
                }
            });
        }
        Some(())
    }
}
