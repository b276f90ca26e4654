//! Keeps the idempotency keys of different owners apart (S111).
//!
//! A key yields the same id for everybody, `key-HASH`. If another owner has that job, the request
//! uses the *owner's form* of the id, `key-HASH-OWNER`. A retry looks for both, so it also finds a
//! job that was submitted on an older format or without an API key.
//!
//! Keys that are kept to their tenants may share an owner, so their form also depends on their first tenant (S230).

use super::Authorizer;
use crate::collections::digest::hash_of;
use crate::model::access::{ApiKey, BOOTSTRAP};
use crate::model::attribute::{Attribute, find_attribute};
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use alloc::boxed::Box;
use alloc::format;

const PREFIX: &str = "key-";

const HASH_DIGITS: usize = 32;

const OWNER_DIGITS: usize = 16;

impl Authorizer<'_> {
    /// The id that a request of this API key must use in place of a derived one, if it differs.
    pub(crate) fn scoped_id(self, key: &str, id: &str) -> Option<Box<str>> {
        if !self.gates.features().scopes_idempotency_keys() {
            return None;
        }
        let (shared, _) = split(id)?;
        let key = match key {
            BOOTSTRAP => None,
            id => Some(&*self.access.key(id)?.key),
        };
        let owner = key.map_or(BOOTSTRAP, |key| &key.owner);
        let is_own = |job: JobNumber| match self.gates.jobs.job_owner(job) {
            Some(other) => other == owner && key.is_none_or(|key| self.covers_tenant_of(key, job)),
            None => key.is_none_or(|key| self.owns_job(key, job)),
        };
        let suffix = key.map_or_else(|| hash_of(owner), |key| self.suffix_of(key));
        let own_form = format!("{shared}-{suffix:016x}");
        let chosen = match self.gates.jobs.holder_of_id(&own_form, self.gates.header) {
            Some(_) => own_form.as_str(),
            None if is_own(self.gates.jobs.holder_of_id(shared, self.gates.header)?) => shared,
            None => own_form.as_str(),
        };
        (chosen != id).then(|| chosen.into())
    }

    fn suffix_of(self, key: &ApiKey) -> u64 {
        let restrictions = self.access.restrictions(key);
        match restrictions.filter(|_| self.access.reads_tenants(key)) {
            Some(restrictions) => hash_of(&(&*key.owner, restrictions.default_tenant())),
            None => hash_of(&*key.owner),
        }
    }

    /// Rejects the form of an id that is reserved for another owner.
    pub(super) fn authorize_id(self, key: &ApiKey, id: &str) -> Result<(), InvalidField> {
        match split(id) {
            Some((_, Some(owner)))
                if owner != self.suffix_of(key)
                    && self.gates.features().scopes_idempotency_keys() =>
            {
                let allowed = "an id that is not reserved for another owner's idempotency keys";
                Err(InvalidField::new("id", format!("\"{id}\""), allowed))
            }
            _ => Ok(()),
        }
    }

    /// The HTTP server has chosen the id already, but commands in flight may have taken it.
    pub(crate) fn rescoped_id(self, id: &str, attributes: &[Attribute]) -> Option<Box<str>> {
        if !attributes.contains(&Attribute::DerivedId) {
            return None;
        }
        self.scoped_id(find_attribute!(attributes, Key)?, id)
    }
}

/// An id without the suffix of its owner, if it has one.
pub(crate) fn shared_form(id: &str) -> &str {
    let parts = (id.len() > PREFIX.len() + HASH_DIGITS).then(|| split(id));
    parts.flatten().map_or(id, |(shared, _)| shared)
}

/// Splits a derived id into its shared form and the hash of its owner, if it has one.
fn split(id: &str) -> Option<(&str, Option<u64>)> {
    let is_hex = |text: &str| {
        text.bytes()
            .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
    };
    let (hash, rest) = id.strip_prefix(PREFIX)?.split_at_checked(HASH_DIGITS)?;
    if !is_hex(hash) {
        return None;
    }
    let shared = &id[..PREFIX.len() + HASH_DIGITS];
    if rest.is_empty() {
        return Some((shared, None));
    }
    let owner = rest
        .strip_prefix('-')
        .filter(|it| it.len() == OWNER_DIGITS && is_hex(it))?;
    Some((shared, Some(u64::from_str_radix(owner, 16).ok()?)))
}
