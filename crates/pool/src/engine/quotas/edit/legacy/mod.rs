//! What edits of quotas do on formats 3 and 4.

mod overrides;
mod recount;

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::QuotaEditor;
use crate::model::job::ScopeNumber;

pub(in crate::engine) use overrides::{check_overrides_stay, override_steps};
pub(super) use recount::{recount_quota, recount_tenant};

/// Expands every waiting tenant under a quota whose parents have changed.
pub(super) fn expand_waiting_tenants(editor: &mut QuotaEditor<'_>, quota: ScopeNumber) {
    let of_pool = |pool| {
        let backlogs = editor.waiters.largest_backlogs(pool, None);
        backlogs.map(move |(tenant, _)| (pool, Arc::clone(tenant)))
    };
    for (pool, tenant) in Vec::from_iter(editor.definitions.subtree(quota).flat_map(of_pool)) {
        editor.scopes().expand_tenant(pool, &tenant);
    }
}
