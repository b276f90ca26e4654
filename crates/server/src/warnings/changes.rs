//! Warnings that compare a quota's new definition with the stored one and its overrides.

use fermata_api::warnings::EditWarning;
use fermata_pool::ClusterState;
use fermata_pool::id::QuotaWindow;
use fermata_pool::named_quota::Quota;

use super::limits::{NAMED_MAX, max_overridden, rate_overridden};
use crate::convert::names;

pub(super) fn warnings(state: &ClusterState, new: &Quota) -> Vec<EditWarning> {
    let mut warnings = Vec::new();
    for (id, _) in state.quota_overrides(&new.name).take(NAMED_MAX) {
        warnings.extend(max_overridden(state, id));
        warnings.extend(ended_override(state, new, id).or_else(|| rate_overridden(state, id)));
    }
    if let Some(old) = state.quota(&new.name) {
        warnings.extend(left_parents(state, old.definition, new));
    }
    warnings
}

/// A rate with a new length is another rate, so such an edit can lift a pause.
fn ended_override(state: &ClusterState, new: &Quota, id: &str) -> Option<EditWarning> {
    state.override_of_rate(id)?;
    let (name, tenant) = (
        state.quota_rate_of(id)?.name(),
        QuotaWindow::parse(id).and_then(|window| window.tenant),
    );
    let rates = tenant.map_or(&new.rates, |tenant| &state.tenant_limits(new, tenant).rates);
    let is_removed = rates.iter().all(|rate| rate.name() != name);
    is_removed.then(|| {
        let message = format!(
            "this edit removes {}, which ends its override",
            names::limit(state, id)
        );
        EditWarning::new("override_ends", message)
    })
}

/// A file that omits `parents` removes them.
fn left_parents(state: &ClusterState, old: &Quota, new: &Quota) -> Vec<EditWarning> {
    let ancestors = || {
        new.options
            .parents
            .iter()
            .flat_map(|parent| state.quota_lineage(parent))
    };
    // A parent that is not stored yet may lead to any of them.
    let are_known = new
        .options
        .parents
        .iter()
        .all(|parent| state.quota(parent).is_some());
    let left = old
        .options
        .parents
        .iter()
        .filter(|parent| are_known && ancestors().all(|ancestor| ancestor.name != **parent));
    left.map(|parent| {
        let message = format!(
            "quota \"{}\" leaves \"{parent}\", whose limits and reports no longer cover its work",
            new.name
        );
        EditWarning::new("leaves_parent", message)
    })
    .collect()
}
