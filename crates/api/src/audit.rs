//! The audit log: `GET /v1/audit`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::integer;
use crate::query::{Consistency, PageQuery};
use crate::time::Timestamp;

/// A change made by an operator. Records are listed newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditRecord {
    /// Sequence number, starting at 1. Dropped records leave gaps.
    pub number: u64,
    /// When the change was made.
    pub at: Timestamp,
    /// The index of its Raft log entry.
    pub index: u64,
    /// Who made the change: `KEY@ADDRESS`, or `anonymous@ADDRESS` without an API key. Absent if
    /// the command did not arrive over HTTP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actor: Option<String>,
    /// The kind of change.
    pub action: AuditAction,
    /// The id of the definition, worker, pool, bucket or node. Absent for cluster-wide changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The definition's revision after the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// A human-readable summary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<String>,
}

/// Field names with their JSON values. The values are raw, so that params keep their exact text.
pub type FieldValues = BTreeMap<String, Box<RawValue>>;

/// An audit record with its values: an item of `GET /v1/audit?values=true`.
///
/// The oldest records of an upgraded cluster may have no values.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct AuditEntry {
    /// Who changed what, and when.
    #[serde(flatten)]
    pub record: AuditRecord,
    /// The old values of the changed fields. Absent if the target was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub before: Option<FieldValues>,
    /// The new values of the changed fields. Absent if the target was deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub after: Option<FieldValues>,
    /// Changed fields whose values were too large to store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    /// The precise action if [`AuditAction`] has no value for it: `create_key`, `revoke_key`,
    /// `back_off`, `clear_backoff`, `put_quota`, `delete_quota`, `assign_plan`, `credit_quota`,
    /// `clear_credits`, `set_time`, `retry_jobs`, `dismiss_jobs`, `cancel_jobs`, `pause`, `resume`,
    /// `promote_job` or `replace_job`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// The quota that it concerns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The tenant, if it concerns only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// `change` with money in dollars and quotas by name, if that differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

impl From<AuditRecord> for AuditEntry {
    fn from(record: AuditRecord) -> Self {
        Self {
            record,
            before: None,
            after: None,
            omitted: Vec::new(),
            operation: None,
            quota: None,
            tenant: None,
            description: None,
        }
    }
}

/// The query of `GET /v1/audit`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Maximum number of items per page.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { crate::bounds::PAGE_ITEMS_MAX as u64 }>"
    )]
    pub limit: Option<u32>,
    /// The cursor from the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// `stale` reads this node's own copy instead of the leader's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower respond with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    /// Include before and after values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<bool>,
}

impl From<PageQuery> for AuditQuery {
    fn from(page: PageQuery) -> Self {
        Self {
            limit: page.limit,
            after: page.after,
            consistency: page.consistency,
            redirect: page.redirect,
            values: None,
        }
    }
}

/// The kind of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditAction {
    /// An event was defined or edited.
    PutEvent,
    /// An event was deleted.
    DeleteEvent,
    /// A category was defined or edited.
    PutCategory,
    /// A category was deleted.
    DeleteCategory,
    /// The settings were edited.
    PutSettings,
    /// A worker was defined or edited.
    PutServer,
    /// A worker was deleted.
    DeleteServer,
    /// A worker was drained.
    DrainServer,
    /// An override was set.
    PutOverride,
    /// An override was cleared.
    DeleteOverride,
    /// A window was reset.
    ResetWindow,
    /// All windows were reset.
    ResetWindows,
    /// The counters were set to zero.
    ResetStats,
    /// A node was added.
    AddMember,
    /// A node was removed.
    RemoveMember,
    /// A leadership transfer was requested.
    Transfer,
}

impl AuditAction {
    /// Returns a short human-readable label.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::PutEvent => "event put",
            Self::DeleteEvent => "event deleted",
            Self::PutCategory => "category put",
            Self::DeleteCategory => "category deleted",
            Self::PutSettings => "settings put",
            Self::PutServer => "server put",
            Self::DeleteServer => "server deleted",
            Self::DrainServer => "server drained",
            Self::PutOverride => "override set",
            Self::DeleteOverride => "override cleared",
            Self::ResetWindow => "window reset",
            Self::ResetWindows => "all windows reset",
            Self::ResetStats => "stats reset",
            Self::AddMember => "node added",
            Self::RemoveMember => "node removed",
            Self::Transfer => "leadership transferred",
        }
    }
}
