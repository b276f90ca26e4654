//! Warnings that compare a quota's new definition with the stored one and its overrides.

use fermata_api::warnings::EditWarning;
use fermata_pool::Pool;
use fermata_pool::id::QuotaWindow;
use fermata_pool::named_quota::Quota;

use super::limits::{NAMED_MAX, max_overridden, rate_overridden};
use crate::convert::names;

pub(super) fn warnings(pool: &Pool, new: &Quota) -> Vec<EditWarning> {
    let mut warnings = Vec::new();
    for (id, _) in pool.quota_overrides(&new.name).take(NAMED_MAX) {
        warnings.extend(max_overridden(pool, id));
        warnings.extend(ended_override(pool, new, id).or_else(|| rate_overridden(pool, id)));
    }
    if let Some(old) = pool.quota(&new.name) {
        warnings.extend(left_parents(pool, old.definition, new));
    }
    warnings
}

/// A rate with a new length is another rate, so such an edit can lift a pause.
fn ended_override(pool: &Pool, new: &Quota, id: &str) -> Option<EditWarning> {
    pool.override_of_rate(id)?;
    let (name, tenant) = (
        pool.quota_rate_of(id)?.name(),
        QuotaWindow::parse(id).and_then(|window| window.tenant),
    );
    let rates = tenant.map_or(&new.rates, |tenant| &pool.tenant_limits(new, tenant).rates);
    let is_removed = rates.iter().all(|rate| rate.name() != name);
    is_removed.then(|| {
        let message = format!(
            "this edit removes {}, which ends its override",
            names::limit(pool, id)
        );
        EditWarning::new("override_ends", message)
    })
}

/// A file that omits `parents` removes them.
fn left_parents(pool: &Pool, old: &Quota, new: &Quota) -> Vec<EditWarning> {
    let ancestors = || {
        new.options
            .parents
            .iter()
            .flat_map(|parent| pool.quota_lineage(parent))
    };
    // A parent that is not stored yet may lead to any of them.
    let are_known = new
        .options
        .parents
        .iter()
        .all(|parent| pool.quota(parent).is_some());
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
