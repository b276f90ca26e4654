//! Errors as `application/problem+json` (RFC 9457).
//!
//! Error codes are stable: they are never renamed or redefined, and each has one HTTP status. Match
//! on the code, since titles and details may be reworded.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use utoipa::ToSchema;

use crate::excerpt::sanitize;
use crate::job_view::Job;

/// Maximum size of `detail`, which limits how much input an error can echo.
pub const DETAIL_BYTES_MAX: usize = 1_024;

/// Maximum length of a problem's `field`, in bytes.
pub const FIELD_BYTES_MAX: usize = 128;

/// Why a request failed.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// The body is not valid JSON.
    InvalidJson,
    /// A value has the wrong type or fails validation (S3–S6, S11).
    InvalidRequest,
    /// The request has an unknown field.
    UnknownField,
    /// The event does not exist (S10).
    EventMissing,
    /// The event is disabled (S10).
    EventDisabled,
    /// The workflow job named as parent is unknown or final (S9).
    UnknownParent,
    /// The parent's workflow has no such node (S9).
    UnknownNode,
    /// The job does not exist, or its retention period has ended (S47).
    UnknownJob,
    /// No such worker.
    UnknownServer,
    /// No such category.
    UnknownCategory,
    /// No such node of the cluster.
    UnknownMember,
    /// The pool has no jobs, window or override, or the quota does not exist.
    UnknownPool,
    /// No window of this pool or bucket is open (S30).
    UnknownWindow,
    /// No override is set on this pool or bucket (S33).
    UnknownOverride,
    /// The maximum number of definitions of this kind is reached.
    TooMany,
    /// The attempt is not the current one, or the job was requeued (S14).
    StaleAttempt,
    /// The attempt was completed before it was confirmed (S14).
    NotActive,
    /// The start action has not finished, so the confirmation had no effect.
    StartActionPending,
    /// The job has ended (S14).
    Final,
    /// A newer incarnation of this worker has taken over (S42).
    Superseded,
    /// The id or idempotency key was used for a different request (S40).
    IdConflict,
    /// The definition does not have the expected revision.
    RevisionConflict,
    /// The category still has an event, the worker still runs a job, or the quota has users.
    InUse,
    /// The cluster's nodes do not currently allow this membership change or format.
    MembershipConflict,
    /// The job was aborted: a rate limit was exhausted (S16).
    RateLimited,
    /// The job was aborted: the pool had no free slot (S16).
    ConcurrencyLimited,
    /// The job was aborted: the queue was full (S16).
    QueueFull,
    /// The job was aborted: no worker could take it (S16, S18).
    NoServer,
    /// The cluster has reached its limit of unfinished jobs (S47).
    ClusterFull,
    /// This node is not the leader and did not forward the request. It had no effect.
    NotLeader,
    /// The cluster has no leader with a quorum. The request had no effect.
    NoLeader,
    /// The request timed out or the leader changed. It may have been applied or may still be.
    /// Retrying is safe (S40).
    UnknownOutcome,
    /// The request is for a different cluster. It had no effect.
    WrongCluster,
    /// The node is at capacity. The request had no effect.
    Overloaded,
    /// The body is larger than [`crate::bounds::BODY_BYTES_MAX`].
    BodyTooLarge,
    /// The content type is not `application/json`.
    UnsupportedMediaType,
    /// No such path.
    NotFound,
    /// The path does not support this method.
    MethodNotAllowed,
    /// An internal error; see the node's log.
    Internal,
}

impl ErrorCode {
    /// All codes, in declaration order.
    pub const ALL: [Self; 39] = [
        Self::InvalidJson,
        Self::InvalidRequest,
        Self::UnknownField,
        Self::EventMissing,
        Self::EventDisabled,
        Self::UnknownParent,
        Self::UnknownNode,
        Self::UnknownJob,
        Self::UnknownServer,
        Self::UnknownCategory,
        Self::UnknownMember,
        Self::UnknownPool,
        Self::UnknownWindow,
        Self::UnknownOverride,
        Self::TooMany,
        Self::StaleAttempt,
        Self::NotActive,
        Self::StartActionPending,
        Self::Final,
        Self::Superseded,
        Self::IdConflict,
        Self::RevisionConflict,
        Self::InUse,
        Self::MembershipConflict,
        Self::RateLimited,
        Self::ConcurrencyLimited,
        Self::QueueFull,
        Self::NoServer,
        Self::ClusterFull,
        Self::NotLeader,
        Self::NoLeader,
        Self::UnknownOutcome,
        Self::WrongCluster,
        Self::Overloaded,
        Self::BodyTooLarge,
        Self::UnsupportedMediaType,
        Self::NotFound,
        Self::MethodNotAllowed,
        Self::Internal,
    ];

    /// Returns the code's JSON string.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.row().0
    }

    /// Returns the code's HTTP status.
    #[must_use]
    pub fn status(self) -> u16 {
        self.row().1
    }

    /// Returns a short human-readable summary of the code.
    #[must_use]
    pub fn title(self) -> &'static str {
        self.row().2
    }

    fn row(self) -> (&'static str, u16, &'static str) {
        match self {
            Self::InvalidJson => ("invalid_json", 400, "The body is not JSON"),
            Self::InvalidRequest => ("invalid_request", 400, "Invalid request"),
            Self::UnknownField => ("unknown_field", 400, "The request has an unknown field"),
            Self::EventMissing => ("event_missing", 404, "Event not found"),
            Self::EventDisabled => ("event_disabled", 409, "The event is disabled"),
            Self::UnknownParent => (
                "unknown_parent",
                409,
                "The parent job is unknown or has ended",
            ),
            Self::UnknownNode => ("unknown_node", 409, "Workflow node not found"),
            Self::UnknownJob => ("unknown_job", 404, "Job not found"),
            Self::UnknownServer => ("unknown_server", 404, "Server not found"),
            Self::UnknownCategory => ("unknown_category", 404, "Category not found"),
            Self::UnknownMember => ("unknown_member", 404, "Node not found"),
            Self::UnknownPool => ("unknown_pool", 404, "Pool not found"),
            Self::UnknownWindow => ("unknown_window", 404, "No window is open"),
            Self::UnknownOverride => ("unknown_override", 404, "No override is set"),
            Self::TooMany => ("too_many", 409, "Too many definitions"),
            Self::StaleAttempt => ("stale_attempt", 409, "The attempt is not the current one"),
            Self::NotActive => ("not_active", 409, "The attempt was not confirmed"),
            Self::StartActionPending => (
                "start_action_pending",
                503,
                "The start action has not finished",
            ),
            Self::Final => ("final", 409, "The job has ended"),
            Self::Superseded => ("superseded", 409, "A newer incarnation has taken over"),
            Self::IdConflict => ("id_conflict", 409, "The id belongs to another request"),
            Self::RevisionConflict => ("revision_conflict", 412, "The definition has changed"),
            Self::InUse => ("in_use", 409, "The resource is in use"),
            Self::MembershipConflict => ("membership_conflict", 409, "Cluster membership conflict"),
            Self::RateLimited => ("rate_limited", 429, "Rate limit exceeded"),
            Self::ConcurrencyLimited => ("concurrency_limited", 429, "Concurrency limit reached"),
            Self::QueueFull => ("queue_full", 429, "The queue is full"),
            Self::NoServer => ("no_server", 503, "No server can take the job"),
            Self::ClusterFull => ("cluster_full", 503, "The cluster has no room for new work"),
            Self::NotLeader => ("not_leader", 503, "This node is not the leader"),
            Self::NoLeader => ("no_leader", 503, "There is no leader"),
            Self::UnknownOutcome => ("unknown_outcome", 503, "The outcome is unknown"),
            Self::WrongCluster => ("wrong_cluster", 421, "Wrong cluster"),
            Self::Overloaded => ("overloaded", 503, "The node is overloaded"),
            Self::BodyTooLarge => ("body_too_large", 413, "The body is too large"),
            Self::UnsupportedMediaType => (
                "unsupported_media_type",
                415,
                "The body must be application/json",
            ),
            Self::NotFound => ("not_found", 404, "Path not found"),
            Self::MethodNotAllowed => ("method_not_allowed", 405, "Method not allowed"),
            Self::Internal => ("internal", 500, "Internal server error"),
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// What must change to retry an aborted submission, whose id stays in use (S40).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RetryWith {
    /// Use a new id or idempotency key.
    NewId,
}

/// An error response (RFC 9457).
///
/// The JSON form also has `type` (`urn:fermata:problem:CODE`), `title` and `status`, which are
/// derived from the code.
#[derive(Clone, Debug, PartialEq, Deserialize, ToSchema)]
#[serde(rename = "Problem")]
#[schema(as = Problem)]
#[non_exhaustive]
pub struct ProblemDetails {
    /// The stable code.
    pub code: ErrorCode,
    /// A human-readable explanation of this occurrence.
    pub detail: String,
    /// The path of the offending field, such as `limits[0].amount`.
    #[serde(default)]
    pub field: Option<String>,
    /// The job, if its submission was aborted or a report about it was rejected.
    #[serde(default)]
    pub job: Option<Box<Job>>,
    /// What must change before the submission is retried.
    #[serde(default)]
    pub retry_with: Option<RetryWith>,
    /// Milliseconds until a retry may succeed, if known. For an aborted submission, this assumes no
    /// other activity, and is absent if queued jobs would go first or time alone is not enough.
    /// `Retry-After` has the same value, rounded up to seconds.
    #[serde(default)]
    pub retry_after_ms: Option<u64>,
}

impl ProblemDetails {
    /// Creates a problem, escaping `detail` and truncating it to [`DETAIL_BYTES_MAX`].
    #[must_use]
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        let detail = sanitize(&detail.into(), DETAIL_BYTES_MAX);
        Self {
            code,
            detail,
            field: None,
            job: None,
            retry_with: None,
            retry_after_ms: None,
        }
    }

    /// Sets the offending field.
    #[must_use]
    pub fn with_field(mut self, field: impl Into<String>) -> Self {
        self.field = Some(sanitize(&field.into(), FIELD_BYTES_MAX));
        self
    }
}

impl Serialize for ProblemDetails {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Written<'a> {
            r#type: String,
            title: &'static str,
            status: u16,
            detail: &'a str,
            code: ErrorCode,
            #[serde(skip_serializing_if = "Option::is_none")]
            field: Option<&'a str>,
            #[serde(skip_serializing_if = "Option::is_none")]
            job: Option<&'a Job>,
            #[serde(skip_serializing_if = "Option::is_none")]
            retry_with: Option<RetryWith>,
            #[serde(skip_serializing_if = "Option::is_none")]
            retry_after_ms: Option<u64>,
        }

        // The fields are public, so they may have changed since construction.
        let field = self.field.as_ref().map(|it| sanitize(it, FIELD_BYTES_MAX));
        Written {
            r#type: format!("urn:fermata:problem:{}", self.code),
            title: self.code.title(),
            status: self.code.status(),
            detail: &sanitize(&self.detail, DETAIL_BYTES_MAX),
            code: self.code,
            field: field.as_deref(),
            job: self.job.as_deref(),
            retry_with: self.retry_with,
            retry_after_ms: self.retry_after_ms,
        }
        .serialize(serializer)
    }
}

impl fmt::Display for ProblemDetails {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: ", self.code)?;
        if let Some(field) = &self.field {
            write!(formatter, "{field}: ")?;
        }
        formatter.write_str(&self.detail)
    }
}

impl std::error::Error for ProblemDetails {}

/// Splits the result of a batch item into its HTTP status, value and error.
pub(crate) fn split_result<T>(
    success: u16,
    result: Result<T, ProblemDetails>,
) -> (u16, Option<T>, Option<Box<ProblemDetails>>) {
    match result {
        Ok(value) => (success, Some(value), None),
        Err(problem) => (problem.code.status(), None, Some(Box::new(problem))),
    }
}
