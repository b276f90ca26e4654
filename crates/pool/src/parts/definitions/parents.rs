//! The ancestors and descendants of quotas (S131).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use super::Definitions;
use crate::model::format::Features;
use crate::model::job::ScopeNumber;
use crate::model::limits::InvalidField;
use crate::model::named_quota::{ANCESTORS_MAX, DESCENDANTS_MAX, Quota};

impl Definitions {
    pub(crate) fn ancestors_of(&self, pool: ScopeNumber) -> &[ScopeNumber] {
        self.ancestors.get(&pool).map_or(&[], Vec::as_slice)
    }

    /// A pool, and then its ancestors.
    pub(crate) fn lineage(&self, pool: ScopeNumber) -> impl Iterator<Item = ScopeNumber> + use<'_> {
        core::iter::once(pool).chain(self.ancestors_of(pool).iter().copied())
    }

    /// Whether one quota limits both pools, as their own or as an ancestor.
    pub(crate) fn have_common_quota(&self, one: ScopeNumber, other: ScopeNumber) -> bool {
        let mut lineage = self.lineage(other);
        lineage.any(|pool| self.is_under(one, pool))
    }

    /// Whether a pool is `other` or one of its descendants.
    pub(crate) fn is_under(&self, pool: ScopeNumber, other: ScopeNumber) -> bool {
        pool == other || self.ancestors_of(pool).contains(&other)
    }

    /// A pool, and then its descendants.
    pub(crate) fn subtree(&self, pool: ScopeNumber) -> impl Iterator<Item = ScopeNumber> + use<'_> {
        core::iter::once(pool).chain(self.descendants.get(&pool).into_iter().flatten().copied())
    }

    /// A pool, and all that share a quota's limits with it.
    pub(crate) fn family(&self, pool: ScopeNumber) -> BTreeSet<ScopeNumber> {
        self.lineage(pool)
            .flat_map(|ancestor| self.subtree(ancestor))
            .collect()
    }

    pub(crate) fn descendant_count(&self, pool: ScopeNumber) -> usize {
        self.descendants.get(&pool).map_or(0, |pools| pools.len())
    }

    pub(crate) fn has_relatives(&self, pool: ScopeNumber) -> bool {
        self.ancestors.get(&pool).is_some() || self.descendants.get(&pool).is_some()
    }

    /// The ancestors of a quota, nearest first, as if `edited` were stored. The list is cut once it is too long.
    fn find_ancestors<'a>(&'a self, quota: &'a Quota, edited: &'a Quota) -> Vec<&'a str> {
        let parents_of = |quota: &'a Quota| {
            let mut parents = Vec::from_iter(quota.options.parents.iter().map(|name| &**name));
            if self.sorts_parents {
                parents.sort_unstable();
            }
            parents
        };
        let mut names = parents_of(quota);
        for position in 0..ANCESTORS_MAX {
            let ancestor = match names.get(position) {
                Some(name) if **name == *edited.name => Some(edited),
                Some(name) => self.quota_named(name).ok().map(|(_, stored)| &stored.quota),
                None => break,
            };
            for parent in ancestor.into_iter().flat_map(parents_of) {
                if !names.contains(&parent) {
                    names.push(parent);
                }
            }
        }
        names
    }

    /// Checks the parents of a new or edited quota, and returns the pools whose gates the edit affects.
    pub(crate) fn check_parents(
        &self,
        quota: &Quota,
    ) -> Result<BTreeSet<ScopeNumber>, InvalidField> {
        let pool = self.pool_of_quota(&quota.name);
        let subtree = BTreeSet::from_iter(pool.into_iter().flat_map(|pool| self.subtree(pool)));
        let old = pool.and_then(|pool| self.quota_at(pool));
        if old.map_or(&[][..], |old| &old.quota.options.parents) == quota.options.parents {
            return Ok(subtree);
        }
        for (position, parent) in quota.options.parents.iter().enumerate() {
            let allowed = match self.pool_of_quota(parent) {
                None => "an existing quota",
                Some(parent) if subtree.contains(&parent) => "neither this quota nor one under it",
                Some(_) => continue,
            };
            return Err(InvalidField::new(
                format!("parents[{position}]"),
                format!("{parent:?}"),
                allowed,
            ));
        }
        let descendants = subtree
            .iter()
            .filter(|other| Some(**other) != pool)
            .filter_map(|pool| Some(&self.quota_at(*pool)?.quota));
        if let Some(deep) = [quota]
            .into_iter()
            .chain(descendants)
            .find(|other| self.find_ancestors(other, quota).len() > ANCESTORS_MAX)
        {
            return Err(InvalidField::new(
                "parents",
                format!("too many ancestors for {:?}", deep.name),
                format!("at most {ANCESTORS_MAX}"),
            ));
        }
        let mut affected = pool.map_or_default(|pool| self.family(pool));
        for name in self.find_ancestors(quota, quota) {
            let others = Vec::from_iter(
                self.pool_of_quota(name)
                    .into_iter()
                    .flat_map(|pool| self.subtree(pool))
                    .filter(|other| !subtree.contains(other)),
            );
            if others.len() + subtree.len().max(1) > 1 + DESCENDANTS_MAX {
                return Err(InvalidField::new(
                    "parents",
                    format!("too many quotas under {name:?}"),
                    format!("at most {DESCENDANTS_MAX}"),
                ));
            }
            affected.extend(others);
        }
        Ok(affected)
    }

    /// Orders each quota's ancestors as the format requires. Call this after a restore or a format
    /// upgrade.
    pub(crate) fn order_ancestors(&mut self, features: Features) {
        if core::mem::replace(&mut self.sorts_parents, features.ignores_order())
            != self.sorts_parents
        {
            for pool in Vec::from_iter(self.ancestors.iter().map(|(pool, _)| *pool)) {
                self.index_ancestors(pool);
            }
        }
    }

    pub(super) fn index_ancestors(&mut self, pool: ScopeNumber) {
        for ancestor in self.ancestors.remove(&pool).unwrap_or_default() {
            if let Some(descendants) = self.descendants.get_mut(&ancestor)
                && descendants.remove(&pool)
                && descendants.is_empty()
            {
                self.descendants.remove(&ancestor);
            }
        }
        let names = self
            .quota_at(pool)
            .map(|stored| self.find_ancestors(&stored.quota, &stored.quota));
        for ancestor in Vec::from_iter(
            names
                .into_iter()
                .flatten()
                .filter_map(|name| self.pool_of_quota(name)),
        ) {
            self.ancestors.entry(pool).or_default().push(ancestor);
            self.descendants.entry(ancestor).or_default().insert(pool);
        }
    }
}
