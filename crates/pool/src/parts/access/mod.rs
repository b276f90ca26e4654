//! API keys, ended browser sessions and the audit log.
//!
//! This part knows who a key is, and what its role and bindings allow. The checks that also depend on
//! jobs, workers and definitions are in `engine/access`.

mod audit_log;
mod bindings;
mod bulk_audit;
mod keys;
mod sessions;
mod tables;
#[cfg(test)]
mod tests;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::model::access::{ApiKey, KeyHash};
use crate::parts::access::tables::AccessTables;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub(crate) use audit_log::AuditDraft;
pub(crate) use bindings::leaves_limits;

/// Invariants:
/// - No two keys have the same secret, and none has that of a recently revoked key.
/// - A key's restrictions and ended sessions are removed with the key.
/// - There are at most `AUDIT_RECORDS_MAX` audit records of each kind. Records from
///   before format 3 all count as admins'.
#[derive(Debug, Default)]
pub(crate) struct Access {
    tables: AccessTables,
    /// The numbers of the audit records of each kind.
    audit_kinds: [SortedSet<u64>; audit_log::RECORD_KINDS],
    key_hashes: SortedMap<KeyHash, Arc<ApiKey>>,
    /// The ids of the keys that list a name in `targets` or `groups`.
    target_keys: SortedMap<Box<str>, SortedSet<Arc<str>>>,
    /// For each quota, how many isolated submitters list it, by their default tenant.
    isolated_uses: SortedMap<Box<str>, SortedMap<Option<Arc<str>>, usize>>,
    /// The owner and id of each isolated worker key.
    isolated_workers: SortedSet<(Arc<str>, Arc<str>)>,
}

impl Access {
    pub(crate) fn rebuild_indexes(&mut self) {
        for key in Vec::from_iter(self.keys("").map(|stored| Arc::clone(&stored.key))) {
            self.index_key(&key);
            if let Some(restrictions) = self.restrictions(&key).cloned() {
                self.index_targets(&key.id, &restrictions);
                self.count_isolated_uses(&key, &restrictions, 1);
                self.index_isolated_worker(&key);
            }
        }
    }
}
