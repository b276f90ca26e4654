//! Requests for incidents: what a change to a pool affects, and cancelling or rerunning many jobs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::{AbortReason, JobResult, JobSearch, JobState};
use crate::problem::ErrorCode;
use crate::query::Consistency;
use crate::time::Timestamp;
use crate::{bounds, integer};

/// The query of `GET /v1/pools/{id}/impact`: the numbers of an override to check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ImpactQuery {
    /// The override's `count`.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { bounds::COUNT_MAX }>"
    )]
    pub count: Option<u64>,
    /// The override's `window_s`.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { bounds::WINDOW_S_MAX }>"
    )]
    pub window_s: Option<u64>,
    /// The override's `amount`.
    #[serde(
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 0, { bounds::AMOUNT_MAX }>"
    )]
    pub amount: Option<u64>,
    /// The read consistency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// What an override or reset of a pool or bucket would affect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ImpactView {
    /// The unfinished jobs that are subject to it. A lower bound for a bucket in a cluster with
    /// over 100,000 pools.
    pub jobs: u64,
    /// How many of them are starting or active. Absent for a bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u64>,
    /// The units counted by the open window, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<u64>,
    /// Whether a job, an open window, an event or a quota uses it.
    pub in_use: bool,
    /// Whether any of those has a rate in it.
    pub has_rate: bool,
    /// The pool or bucket that was probably meant: the event's real pool, or a similar name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<String>,
    /// The quota to which it belongs. Resetting a quota's pool resets all its windows (S78).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// What `used` counts, if it belongs to a quota. Otherwise that is starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The events whose definitions use it, by id; at most 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
    /// Whether `events` is incomplete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_events: bool,
    /// Why the id looks wrong, or the override in the query cannot help, for humans.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The rate of that quota which an override's `count` replaces, such as `tokens/1m`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
}

/// One step of a bulk cancellation. It needs `pool`, `event` or `tenant`. A job must match all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields, expecting = "a job filter: an object")]
#[non_exhaustive]
pub struct CancelRequest {
    /// The pool's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The event's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// An unfinished state. The default selects both `queued` and `delayed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
    /// The cursor from the previous step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
    /// The tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The earliest submission time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The jobs were submitted before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// The ids of up to 100 jobs to leave alone. A step without `before` fails unless all are unfinished, and have the
    /// filter's event and tenant.
    #[serde(
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "crate::bounds::list::<_, _, { crate::bounds::EXCEPTED_JOBS_MAX }>"
    )]
    pub except: Vec<String>,
    /// Only counts the jobs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The result of one step of a bulk cancellation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CancelProgress {
    /// The jobs that this step aborted or asked to stop, including children that had not been submitted.
    pub cancelled: u64,
    /// The `launch_number` of the newest job that this step selected, or 0. A child without a job has its parent's.
    /// After a dry run, begin with the highest of these plus 1 as `before`, to leave later jobs alone.
    #[serde(default)]
    pub newest: u64,
    /// The cursor for the next step; absent after the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<u64>,
}

/// One step of a bulk retry (S100). A job must match all filters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields, expecting = "a job filter: an object")]
#[non_exhaustive]
pub struct RetryRequest {
    /// The pool's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// The event's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// How the jobs ended. The default is `failed`, unless `reason` is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<JobResult>,
    /// Why they were aborted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// The earliest end time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The jobs ended before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<Timestamp>,
    /// Includes reruns that were started and did not succeed either.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// Only counts the jobs. `retried` then includes those for which there is no room.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The cursor from the previous step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// The last job number to consider, from the previous step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub through: Option<u64>,
    /// The id of a group of `GET /v1/failures`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error_group: Option<String>,
}

impl From<&RetryRequest> for JobSearch {
    /// Copies the filters as given, without the default of `result`.
    fn from(request: &RetryRequest) -> Self {
        Self {
            pool: request.pool.clone(),
            event: request.event.clone(),
            tenant: request.tenant.clone(),
            result: request.result,
            reason: request.reason,
            error_group: request.error_group.clone(),
            since: request.since,
            until: request.until,
            ..Self::default()
        }
    }
}

/// The result of one step of a bulk retry. Each matching job is in one of the first five counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RetryProgress {
    /// The jobs that this step reran.
    pub retried: u64,
    /// The jobs that were rerun before.
    pub already_retried: u64,
    /// Reruns that were started and did not succeed either. They need `again`.
    pub failed_again: u64,
    /// The jobs for which there was no room, for example in the queue. They can be retried later.
    pub rejected: u64,
    /// The jobs that cannot be rerun, for example because their event is disabled.
    pub not_retryable: u64,
    /// How many of `not_retryable` were skipped because a later submission replaced their dedup key (S192).
    #[serde(default)]
    pub superseded: u64,
    /// How many of `not_retryable` are steps of a workflow that a script drove, and that has ended.
    #[serde(default)]
    pub script_steps: u64,
    /// How many of `not_retryable` are the jobs of such workflows.
    #[serde(default)]
    pub script_workflows: u64,
    /// How many of `retried` are queued and have a queue timeout, which may abort them. A dry run
    /// counts all that have one.
    #[serde(default)]
    pub may_time_out: u64,
    /// Why jobs were rejected or not retryable: one example for each error code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<RetryProblem>,
    /// The cursor for the next step; absent after the last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// The last job number to consider, so that the action does not reach its own reruns.
    pub through: u64,
}

impl RetryProgress {
    /// Adds the counts and problems of a later step, and takes its cursor.
    pub fn add_step(&mut self, step: Self) {
        self.retried += step.retried;
        self.already_retried += step.already_retried;
        self.failed_again += step.failed_again;
        self.rejected += step.rejected;
        self.not_retryable += step.not_retryable;
        self.superseded += step.superseded;
        self.script_steps += step.script_steps;
        self.script_workflows += step.script_workflows;
        self.may_time_out += step.may_time_out;
        (self.after, self.through) = (step.after, step.through);
        for problem in step.problems {
            self.add_problem(problem);
        }
    }

    /// Lists a problem, unless one with its code is listed.
    pub fn add_problem(&mut self, problem: RetryProblem) {
        if self.problems.iter().all(|it| it.code != problem.code) {
            self.problems.push(problem);
        }
    }
}

/// Why a job was not rerun.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct RetryProblem {
    /// The job's id.
    pub job: String,
    /// The error code that retrying it alone would give.
    pub code: ErrorCode,
    /// A human-readable message.
    pub detail: String,
}

impl RetryProblem {
    /// Describes why `job` was not rerun.
    #[must_use]
    pub fn new(job: String, code: ErrorCode, detail: String) -> Self {
        Self { job, code, detail }
    }
}
