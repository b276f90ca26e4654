//! Creates, revokes and looks up API keys (S58).

use crate::model::access::{ApiKey, KEYS_MAX, KeyHash, REVOKED_MAX, Restrictions, StoredKey};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::limits::InvalidField;
use crate::model::outcome::{Outcome, Refusal};
use crate::state::Pool;
use alloc::boxed::Box;
use alloc::sync::Arc;
use core::ops::Bound;

impl Pool {
    /// A key by its id. It may have expired.
    #[must_use]
    pub fn key(&self, id: &str) -> Option<&StoredKey> {
        self.keys.get(&Box::from(id))
    }

    /// A key by the hash of its secret. It may have expired.
    #[must_use]
    pub fn key_with_hash(&self, hash: &KeyHash) -> Option<&Arc<ApiKey>> {
        self.index.key_hashes.get(hash)
    }

    /// Lists keys after the cursor, in id order.
    pub fn keys(&self, after: &str) -> impl Iterator<Item = &StoredKey> {
        let from = (Bound::Excluded(Box::from(after)), Bound::Unbounded);
        self.keys.range(from).map(|(_, stored)| stored)
    }

    /// The number of keys ever revoked.
    #[must_use]
    pub fn revocations(&self) -> u64 {
        let last = self.revoked_keys.iter().next_back();
        last.map_or(0, |(number, _)| *number)
    }

    /// Whether nodes without a bootstrap key must require keys.
    #[must_use]
    pub fn requires_keys(&self) -> bool {
        self.keys_required.get(&()) == Some(&true)
    }

    pub(super) fn require_keys(&mut self, required: bool) -> Outcome {
        self.keys_required.insert((), required);
        Outcome::Done
    }

    pub(super) fn create_key(
        &mut self,
        key: &Arc<ApiKey>,
        attributes: &[Attribute],
    ) -> Result<Outcome, Refusal> {
        let restrictions = find_attribute!(attributes, Restrictions);
        key.check_with(restrictions.map_or(&Restrictions::NONE, |it| it))
            .map_err(Refusal::Invalid)?;
        match self.key(&key.id) {
            Some(stored) if stored.key == *key && self.restrictions(key) == restrictions => {
                return Ok(Outcome::Done);
            }
            Some(_) => return Err(Refusal::IdConflict),
            None => {}
        }
        if let Some(at) = key.expires_at.filter(|at| *at <= self.now()) {
            let past = InvalidField::new("expires_at", at, "a time in the future");
            return Err(Refusal::Invalid(past));
        }
        let is_revoked = self.revoked_keys.iter().any(|(_, hash)| *hash == key.hash);
        if is_revoked || self.key_with_hash(&key.hash).is_some() {
            let used = InvalidField::new("secret", "one that was already used", "a new secret");
            return Err(Refusal::Invalid(used));
        }
        if self.keys.len() >= KEYS_MAX {
            return Err(Refusal::TooMany {
                most: KEYS_MAX as u64,
            });
        }
        self.index_key(key);
        let stored = StoredKey {
            key: Arc::clone(key),
            created_at: self.now(),
        };
        self.keys.insert(Box::from(&*key.id), stored);
        if let Some(restrictions) = restrictions {
            self.index_targets(&key.id, restrictions);
            self.key_restrictions
                .insert(Arc::clone(&key.id), Arc::clone(restrictions));
        }
        if let Some(server) = &key.server {
            self.reserve_server_name(server);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn index_key(&mut self, key: &Arc<ApiKey>) {
        self.index.key_hashes.insert(key.hash, Arc::clone(key));
    }

    pub(super) fn index_targets(&mut self, key: &Arc<str>, restrictions: &Restrictions) {
        for name in restrictions.targets_and_groups() {
            let keys = self.index.target_keys.entry(name.into()).or_default();
            keys.insert(Arc::clone(key));
        }
    }

    fn unindex_targets(&mut self, key: &Arc<str>, restrictions: &Restrictions) {
        for name in restrictions.targets_and_groups() {
            if let Some(keys) = self.index.target_keys.get_mut(name) {
                keys.remove(key);
                if keys.is_empty() {
                    self.index.target_keys.remove(name);
                }
            }
        }
    }

    pub(super) fn revoke_key(&mut self, id: &str) -> Outcome {
        if let Some(stored) = self.keys.remove(&Box::from(id)) {
            self.index.key_hashes.remove(&stored.key.hash);
            self.ended_sessions.remove(&Box::from(id));
            if let Some(restrictions) = self.key_restrictions.remove(&stored.key.id) {
                self.unindex_targets(&stored.key.id, &restrictions);
            }
            let number = self.revocations() + 1;
            self.revoked_keys.insert(number, stored.key.hash);
            self.revoked_keys
                .remove(&number.saturating_sub(REVOKED_MAX));
        }
        Outcome::Done
    }
}
