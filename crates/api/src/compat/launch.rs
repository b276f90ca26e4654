//! The released forms of launches and batches.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::decode::decode;
use super::jobs::JobView;
use super::problem::Problem;
use super::{boxed, list};
use crate::bounds::{self, BATCH_JOBS_MAX, LIMITS_MAX, TARGETS_MAX};
use crate::jobs::{
    Batch, BatchResponse, BatchResult, Executor, Launch, MinimalBatchResponse, MinimalBatchResult,
    MinimalJob, Priority, WorkflowNode, decode_batch,
};
use crate::limits::Limit;
use crate::params::Params;
use crate::problem::ProblemDetails;
use crate::{integer, object};

/// One job to launch.
///
/// An absent field differs from an explicit default, because retries are compared before defaults
/// are applied (S40).
///
/// Superseded by [`Launch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a job: an object")]
pub struct LaunchRequest {
    /// The job's id, which makes retries safe (S40). Generated if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The event. A job without one gets its own pool (S9). A launch from a workflow node defaults
    /// to the node's event, and uses the node's limits with any event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The priority. Defaults to the event's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// The parameters. Default to the event's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// Limits that replace the event's limits of the same type (S7); at most [`LIMITS_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, LIMITS_MAX>"
    )]
    pub limits: Vec<Limit>,
    /// Servers and groups that replace the event's targets (S18); at most [`TARGETS_MAX`]. Not
    /// allowed if the caller executes the job.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, TARGETS_MAX>"
    )]
    pub targets: Vec<String>,
    /// Seconds for which the job is `delayed` before it is first considered.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::DURATION_S_MAX }>"
    )]
    pub delay_s: Option<u64>,
    /// The workflow job and its node from which the job is launched (S9).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub workflow: Option<WorkflowNode>,
    /// Who executes the job. Defaults to a server; a workflow is always executed by its caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<Executor>,
    /// The lease in seconds if the caller executes the job (S46). Defaults to the cluster setting.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::DURATION_S_MAX }>"
    )]
    pub lease_s: Option<u64>,
}

/// The body of `POST /v1/jobs`: one job, or a batch.
///
/// Superseded by [`crate::jobs::LaunchBody`].
#[derive(Clone, Debug, PartialEq)]
pub enum Launches<'a> {
    /// One job. The response is a [`JobView`] or a problem.
    One(Box<LaunchRequest>),
    /// Several jobs, launched in list order. The response is a [`BatchAnswer`].
    Batch(Vec<BatchItem<'a>>),
}

/// One parsed item of a batch.
///
/// Superseded by [`crate::jobs::ParsedLaunch`].
#[derive(Clone, Debug, PartialEq)]
pub struct BatchItem<'a> {
    /// The item's JSON text.
    pub json: &'a str,
    /// The request, or a parse error with a path such as `jobs[3].limits[0].rate`.
    pub request: Result<LaunchRequest, Problem>,
}

/// The request body of a batch launch.
///
/// Superseded by [`Batch`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `jobs`")]
pub struct LaunchBatch {
    /// The jobs, at most [`BATCH_JOBS_MAX`].
    #[serde(deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    pub jobs: Vec<LaunchRequest>,
}

impl<'a> Launches<'a> {
    /// Parses the body. An object with a `jobs` key is a batch, and each invalid item gets its own
    /// error.
    ///
    /// # Errors
    /// See [`decode`]. A batch fails as a whole if it is not valid JSON, or if `jobs` is not a list
    /// or is too long.
    pub fn decode(body: &'a [u8]) -> Result<Self, Problem> {
        let item = |json, request: Result<LaunchRequest, ProblemDetails>| BatchItem {
            json,
            request: request.map_err(Into::into),
        };
        match decode_batch(body, item)? {
            Some(items) => Ok(Self::Batch(items)),
            None => decode(body).map(|launch| Self::One(Box::new(launch))),
        }
    }
}

/// The response to a batch launch. Its status is 200 even if items failed.
///
/// Superseded by [`BatchResponse`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BatchAnswer {
    /// One result per job, in request order.
    pub results: Vec<LaunchResult>,
}

/// The result of one batch item. Exactly one of `job` and `problem` is set.
///
/// Superseded by [`BatchResult`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LaunchResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The job, if it was launched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<JobView>>,
    /// The error, if the launch was rejected or the job was aborted immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

/// Like [`BatchAnswer`], in a response to `Prefer: return=minimal`.
///
/// Superseded by [`MinimalBatchResponse`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MinimalBatch {
    /// One result per job, in request order.
    pub results: Vec<MinimalResult>,
}

/// Like [`LaunchResult`], with a [`MinimalJob`].
///
/// Superseded by [`MinimalBatchResult`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MinimalResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The job, if it was launched.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<MinimalJob>,
    /// The error, if the launch was rejected or the job was aborted immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<Problem>>,
}

impl FromIterator<Result<MinimalJob, Problem>> for MinimalBatch {
    fn from_iter<I: IntoIterator<Item = Result<MinimalJob, Problem>>>(items: I) -> Self {
        let results = items.into_iter().map(|item| match item {
            Ok(job) => MinimalResult {
                status: 201,
                job: Some(job),
                problem: None,
            },
            Err(problem) => MinimalResult {
                status: problem.code.status(),
                job: None,
                problem: Some(Box::new(problem)),
            },
        });
        Self {
            results: results.collect(),
        }
    }
}

convert!(LaunchRequest <=> Launch {
    id, event, priority, params, limits, targets, delay_s, workflow, executor, lease_s,
});
convert!(LaunchBatch <=> Batch { jobs: list });
convert!(BatchAnswer <=> BatchResponse { results: list });
convert!(LaunchResult <=> BatchResult { status, job: boxed, problem: boxed });
convert!(MinimalBatch <=> MinimalBatchResponse { results: list });
convert!(MinimalResult <=> MinimalBatchResult { status, job, problem: boxed });
