//! Creates, revokes and looks up API keys (S58).

use crate::collections::sorted::SortedSet;
use crate::collections::violations::Required;
use crate::model::access::{
    ApiKey, BOOTSTRAP, KEYS_MAX, KeyHash, REVOKED_MAX, Restrictions, Role, StoredKey,
};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::format::Features;
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::model::time::Instant;
use crate::parts::access::Access;
use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Bound;

impl Access {
    /// A key by its id. It may have expired.
    pub(crate) fn key(&self, id: &str) -> Option<&StoredKey> {
        self.tables.keys.find(id)
    }

    /// A key by the hash of its secret. It may have expired.
    pub(crate) fn key_with_hash(&self, hash: &KeyHash) -> Option<&Arc<ApiKey>> {
        self.key_hashes.get(hash)
    }

    /// Lists keys after the cursor, in id order.
    pub(crate) fn keys(&self, after: &str) -> impl Iterator<Item = &StoredKey> {
        let from = (Bound::Excluded(Box::from(after)), Bound::Unbounded);
        self.tables.keys.range(from).map(|(_, stored)| stored)
    }

    /// The number of keys ever revoked.
    pub(crate) fn revocations(&self) -> u64 {
        let last = self.tables.revoked_keys.iter().next_back();
        last.map_or(0, |(number, _)| *number)
    }

    /// Whether nodes without a bootstrap key must require keys.
    pub(crate) fn requires_keys(&self) -> bool {
        self.tables.keys_required.get(&()) == Some(&true)
    }

    /// The restrictions of a key, if it has any.
    pub(crate) fn restrictions(&self, key: &ApiKey) -> Option<&Arc<Restrictions>> {
        self.tables.key_restrictions.get(&key.id)
    }

    /// Whether a key is bound or restricted, and so may submit only some jobs.
    pub(crate) fn is_limited(&self, key: &ApiKey) -> bool {
        key.role != Role::Admin && (key.is_bound() || self.restrictions(key).is_some())
    }

    pub(crate) fn restrictions_by_id(&self, key: &str) -> Option<&Arc<Restrictions>> {
        self.tables.key_restrictions.find(key)
    }

    /// Whether a key reads only its bindings and its owner's jobs (S230).
    pub(crate) fn reads_bound(&self, key: &ApiKey) -> bool {
        self.tables.bound_readers.get(&key.id).is_some()
    }

    /// Whether a key sees and owns only the jobs of its tenants (S230).
    pub(crate) fn reads_tenants(&self, key: &ApiKey) -> bool {
        self.tables.tenant_readers.get(&key.id).is_some()
    }

    /// Whether a key is a worker's and has `read: "own"` (S229).
    pub(crate) fn is_isolated_worker(&self, key: &ApiKey) -> bool {
        key.role == Role::Worker && self.restrictions(key).is_some_and(|it| it.reads_own)
    }

    pub(crate) fn has_isolated_worker(&self, owner: &Arc<str>) -> bool {
        let first = || {
            self.isolated_workers
                .range((Arc::clone(owner), Arc::default())..)
                .next()
        };
        !self.isolated_workers.is_empty() && first().is_some_and(|(of, _)| of == owner)
    }

    /// Call this after a key's restrictions were stored or removed.
    pub(super) fn index_isolated_worker(&mut self, key: &ApiKey) {
        let entry = (Arc::clone(&key.owner), Arc::clone(&key.id));
        self.isolated_workers
            .toggle(entry, self.is_isolated_worker(key));
    }

    /// Whether a key has `tenants` or `groups`, which caps what it adds to shared rates (S118).
    pub(crate) fn is_confined(&self, key: &ApiKey, features: Features) -> bool {
        let is_restricted =
            |limits: &Arc<Restrictions>| limits.tenants.is_some() || limits.groups.is_some();
        features.confines_costs() && self.restrictions(key).is_some_and(is_restricted)
    }

    pub(crate) fn is_confined_id(&self, key: Option<&Arc<str>>, features: Features) -> bool {
        let stored = key.and_then(|id| self.key(id));
        stored.is_some_and(|stored| self.is_confined(&stored.key, features))
    }

    /// Whether a key may charge a quota and tenant.
    pub(crate) fn may_charge(&self, key: &ApiKey, quota: &str, tenant: Option<&str>) -> bool {
        let allows_tenant =
            |restrictions: &Arc<Restrictions>| restrictions.authorize_work(tenant, i8::MIN).is_ok();
        key.authorize_quota(quota).is_ok() && self.restrictions(key).is_none_or(allows_tenant)
    }

    /// The different default tenants of the isolated submitters that list a quota.
    pub(crate) fn isolated_tenants(
        &self,
        quota: &str,
    ) -> impl Iterator<Item = Option<&str>> + use<'_> {
        let tenants = self.isolated_uses.get(quota).into_iter();
        tenants.flat_map(|tenants| tenants.iter().map(|(tenant, _)| tenant.as_deref()))
    }

    /// The keys that list a name in `targets` or `groups`.
    pub(crate) fn keys_listing(&self, name: &str) -> impl Iterator<Item = &ApiKey> {
        let ids = self
            .target_keys
            .get(name)
            .into_iter()
            .flat_map(SortedSet::iter);
        ids.filter_map(|id| Some(&*self.key(id).required()?.key))
    }

    pub(crate) fn allowed_groups(&self, key: &ApiKey) -> Option<&[Box<str>]> {
        self.restrictions(key)?.groups.as_deref()
    }

    pub(crate) fn backoff_max_s_of(&self, key: Option<&Arc<str>>) -> Option<u64> {
        self.tables.key_restrictions.get(key?)?.backoff_max_s
    }

    /// Whether another owner's key is bound to the worker. Without this check, an unbound key could
    /// take the ID while its worker restarts.
    pub(crate) fn is_reserved_from(&self, key: &ApiKey, worker: &str) -> bool {
        self.keys("")
            .any(|it| it.key.worker.as_deref() == Some(worker) && it.key.owner != key.owner)
    }

    /// The key that a command names, or `None` for the bootstrap key.
    pub(crate) fn sender(&self, id: &str) -> Result<Option<&ApiKey>, Refusal> {
        if id == BOOTSTRAP {
            return Ok(None);
        }
        let stored = self.key(id).ok_or_else(Refusal::revoked_sender)?;
        Ok(Some(&stored.key))
    }

    /// Runs a check for the key that a command names, and returns the key's owner.
    pub(crate) fn authorized_owner(
        &self,
        id: &Arc<str>,
        check: impl FnOnce(&ApiKey) -> Result<(), InvalidField>,
    ) -> Result<Arc<str>, Refusal> {
        let Some(key) = self.sender(id)? else {
            return Ok(Arc::clone(id));
        };
        check(key).map_err(Refusal::Invalid)?;
        Ok(Arc::clone(&key.owner))
    }

    pub(crate) fn require_keys(&mut self, required: bool) -> Outcome {
        self.tables.keys_required.insert((), required);
        Outcome::Done
    }

    /// Returns false if the same key exists already, as after a repeated request.
    pub(crate) fn insert_key(
        &mut self,
        key: &Arc<ApiKey>,
        attributes: &[Attribute],
        now: Instant,
    ) -> Result<bool, Refusal> {
        let restrictions = find_attribute!(attributes, Restrictions);
        key.check(restrictions.map_or(&Restrictions::NONE, |it| it))
            .map_err(Refusal::Invalid)?;
        let reads_bound = attributes.contains(&Attribute::ReadsBound);
        // The sender does not choose `ReadsTenants`, so the repeat of a request from before format 9 may differ in it.
        let has_same_rights =
            self.restrictions(key) == restrictions && self.reads_bound(key) == reads_bound;
        match self.key(&key.id) {
            Some(stored) if stored.key == *key && has_same_rights => return Ok(false),
            Some(_) => return Err(Refusal::IdConflict),
            None => {}
        }
        if let Some(at) = key.expires_at.filter(|at| *at <= now) {
            let past = InvalidField::new("expires_at", at, "a time in the future");
            return Err(Refusal::Invalid(past));
        }
        let is_revoked = self
            .tables
            .revoked_keys
            .iter()
            .any(|(_, hash)| *hash == key.hash);
        if is_revoked || self.key_with_hash(&key.hash).is_some() {
            let used = InvalidField::new("secret", "one that was already used", "a new secret");
            return Err(Refusal::Invalid(used));
        }
        if self.tables.keys.len() >= KEYS_MAX {
            return Err(Refusal::TooMany {
                most: KEYS_MAX as u64,
            });
        }
        self.index_key(key);
        let stored = StoredKey {
            key: Arc::clone(key),
            created_at: now,
        };
        self.tables.keys.insert(Box::from(&*key.id), stored);
        if let Some(restrictions) = restrictions {
            self.index_targets(&key.id, restrictions);
            self.count_isolated_uses(key, restrictions, 1);
            self.tables
                .key_restrictions
                .insert(Arc::clone(&key.id), Arc::clone(restrictions));
            self.index_isolated_worker(key);
        }
        if reads_bound {
            self.tables.bound_readers.insert(Arc::clone(&key.id), ());
        }
        if attributes.contains(&Attribute::ReadsTenants) {
            self.tables.tenant_readers.insert(Arc::clone(&key.id), ());
        }
        Ok(true)
    }

    pub(super) fn index_key(&mut self, key: &Arc<ApiKey>) {
        self.key_hashes.insert(key.hash, Arc::clone(key));
    }

    pub(super) fn index_targets(&mut self, key: &Arc<str>, restrictions: &Restrictions) {
        for name in restrictions.targets_and_groups() {
            let keys = self.target_keys.entry(name.into()).or_default();
            keys.insert(Arc::clone(key));
        }
    }

    pub(super) fn count_isolated_uses(
        &mut self,
        key: &ApiKey,
        restrictions: &Restrictions,
        change: isize,
    ) {
        if !restrictions.reads_own || key.role != Role::Submitter {
            return;
        }
        let tenant = restrictions.default_tenant();
        for quota in &key.capacity_keys {
            let tenants = self.isolated_uses.entry(Box::from(&**quota)).or_default();
            let count = tenants.remove(&tenant).unwrap_or(0);
            if let count @ 1.. = count.saturating_add_signed(change) {
                tenants.insert(tenant.clone(), count);
            } else if tenants.is_empty() {
                self.isolated_uses.remove(&**quota);
            }
        }
    }

    fn unindex_targets(&mut self, key: &Arc<str>, restrictions: &Restrictions) {
        for name in restrictions.targets_and_groups() {
            if let Some(keys) = self.target_keys.get_mut(name) {
                keys.remove(key);
                if keys.is_empty() {
                    self.target_keys.remove(name);
                }
            }
        }
    }

    pub(crate) fn revoke_key(&mut self, id: &str) -> Outcome {
        if let Some(stored) = self.tables.keys.remove(&Box::from(id)) {
            self.key_hashes.remove(&stored.key.hash);
            self.tables.ended_sessions.remove(&Box::from(id));
            if let Some(restrictions) = self.tables.key_restrictions.remove(&stored.key.id) {
                self.unindex_targets(&stored.key.id, &restrictions);
                self.count_isolated_uses(&stored.key, &restrictions, -1);
                self.index_isolated_worker(&stored.key);
            }
            self.tables.bound_readers.remove(&stored.key.id);
            self.tables.tenant_readers.remove(&stored.key.id);
            let number = self.revocations() + 1;
            self.tables.revoked_keys.insert(number, stored.key.hash);
            self.tables
                .revoked_keys
                .remove(&number.saturating_sub(REVOKED_MAX));
        }
        Outcome::Done
    }
}
