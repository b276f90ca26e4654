//! Views of API keys, sessions and the audit log.

use crate::engine::ClusterState;
use crate::model::access::{ApiKey, KeyHash, Restrictions, StoredKey};
use crate::model::audit::{AuditRecord, AuditValues};
use crate::model::session::Session;
use alloc::sync::Arc;

impl ClusterState {
    /// A key by its id. It may have expired.
    #[must_use]
    pub fn key(&self, id: &str) -> Option<&StoredKey> {
        self.access.key(id)
    }

    /// A key by the hash of its secret. It may have expired.
    #[must_use]
    pub fn key_with_hash(&self, hash: &KeyHash) -> Option<&Arc<ApiKey>> {
        self.access.key_with_hash(hash)
    }

    /// Lists keys after the cursor, in id order.
    pub fn keys(&self, after: &str) -> impl Iterator<Item = &StoredKey> {
        self.access.keys(after)
    }

    /// Whether a key reads only its bindings and its owner's jobs (S230).
    #[must_use]
    pub fn reads_bound(&self, key: &ApiKey) -> bool {
        self.access.reads_bound(key)
    }

    /// Whether a key sees and owns only the jobs of its tenants (S230).
    #[must_use]
    pub fn reads_tenants(&self, key: &ApiKey) -> bool {
        self.access.reads_tenants(key)
    }

    /// Whether this key must claim the worker before it polls (S108, S229).
    #[must_use]
    pub fn must_claim(&self, key: &ApiKey, worker: &str) -> bool {
        let is_isolated = self.features().isolates_workers() && self.access.is_isolated_worker(key);
        self.worker_owner(worker) != Some(&key.owner) || self.is_isolated(worker) != is_isolated
    }

    /// Whether a worker gets only its owner's jobs, and those that target it (S229).
    #[must_use]
    pub fn is_isolated(&self, worker: &str) -> bool {
        let number = self.fleet.capacity().number(worker);
        number.is_some_and(|number| self.fleet.isolated_owner(number).is_some())
    }

    /// Each different quota and default tenant of an isolated submitter, among a quota and its descendants.
    pub fn isolated_uses<'a>(
        &'a self,
        quota: &'a str,
    ) -> impl Iterator<Item = (&'a str, Option<&'a str>)> {
        let pool = self.definitions.pool_of_quota(quota).into_iter();
        let names = pool.flat_map(|pool| self.query_view().quota_names_under(pool));
        let names = [quota]
            .into_iter()
            .chain(names.filter(move |name| *name != quota));
        names.flat_map(|name| {
            self.access
                .isolated_tenants(name)
                .map(move |tenant| (name, tenant))
        })
    }

    /// The number of keys ever revoked.
    #[must_use]
    pub fn revocations(&self) -> u64 {
        self.access.revocations()
    }

    /// Whether nodes without a bootstrap key must require keys.
    #[must_use]
    pub fn requires_keys(&self) -> bool {
        self.access.requires_keys()
    }

    /// Whether a key is bound or restricted, and so may submit only some jobs.
    #[must_use]
    pub fn is_limited(&self, key: &ApiKey) -> bool {
        self.access.is_limited(key)
    }

    /// The restrictions of a key, if it has any.
    #[must_use]
    pub fn restrictions(&self, key: &ApiKey) -> Option<&Arc<Restrictions>> {
        self.access.restrictions(key)
    }

    /// The generation that a new session of this key gets.
    #[must_use]
    pub fn session_generation(&self, key: &str) -> u64 {
        self.access.session_generation(key)
    }

    /// Whether a session was logged out. One that has expired may be forgotten.
    #[must_use]
    pub fn has_session_ended(&self, key: &str, session: Session) -> bool {
        self.access.has_session_ended(key, session)
    }

    /// A value that changes whenever a session is ended.
    #[must_use]
    pub fn ended_sessions_digest(&self) -> u64 {
        self.access.ended_sessions_digest()
    }

    /// The records numbered below `before`, or all of them, newest first.
    pub fn audit(&self, before: Option<u64>) -> impl Iterator<Item = (u64, &AuditRecord)> {
        self.access.audit(before)
    }

    /// The before and after values of a record. Records written in format 1 have none.
    #[must_use]
    pub fn audit_values(&self, number: u64) -> Option<&AuditValues> {
        self.access.audit_values(number)
    }
}
