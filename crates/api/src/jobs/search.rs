//! The query of `GET /v1/jobs`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{AbortReason, JobResult, JobState, JobsQuery};
use crate::query::Consistency;
use crate::time::Timestamp;
use crate::{bounds, integer};

/// The query of `GET /v1/jobs`. A job must match all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct JobSearch {
    /// Jobs in this state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
    /// Jobs of this pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// Jobs of this event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Jobs whose current or last attempt is on this worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
    /// Jobs of this tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Jobs that the API keys of this owner submitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Jobs that ended like this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// Jobs that were aborted for this reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// Jobs that were rerun, or were not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retried: Option<bool>,
    /// Jobs that ended at this time or later. For an unfinished job, its submission counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Likewise, jobs before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The page size, 1 to [`crate::bounds::PAGE_ITEMS_MAX`].
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { bounds::PAGE_ITEMS_MAX as u64 }>"
    )]
    pub limit: Option<u32>,
    /// Pagination cursor from the previous page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The read consistency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    /// The id of a group of `GET /v1/failures`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_group: Option<String>,
    /// Jobs that were dismissed, or were not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dismissed: Option<bool>,
    /// The children of this job in the order of spawning, or the steps of this run. A child that is yet to be
    /// submitted, or whose job has expired, has only its main fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Jobs with a generated ID that ends with this text. It has no index, so a page may be empty and not the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_id: Option<String>,
}

impl From<JobsQuery> for JobSearch {
    fn from(query: JobsQuery) -> Self {
        Self {
            state: query.state,
            pool: query.pool,
            event: query.event,
            server: query.server,
            limit: query.limit,
            after: query.after,
            consistency: query.consistency,
            redirect: query.redirect,
            ..Self::default()
        }
    }
}
