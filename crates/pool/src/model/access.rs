//! API keys and the origin of jobs (S58, S59). Since format 2.

use crate::model::id::{check_id, check_key};
use crate::model::limits::InvalidField;
use crate::model::restrictions::check_names;
use crate::model::time::Instant;
use crate::model::trace::TraceContext;
use alloc::boxed::Box;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

pub use crate::model::restrictions::{GroupSource, Restrictions};

/// Maximum number of keys, including expired ones.
pub const KEYS_MAX: usize = 10_000;
/// Maximum number of events, of capacity keys, of groups and of tenants that a key lists.
pub const BINDINGS_MAX: usize = 64;
/// Number of revoked secrets that are remembered, so that a late retry cannot revive one.
pub const REVOKED_MAX: u64 = 10_000;
/// The id and owner of the admin key in the nodes' configuration, which is not stored.
pub const BOOTSTRAP: &str = "bootstrap";
/// The audit log's name for a sender without a key.
pub const ANONYMOUS: &str = "anonymous";

/// The SHA-256 hash of a secret.
pub type KeyHash = [u8; 32];

/// What a key may do. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// Only reads.
    #[default]
    Viewer,
    /// Submits jobs, and cancels or executes its own.
    Submitter,
    /// Registers workers and executes their jobs.
    Worker,
    /// Has no restrictions.
    Admin,
}

/// An API key. It never changes after it is created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiKey {
    /// The key's name.
    pub id: Arc<str>,
    /// The hash of its secret.
    pub hash: KeyHash,
    /// The role.
    pub role: Role,
    /// Keys with the same owner share their jobs and workers.
    pub owner: Arc<str>,
    /// Whether a submitter may set limits on a submission. It makes a viewer a [billing key](ApiKey::is_billing).
    pub limits: bool,
    /// The events that a submitter is bound to.
    pub events: Vec<Box<str>>,
    /// The capacity and rate keys that a submitter is bound to.
    pub capacity_keys: Vec<Box<str>>,
    /// The worker ID that a worker key is bound to.
    pub worker: Option<Box<str>>,
    /// When the key stops working.
    pub expires_at: Option<Instant>,
}

/// A row of the key table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredKey {
    /// The key.
    pub key: Arc<ApiKey>,
    /// When it was created.
    pub created_at: Instant,
}

/// Who submitted a job, and in which trace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOrigin {
    /// The owner of the submitting key.
    pub owner: Option<Arc<str>>,
    /// The trace context of the submission (S61).
    pub trace: Option<TraceContext>,
}

impl ApiKey {
    /// Whether the key has stopped working by `at`.
    #[must_use]
    pub fn is_expired(&self, at: Instant) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= at)
    }

    /// Whether the key may set limits on a submission.
    #[must_use]
    pub fn may_set_limits(&self) -> bool {
        (self.limits && !self.is_billing()) || self.role == Role::Admin
    }

    /// Whether the key assigns plans and grants credits in the quotas that it lists (S165). Released programs
    /// match on every [`Role`], so this is stored as a combination that earlier formats reject.
    #[must_use]
    pub fn is_billing(&self) -> bool {
        self.role == Role::Viewer && self.limits && !self.capacity_keys.is_empty()
    }

    /// Validates the key together with its restrictions.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self, restrictions: &Restrictions) -> Result<(), InvalidField> {
        check_id("id", &self.id)?;
        if matches!(&*self.id, BOOTSTRAP | ANONYMOUS) {
            let allowed = format!("any id except {BOOTSTRAP} and {ANONYMOUS}");
            return Err(InvalidField::new("id", &self.id, allowed));
        }
        check_id("owner", &self.owner)?;
        check_names("events", &self.events, check_id)?;
        check_names("capacity_keys", &self.capacity_keys, check_key)?;
        if let Some(worker_id) = &self.worker {
            check_id("server", worker_id)?;
        }
        restrictions.check()?;
        // An option that the role ignores would look like a restriction without being one.
        let submitter = (self.role == Role::Submitter, "submitter");
        let worker = (self.role == Role::Worker, "worker");
        let executor = (submitter.0 || worker.0, "submitter or worker");
        let reader = (
            self.role != Role::Admin && !self.is_billing(),
            "viewer, submitter or worker",
        );
        let bound = (
            submitter.0 || restrictions.reads_own,
            "submitter, or `read` is `own`",
        );
        for (field, is_set, (applies, role)) in [
            ("read", restrictions.reads_own, reader),
            ("limits", self.limits && !self.is_billing(), submitter),
            ("events", !self.events.is_empty(), bound),
            (
                "capacity_keys",
                !self.capacity_keys.is_empty() && !self.is_billing(),
                bound,
            ),
            ("server", self.worker.is_some(), worker),
            ("targets", restrictions.targets.is_some(), submitter),
            ("groups", restrictions.groups.is_some(), worker),
            ("tenants", restrictions.tenants.is_some(), submitter),
            (
                "priority_max",
                restrictions.priority_max.is_some(),
                submitter,
            ),
            (
                "unfinished_max",
                restrictions.unfinished_max.is_some(),
                submitter,
            ),
            (
                "backoff_max_s",
                restrictions.backoff_max_s.is_some(),
                executor,
            ),
        ] {
            if is_set && !applies {
                let allowed = format!("none unless the role is {role}");
                return Err(InvalidField::new(field, "a value", allowed));
            }
        }
        Ok(())
    }
}
