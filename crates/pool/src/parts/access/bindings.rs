//! What a key's role and bindings allow, whatever the state (S58).

use crate::model::access::{ApiKey, Role};
use crate::model::id::ScopeId;
use crate::model::job_spec::{Rules, Source, SourcedLimit};
use crate::model::limits::{InvalidField, Limit, LimitKind};
use alloc::format;

impl ApiKey {
    /// Checks that the key may take from a bucket, or back off a pool or bucket (S58).
    ///
    /// # Errors
    /// The key lacks the `limits` right, or is bound to other events and keys.
    pub fn authorize_scope(&self, scope: &str) -> Result<(), InvalidField> {
        let deny = |allowed| Err(InvalidField::new("id", format!("\"{scope}\""), allowed));
        let listed = ScopeId::parse(scope).is_some_and(|id| match id {
            ScopeId::Event(event) => self.events.iter().any(|bound| **bound == *event),
            _ => id.binding_key().is_some_and(|key| self.lists_key(&key)),
        });
        match self.role {
            Role::Admin => Ok(()),
            Role::Submitter if self.limits && (listed || !self.is_bound()) => Ok(()),
            Role::Submitter if self.limits => deny("an event or key that the key is bound to"),
            _ => deny("none, because the key lacks the `limits` right"),
        }
    }

    /// Checks that the key may name a quota, take from it or charge it (S79, S86).
    ///
    /// # Errors
    /// The key may not submit jobs, or is bound to other events and keys.
    pub fn authorize_quota(&self, quota: &str) -> Result<(), InvalidField> {
        let allowed = match self.role {
            Role::Admin => return Ok(()),
            Role::Submitter if !self.is_bound() || self.lists_key(quota) => return Ok(()),
            Role::Submitter => "a quota that the key is bound to",
            Role::Viewer | Role::Worker => "none, because the key may not submit jobs",
        };
        Err(InvalidField::new("quota", format!("{quota:?}"), allowed))
    }

    pub(crate) fn lists_key(&self, key: &str) -> bool {
        self.capacity_keys.iter().any(|it| **it == *key)
    }

    pub(crate) fn is_bound(&self) -> bool {
        !self.events.is_empty() || !self.capacity_keys.is_empty()
    }

    pub(crate) fn has_key_of(&self, limit: &Limit) -> bool {
        shared_key(limit).is_some_and(|name| self.lists_key(name))
    }

    /// Whether the key lists the capacity key or quota of these limits. Inherited rate keys do not
    /// count, because unrelated events share them.
    pub(crate) fn has_pool_of(&self, limits: &[SourcedLimit]) -> bool {
        limits
            .iter()
            .any(|it| sets_pool(&it.limit) && self.has_key_of(&it.limit))
    }

    pub(crate) fn authorize_limits(&self, limits: &[Limit]) -> Result<(), InvalidField> {
        // Every permit turns retries off, which bypasses nothing.
        let is_no_retry = |it: &Limit| matches!(&it.kind, LimitKind::Retry(it) if it.amount == 0);
        if !self.limits
            && !limits
                .iter()
                .all(|it| is_no_retry(it) || it.quota_name().is_some())
        {
            let allowed = "none, because the key lacks the `limits` right";
            return Err(InvalidField::new("limits", "limits", allowed));
        }
        if let Some(quota) = limits.iter().find_map(Limit::quota_name) {
            self.authorize_quota(quota)?;
        }
        let is_foreign = |limit: &Limit| shared_key(limit).is_some() && !self.has_key_of(limit);
        match limits.iter().position(is_foreign) {
            Some(position) if self.is_bound() => Err(InvalidField::new(
                format!("limits[{position}]"),
                "another capacity or rate key",
                "one that the key is bound to",
            )),
            _ => Ok(()),
        }
    }
}

/// Whether naming a quota would take a job away from its event's own pool limits (S79).
pub(crate) fn leaves_limits(quota: &str, inherited: &[SourcedLimit]) -> bool {
    let is_own = |it: &SourcedLimit| it.source != Source::Universal && sets_pool(&it.limit);
    inherited.iter().any(is_own) && Rules::of(inherited).cap_key.as_deref() != Some(quota)
}

fn sets_pool(limit: &Limit) -> bool {
    matches!(limit.kind, LimitKind::Job(_) | LimitKind::Quota(_))
}

/// The capacity or rate key through which a limit affects other jobs.
fn shared_key(limit: &Limit) -> Option<&str> {
    let name = match &limit.kind {
        LimitKind::Job(job) => job.cap_key.as_deref()?,
        LimitKind::Rate(rate) => &rate.key,
        LimitKind::Quota(quota) => &quota.name,
        LimitKind::Queue(_) | LimitKind::Time(_) | LimitKind::Retry(_) => return None,
    };
    (limit.enabled && !name.is_empty()).then_some(name)
}
