//! Checks the parents of quotas before the first write, and puts each parent before its children.

use std::collections::{BTreeMap, BTreeSet};

use fermata_api::problem::{ErrorCode, ProblemDetails};

use crate::config::definitions::Definition;

const ANCESTORS_MAX: usize = 4;

/// The parents of every quota, once the files are applied.
#[derive(Default)]
pub(super) struct Parents(BTreeMap<String, Vec<String>>);

impl Parents {
    pub(super) fn add(&mut self, definition: &Definition) {
        if let Definition::Quota(quota) = definition {
            self.0
                .extend(quota.name.clone().map(|name| (name, quota.parents.clone())));
        }
    }

    /// A quota has more ancestors than any of its parents, so sorting by their number puts parents
    /// first.
    pub(super) fn ancestors<'a>(&'a self, definition: &'a Definition) -> BTreeSet<&'a String> {
        let Definition::Quota(quota) = definition else {
            return BTreeSet::new();
        };
        let (mut found, mut unread) = (BTreeSet::new(), Vec::from_iter(&quota.parents));
        while let Some(name) = unread.pop() {
            if found.insert(name) {
                unread.extend(self.0.get(name).into_iter().flatten());
            }
        }
        found
    }

    pub(super) fn check(&self, definition: &Definition) -> Result<(), ProblemDetails> {
        let Definition::Quota(quota) = definition else {
            return Ok(());
        };
        let ancestors = self.ancestors(definition);
        let detail = if let Some(name) = quota
            .parents
            .iter()
            .find(|name| !self.0.contains_key(*name))
        {
            format!("quota {name:?} is neither in the files nor in the cluster")
        } else if quota
            .name
            .as_ref()
            .is_some_and(|name| ancestors.contains(name))
        {
            "the quota would be its own ancestor".to_owned()
        } else if ancestors.len() > ANCESTORS_MAX {
            format!(
                "got {} ancestors, expected at most {ANCESTORS_MAX}",
                ancestors.len()
            )
        } else {
            return Ok(());
        };
        Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("parents"))
    }
}
