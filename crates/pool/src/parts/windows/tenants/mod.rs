//! One compact row for each tenant of a quota, from format 4 (S120, S121).
//!
//! Heads, overrides and backoffs refer to scopes. While a tenant has any of them, it is therefore
//! *expanded*: its windows are in scopes, as all were in format 3. No tenant has both a row and a scope.
//!
//! An edit or reset changes only the quota's *set*. A row catches up when it is next used, by replaying
//! the edits that it missed, each as of its own time.
//!
//! | File | Job |
//! |---|---|
//! | `meters` | The arithmetic on one tenant's windows |
//! | `lookup` | Finds, reads and lists rows |
//! | `rows` | Charges, refunds, stores and removes rows |
//! | `expansion` | Moves windows between a row and scopes |
//! | `maintenance` | Records edits and resets, and works them off in bounded steps |

mod expansion;
mod lookup;
mod maintenance;
mod meters;
mod rows;

pub(crate) use lookup::Tenant;

use super::Windows;
use crate::collections::digest::hash_of;
use crate::collections::name_arena::NameArena;
use crate::collections::number_index::NumberIndex;
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::id::QuotaWindow;
use crate::model::job::ScopeNumber;
use crate::model::memory::TenantSize;
use crate::model::tenant::{TenantRow, TenantSet};
use crate::model::time::Instant;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

#[derive(Debug, Default)]
pub(super) struct TenantIndex {
    /// The set of each quota that has one, other than discarded ones.
    by_quota: SortedMap<Box<str>, u64>,
    /// The same by the prefix of the quota's window IDs, which sorts differently.
    by_prefix: SortedMap<String, u64>,
    sets: SortedMap<u64, SetIndex>,
    /// The sets that have edits or are discarded. Urgent ones come last.
    pending: SortedSet<(bool, u64)>,
    rows: NumberIndex,
    checks: SortedSet<(Instant, u64)>,
    size: TenantSize,
    /// The scopes of expanded tenants, by the hash of their quota and name.
    scopes: SortedSet<(u64, ScopeNumber)>,
    /// The quota and name of each expanded tenant that this entry may have left idle.
    to_pack: BTreeSet<(Box<str>, Box<str>)>,
    /// The window IDs that were read since the last entry.
    name_arena: NameArena,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct SetIndex {
    names: SortedSet<Arc<str>>,
    /// How many windows refer to each of the set's rates.
    uses: BTreeMap<usize, u64>,
    size: TenantSize,
}

fn row_hash(set: u64, name: &str) -> u64 {
    hash_of(&(set, name))
}

impl TenantIndex {
    fn add_set(&mut self, number: u64, set: &TenantSet) {
        if !set.is_discarded {
            self.by_quota.insert(set.quota.clone(), number);
            self.by_prefix
                .insert(QuotaWindow::prefix(&set.quota), number);
        }
        self.pending
            .extend(maintenance::urgency(set).map(|is_urgent| (is_urgent, number)));
    }

    fn remove_set(&mut self, number: u64, set: &TenantSet) {
        if !set.is_discarded {
            self.by_quota.remove(&set.quota);
            self.by_prefix.remove(&QuotaWindow::prefix(&set.quota));
        }
        self.pending
            .reschedule(number, maintenance::urgency(set), None);
    }

    fn add_row(&mut self, number: u64, row: &TenantRow) {
        self.rows.insert(row_hash(row.set, &row.name), number);
        self.sets
            .entry(row.set)
            .or_default()
            .names
            .insert(Arc::clone(&row.name));
    }

    fn resize(&mut self, set: u64, before: TenantSize, after: TenantSize) {
        if before != after {
            self.size.replace(before, after);
            self.sets
                .entry(set)
                .or_default()
                .size
                .replace(before, after);
        }
    }
}

impl Windows {
    pub(super) fn derive_tenant_index(&self) -> TenantIndex {
        let mut index = TenantIndex::default();
        for (number, set) in self.tables.tenant_sets.iter() {
            index.add_set(*number, set);
        }
        for (number, row) in self.tables.tenants.iter() {
            index.add_row(number, row);
            index.checks.insert((row.check_at, number));
            index.resize(
                row.set,
                TenantSize::default(),
                TenantSize::of(row, self.history()),
            );
            let uses = &mut index.sets.entry(row.set).or_default().uses;
            for window in &row.windows {
                *uses.entry(window.rate()).or_default() += 1;
            }
        }
        for (number, scope) in self.iter() {
            index.add_scope(&scope.name, number);
        }
        index
    }

    pub(super) fn check_tenants(&self) -> Result<(), String> {
        let (index, derived) = (&self.tenants, self.derive_tenant_index());
        let sets_match = (
            &index.by_quota,
            &index.by_prefix,
            &index.sets,
            &index.pending,
        ) == (
            &derived.by_quota,
            &derived.by_prefix,
            &derived.sets,
            &derived.pending,
        );
        let rows_match = (&index.checks, index.size, &index.scopes)
            == (&derived.checks, derived.size, &derived.scopes);
        if !sets_match || !rows_match {
            return Err("the tenants do not match their index".into());
        }
        match self
            .iter()
            .find(|(_, scope)| self.tenant_of_window(&scope.name).is_some())
        {
            Some((_, scope)) => Err(format!("the tenant of {} also has a row", scope.name)),
            None => Ok(()),
        }
    }
}
