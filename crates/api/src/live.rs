//! The output and progress of running jobs. Neither is replicated.
//!
//! An attempt's output is one stream of UTF-8, and an *offset* counts its bytes. The worker keeps the
//! end of the stream, so a reader can go on at its offset under another leader.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{bounds, integer};

/// How much of its work a running job has done, in units of its own choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// The units that are done. It may exceed `total`.
    pub done: u64,
    /// The units in all.
    pub total: u64,
}

/// The query of `GET /v1/jobs/{id}/output`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct OutputQuery {
    /// The `attempt` of the last response. Without it, the response has what the current attempt has written so far.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { u32::MAX as u64 }>"
    )]
    pub attempt: Option<u32>,
    /// The `offset` of the last response.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { u64::MAX }>"
    )]
    pub offset: Option<u64>,
    /// How long to wait for more output, in milliseconds: up to 30,000, by default 10,000.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { bounds::POLL_WAIT_MS_MAX }>"
    )]
    pub wait_ms: Option<u64>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The next part of a job's output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct JobOutput {
    /// The attempt that wrote `text`, or that is awaited.
    pub attempt: u32,
    /// Where the next part begins.
    pub offset: u64,
    /// The output, without colour codes. It may end within a line. If none of an ended attempt was read, it is the job's `description`.
    pub text: String,
    /// Whether output is missing before `text`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gap: bool,
    /// Whether the attempt's worker is offline, so that no output can arrive.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub worker_offline: bool,
    /// Whether this is the last part. The job has ended, or waits for its children.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ended: bool,
}

impl JobOutput {
    /// Returns the query for the part after this one.
    #[must_use]
    pub fn next(&self) -> OutputQuery {
        OutputQuery {
            attempt: Some(self.attempt),
            offset: Some(self.offset),
            ..OutputQuery::default()
        }
    }
}

/// Asks a worker for the output of an attempt that someone reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OutputRequest {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The first byte that the leader lacks.
    pub offset: u64,
}

/// The newest output of an attempt, from its worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OutputChunk {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// Where `text` begins. It is later than requested if the worker no longer has that part, or has no room for it.
    pub offset: u64,
    /// The output, which may be empty.
    pub text: String,
}

/// The progress of an attempt, from its worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProgressReport {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The units that are done.
    pub done: u64,
    /// The units in all.
    pub total: u64,
}
