//! The request and response of `POST /v1/jobs`.

use std::fmt;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{Executor, JobState, JobView, Priority, Wait, WorkflowNode};
use crate::bounds::{self, BATCH_JOBS_MAX, LIMITS_MAX, TARGETS_MAX};
use crate::decode::{decode, decode_item};
use crate::limits::Limit;
use crate::params::Params;
use crate::problem::Problem;
use crate::{integer, object};

/// One job to launch.
///
/// An absent field differs from an explicit default, because retries are compared before defaults
/// are applied (S40).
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
#[derive(Clone, Debug, PartialEq)]
pub enum Launches<'a> {
    /// One job. The response is a [`JobView`] or a problem.
    One(Box<LaunchRequest>),
    /// Several jobs, launched in list order. The response is a [`BatchAnswer`].
    Batch(Vec<BatchItem<'a>>),
}

/// One parsed item of a batch.
#[derive(Clone, Debug, PartialEq)]
pub struct BatchItem<'a> {
    /// The item's JSON text.
    pub json: &'a str,
    /// The request, or a parse error with a path such as `jobs[3].limits[0].rate`.
    pub request: Result<LaunchRequest, Problem>,
}

/// The request body of a batch launch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `jobs`")]
pub struct LaunchBatch {
    /// The jobs, at most [`BATCH_JOBS_MAX`].
    #[serde(deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    pub jobs: Vec<LaunchRequest>,
}

/// A batch with unparsed items, so that an invalid item does not fail the others.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `jobs`")]
struct RawBatch<'a> {
    #[serde(borrow, deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    jobs: Vec<&'a RawValue>,
}

impl<'a> Launches<'a> {
    /// Parses the body. An object with a `jobs` key is a batch, and each invalid item gets its own
    /// error.
    ///
    /// # Errors
    /// See [`decode`]. A batch fails as a whole if it is not valid JSON, or if `jobs` is not a list
    /// or is too long.
    pub fn decode(body: &'a [u8]) -> Result<Self, Problem> {
        match decode_batch(body, |json, request| BatchItem { json, request })? {
            Some(items) => Ok(Self::Batch(items)),
            None => decode(body).map(|launch| Self::One(Box::new(launch))),
        }
    }
}

/// Builds an item from the text and the parse result of each job. Returns `None` if the body is not
/// a batch.
pub(crate) fn decode_batch<'a, T: Deserialize<'a>, I>(
    body: &'a [u8],
    item: impl Fn(&'a str, Result<T, Problem>) -> I,
) -> Result<Option<Vec<I>>, Problem> {
    if !is_batch(body) {
        return Ok(None);
    }
    let RawBatch { jobs } = decode(body)?;
    let items = jobs.into_iter().enumerate().map(|(place, raw)| {
        let json = raw.get();
        item(json, decode_item(json, format_args!("jobs[{place}]")))
    });
    Ok(Some(items.collect()))
}

/// Whether the body is an object with the key `jobs`. Reads no further than that key.
fn is_batch(body: &[u8]) -> bool {
    struct Keys<'a>(&'a mut bool);

    impl<'de> Visitor<'de> for Keys<'_> {
        type Value = ();

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
            while let Some(key) = map.next_key::<std::borrow::Cow<'de, str>>()? {
                if key == "jobs" {
                    *self.0 = true;
                    return Ok(());
                }
                map.next_value::<IgnoredAny>()?;
            }
            Ok(())
        }
    }

    let mut has_jobs = false;
    // The full parse that follows reports syntax errors.
    let _ = serde_json::Deserializer::from_slice(body).deserialize_any(Keys(&mut has_jobs));
    has_jobs
}

/// The query of `POST /v1/jobs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LaunchQuery {
    /// Delays the response until the job reaches this point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The maximum wait in seconds, up to [`crate::bounds::WAIT_S_MAX`]. A timeout returns 202.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { bounds::WAIT_S_MAX }>"
    )]
    pub timeout_s: Option<u64>,
    /// Predicts the outcome without launching. Returns a [`crate::why::WhyView`], or a
    /// [`crate::why::DryRunAnswer`] for a batch. Cannot be combined with `wait`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The response to a batch launch. Its status is 200 even if items failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BatchAnswer {
    /// One result per job, in request order.
    pub results: Vec<LaunchResult>,
}

/// The result of one batch item. Exactly one of `job` and `problem` is set.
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

/// A launched job in a response to `Prefer: return=minimal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MinimalJob {
    /// The id.
    pub id: String,
    /// The state when the request was applied.
    pub state: JobState,
}

impl MinimalJob {
    /// Describes a launched job.
    #[must_use]
    pub fn new(id: String, state: JobState) -> Self {
        Self { id, state }
    }
}

/// Like [`BatchAnswer`], in a response to `Prefer: return=minimal`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MinimalBatch {
    /// One result per job, in request order.
    pub results: Vec<MinimalResult>,
}

/// Like [`LaunchResult`], with a [`MinimalJob`].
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
