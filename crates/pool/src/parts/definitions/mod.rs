//! What admins define: events, categories, quotas and the calendars of their periods.
//!
//! The settings are edited here too, although the header stores them. A job copies its event's limits
//! once, at submission or when it is first due. It reads its quota's at every check, so only a quota's
//! edit changes the limits of queued jobs.

mod calendars;
mod declarations;
mod events;
mod parents;
mod periods;
mod plans;
mod precedence;
mod quotas;
mod rates;
mod tables;
mod tasks;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use once_cell::race::OnceBox;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::interned_spec::InternedSpec;
use crate::model::job::{ScopeNumber, SpecNumber};
use crate::parts::definitions::tables::DefinitionsTables;

pub(crate) use rates::RateRef;

/// Invariants:
/// - An event's category exists, and so does every quota that it names.
/// - Parents and assigned plans exist, and no quota is its own ancestor.
/// - A calendar is stored exactly while a quota has a rate with its period.
/// - A definition that is deleted and created again has a higher revision than before.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    tables: DefinitionsTables,
    /// Whether equally near ancestors go by name, instead of by the order of `parents`.
    sorts_parents: bool,
    /// The pool of each quota.
    quota_names: SortedMap<Box<str>, ScopeNumber>,
    /// The pools and buckets of quotas, which exist even while they are idle.
    quota_scopes: SortedSet<ScopeNumber>,
    /// The spec of each quota's takes, built on first use.
    take_specs: SortedMap<ScopeNumber, OnceBox<Arc<InternedSpec>>>,
    /// By event, the spec of a submission that inherits everything. An edit that could change one clears it.
    inherited_specs: SortedMap<Box<str>, SpecNumber>,
    /// The `max` of each event that has one.
    event_maxes: SortedMap<Box<str>, u32>,
    /// The ancestors of each quota that has any, nearest first, and the reverse.
    ancestors: SortedMap<ScopeNumber, Vec<ScopeNumber>>,
    descendants: SortedMap<ScopeNumber, BTreeSet<ScopeNumber>>,
    /// The number of tenants of each plan that has any.
    plan_sizes: SortedMap<(ScopeNumber, Box<str>), usize>,
}

impl Definitions {
    pub(crate) fn rebuild_indexes(&mut self) {
        for (pool, stored) in self.tables.quotas.iter() {
            self.quota_names.insert(stored.quota.name.clone(), *pool);
            self.quota_scopes.extend(stored.scopes(*pool));
            self.take_specs.insert(*pool, OnceBox::new());
        }
        for (pool, options) in self.tables.quota_options.iter() {
            self.tables.quotas.change(pool, |stored| {
                Arc::make_mut(stored).quota.options = options.clone();
            });
        }
        for (pool, [units, former]) in self.tables.units.iter() {
            self.tables.quotas.change(pool, |stored| {
                let quota = &mut Arc::make_mut(stored).quota;
                (quota.units, quota.former_units) = (units.clone(), former.clone());
            });
        }
        for (pool, plans) in self.tables.inheritance.iter() {
            self.tables.quotas.change(pool, |stored| {
                Arc::make_mut(stored).quota.inheritance.clone_from(plans);
            });
        }
        self.tables.quotas.seal();
        self.index_event_maxes();
        for pool in Vec::from_iter(self.tables.quota_options.iter().map(|(pool, _)| *pool)) {
            self.index_ancestors(pool);
        }
        for ((pool, _), plan) in self.tables.assignments.iter() {
            *self.plan_sizes.entry((*pool, plan.clone())).or_default() += 1;
        }
    }

    pub(crate) fn check_invariants(&self) -> Result<(), String> {
        let scopes = self
            .quotas_by_pool()
            .flat_map(|(pool, stored)| stored.scopes(pool));
        if !BTreeSet::from_iter(scopes)
            .iter()
            .eq(self.quota_scopes.iter())
        {
            return Err("the scopes of the quotas are indexed wrongly".into());
        }
        Ok(())
    }
}
