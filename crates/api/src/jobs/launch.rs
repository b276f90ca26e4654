//! The request and response of `POST /v1/jobs`.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{Executor, Job, JobState, Priority, Wait, WorkflowNode};
use crate::bounds::{self, BATCH_JOBS_MAX, LIMITS_MAX, TARGETS_MAX};
use crate::costs::costs;
use crate::decode::{parse, parse_item};
use crate::estimates::{Fitted, SubmissionFit};
use crate::limits::Limit;
use crate::params::Params;
use crate::problem::{ProblemDetails, split_result};
use crate::{integer, object};

/// One job to submit.
///
/// An absent field differs from an explicit default, because retries are compared before defaults
/// are applied (S40).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a job: an object")]
#[serde(rename = "LaunchRequest")]
#[schema(as = LaunchRequest)]
#[non_exhaustive]
pub struct Launch {
    /// The job's id, which makes retries safe (S40). Generated if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The event. A job without one gets its own pool (S9). A submission from a workflow node defaults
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
    /// Workers and groups that replace the event's targets (S18); at most [`TARGETS_MAX`]. Not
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
    /// The workflow job and its node from which the job is submitted (S9).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub workflow: Option<WorkflowNode>,
    /// Who executes the job. Defaults to a worker; a workflow is always executed by its caller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub executor: Option<Executor>,
    /// The lease in seconds if the caller executes the job (S46). Defaults to the cluster setting.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::DURATION_S_MAX }>"
    )]
    pub lease_s: Option<u64>,
    /// The cost of a start, by unit or window id; 1 by default (S62, S81).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 1>"
    )]
    pub cost: BTreeMap<String, u64>,
    /// The tenant. Tenants take turns within a priority (S69), and in a quota by cost (S95).
    /// Defaults to the event's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Marks `tenant` as that of the enclosing job. The event's then takes precedence, and the tenant is
    /// ignored if the key may not name it (S224).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenant_inherited: bool,
    /// Takes no tenant from the event, the workflow or the lender. Not with `tenant`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_tenant: bool,
    /// False drops the `rate` limits of the event and all later sources (S73).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit_rates: Option<bool>,
    /// The quota under which the job runs. Defaults to that of its event or node (S79).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// Confirms each start at once, so that the caller sends no `started` (S87). Only for a job that
    /// its caller executes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm: Option<bool>,
    /// Like `confirm`, but only if the job starts at once. The caller confirms a start that it waited for, so
    /// that one is refunded if the caller is gone (S221). Not with `confirm`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirm_immediate: bool,
    /// Seconds after which the job is aborted if it has not started; 0 means now or never (S88).
    /// Defaults to the event's.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::DURATION_S_MAX }>"
    )]
    pub queue_timeout_s: Option<u64>,
    /// While a job of the same event and owner with this key is delayed or queued, the submission returns
    /// that job instead of creating one (S101).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dedup_key: Option<String>,
    /// The id of the innermost active permit or job that encloses this permit, which then borrows the
    /// slots that the enclosing ones hold, and acquires the others (S142). A permit must have the same owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub borrows: Option<String>,
    /// The running attempt of the job in `borrows`. A worker's job requires it, and lends only to the
    /// owner of the job or of the worker (S196).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { u32::MAX as u64 }>"
    )]
    pub borrows_attempt: Option<u32>,
    /// The most that an attempt can cost, by unit. Budgets hold this much until it ends. With 0 here and in
    /// `cost`, the job passes the unit's rates even while they are exceeded (S160, S161).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "costs::<_, 0>"
    )]
    pub cost_max: BTreeMap<String, u64>,
    /// Cancels the waiting jobs with the same `dedup_key`, event, owner and tenant instead of joining one.
    /// Running ones continue, but are not retried. If the submission is refused, they all stay (S186).
    /// Without a delay, the new job takes the place of a queued one of its pool and priority (S189).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Shortens `delay_s`, so that the job is due at most this many seconds after the first of the
    /// submissions that have replaced each other without running. Needs `replace`, and must be at least
    /// `delay_s` (S190).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::DURATION_S_MAX }>"
    )]
    pub delay_max_s: Option<u64>,
    /// Has the leader fit `cost` and `cost_max` to the job's quota. Needs `quota`.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub fit: Option<Box<SubmissionFit>>,
}

/// The body of `POST /v1/jobs`: one job, or a batch.
#[derive(Clone, Debug, PartialEq)]
pub enum LaunchBody<'a> {
    /// One job. The response is a [`Job`] or a problem.
    One(Box<Launch>),
    /// Several jobs, submitted in list order. The response is a [`BatchResponse`].
    Batch(Vec<ParsedLaunch<'a>>),
}

/// One parsed item of a batch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ParsedLaunch<'a> {
    /// The item's JSON text.
    pub json: &'a str,
    /// The request, or a parse error with a path such as `jobs[3].limits[0].rate`.
    pub request: Result<Launch, ProblemDetails>,
}

/// The request body of a batch submission.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `jobs`")]
#[serde(rename = "LaunchBatch")]
#[schema(as = LaunchBatch)]
#[non_exhaustive]
pub struct Batch {
    /// The jobs, at most [`BATCH_JOBS_MAX`].
    #[serde(deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    pub jobs: Vec<Launch>,
}

impl FromIterator<Launch> for Batch {
    fn from_iter<I: IntoIterator<Item = Launch>>(jobs: I) -> Self {
        let jobs = jobs.into_iter().collect();
        Self { jobs }
    }
}

/// A batch with unparsed items, so that an invalid item does not fail the others.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `jobs`")]
struct RawBatch<'a> {
    #[serde(borrow, deserialize_with = "bounds::list::<_, _, BATCH_JOBS_MAX>")]
    jobs: Vec<&'a RawValue>,
}

impl<'a> LaunchBody<'a> {
    /// Parses the body. An object with a `jobs` key is a batch, and each invalid item gets its own
    /// error.
    ///
    /// # Errors
    /// See [`parse`]. A batch fails as a whole if it is not valid JSON, or if `jobs` is not a list
    /// or is too long.
    pub fn decode(body: &'a [u8]) -> Result<Self, ProblemDetails> {
        // A submission has no field `jobs`, so a valid one needs no search for it.
        if let Ok(object::Object(launch)) = serde_json::from_slice(body) {
            return Ok(Self::One(launch));
        }
        match decode_batch(body, |json, request| ParsedLaunch { json, request })? {
            Some(items) => Ok(Self::Batch(items)),
            None => parse(body).map(|launch| Self::One(Box::new(launch))),
        }
    }
}

/// Builds an item from the text and the parse result of each job. Returns `None` if the body is not
/// a batch.
fn decode_batch<'a, T: Deserialize<'a>, I>(
    body: &'a [u8],
    item: impl Fn(&'a str, Result<T, ProblemDetails>) -> I,
) -> Result<Option<Vec<I>>, ProblemDetails> {
    if !is_batch(body) {
        return Ok(None);
    }
    let RawBatch { jobs } = parse(body)?;
    let items = jobs.into_iter().enumerate().map(|(position, raw)| {
        let json = raw.get();
        item(json, parse_item(json, format_args!("jobs[{position}]")))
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
    /// Predicts the outcome without submitting. Returns an explanation, or one for each item of a
    /// batch. Cannot be combined with `wait`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<bool>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The response to a batch submission. Its status is 200 even if items failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "BatchAnswer")]
#[schema(as = BatchAnswer)]
#[non_exhaustive]
pub struct BatchResponse {
    /// One result per job, in request order.
    pub results: Vec<BatchResult>,
}

/// The result of one batch item. Exactly one of `job` and `problem` is set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "LaunchResult")]
#[schema(as = LaunchResult)]
#[non_exhaustive]
pub struct BatchResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The job, if it was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<Box<Job>>,
    /// The error, if the submission was rejected or the job was aborted immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<ProblemDetails>>,
}

impl From<Result<Job, ProblemDetails>> for BatchResult {
    fn from(result: Result<Job, ProblemDetails>) -> Self {
        let (status, job, problem) = split_result(201, result.map(Box::new));
        Self {
            status,
            job,
            problem,
        }
    }
}

impl FromIterator<Result<Job, ProblemDetails>> for BatchResponse {
    fn from_iter<I: IntoIterator<Item = Result<Job, ProblemDetails>>>(items: I) -> Self {
        let results = items.into_iter().map(Into::into).collect();
        Self { results }
    }
}

/// A submitted job in a response to `Prefer: return=minimal`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MinimalJob {
    /// The id.
    pub id: String,
    /// The state when the request was applied.
    pub state: JobState,
    /// Whether the request's submission joined this job instead of creating one; absent if not (S101).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deduplicated: bool,
    /// Whether the submission's id or idempotency key was already known, so that it created nothing; absent if not (S40).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeated: bool,
    /// In the response to a submission: what had no effect, such as the params of one that joined this job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// In the response to a submission with `fit`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fitted: Option<Box<Fitted>>,
}

impl MinimalJob {
    /// Describes a submitted job.
    #[must_use]
    pub fn new(id: String, state: JobState) -> Self {
        Self {
            id,
            state,
            deduplicated: false,
            repeated: false,
            warnings: Vec::new(),
            fitted: None,
        }
    }
}

/// The response to a batch submission with `Prefer: return=minimal`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "MinimalBatch")]
#[schema(as = MinimalBatch)]
#[non_exhaustive]
pub struct MinimalBatchResponse {
    /// One result per job, in request order.
    pub results: Vec<MinimalBatchResult>,
}

/// The result of one batch item, with a [`MinimalJob`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "MinimalResult")]
#[schema(as = MinimalResult)]
#[non_exhaustive]
pub struct MinimalBatchResult {
    /// The HTTP status that the item would get as a single request.
    pub status: u16,
    /// The job, if it was submitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<MinimalJob>,
    /// The error, if the submission was rejected or the job was aborted immediately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Box<ProblemDetails>>,
}

impl FromIterator<Result<MinimalJob, ProblemDetails>> for MinimalBatchResponse {
    fn from_iter<I: IntoIterator<Item = Result<MinimalJob, ProblemDetails>>>(items: I) -> Self {
        let results = items.into_iter().map(|item| {
            let (status, job, problem) = split_result(201, item);
            MinimalBatchResult {
                status,
                job,
                problem,
            }
        });
        Self {
            results: results.collect(),
        }
    }
}
