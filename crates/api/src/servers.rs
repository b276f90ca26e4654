//! Workers, which the API calls servers, and the protocol of their polls.
//!
//! A poll is a heartbeat, a report and a request for work. Workers poll continuously. The node
//! responds when it has an update, or after at most a third of `server_timeout` (S42).
//!
//! - A worker first sends `POST /v1/servers/{id}/register`. It then expires once it is gone (S77).
//! - Each worker process picks a new `incarnation`, such as its start time in Unix microseconds.
//!   The previous incarnation then gets `superseded`. While that one drains, the new one gets `standby`
//!   instead, and keeps polling.
//! - `launches` repeats every `starting` attempt that the worker does not hold, until it is
//!   confirmed. The worker reports an offer under `started`, and may execute it only once the
//!   result is `active` (S13).
//! - `holds` lists all attempts that the worker knows: offered, confirmed, running, or ended but
//!   unacknowledged. An `active` attempt that is missing from two consecutive polls ends as
//!   `server_lost`. A worker with concurrent polls sets `number`, so that a delayed poll ends
//!   nothing.
//! - The worker repeats `started` and `completed` reports until they have a result. The leader drops or
//!   shortens a completion's invalid details, and warns in its result.
//! - A worker with `run_ahead` may get offers with `ahead`, more than it has places for. It begins each once it has a
//!   free place, and otherwise lists it under `returned`.
//! - A worker that is shutting down sets `draining` in every poll and gets no more offers. `drain`
//!   in a response asks it to do so. Once it holds nothing, it sends `POST /v1/servers/{id}/leave`,
//!   so that the cluster need not wait for its lease to expire.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, GROUPS_MAX, POLL_ENTRIES_MAX, SERVER_EVENTS_MAX};
use crate::costs::reported_costs;
use crate::jobs::{JobState, LogPlace, Priority};
use crate::live::{OutputChunk, OutputRequest, ProgressReport};
use crate::params::{Params, ReportedValue};
use crate::problem::ErrorCode;
use crate::quotas::Throttled;
use crate::time::Timestamp;
use crate::{integer, object};

/// The code of an attempt that its worker interrupted and that exited with 0: `EX_TEMPFAIL` (S75).
pub const CODE_INTERRUPTED: u8 = 75;

/// The body of `PUT /v1/servers/{id}`. It replaces the whole definition; absent fields take their
/// defaults, except for `events`.
///
/// `revision` makes the write conditional, like `If-Match`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a server: an object")]
#[serde(rename = "ServerBody")]
#[schema(as = ServerBody)]
#[non_exhaustive]
pub struct ServerDefinition {
    /// The groups that targets can refer to, at most [`GROUPS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, GROUPS_MAX>")]
    pub groups: Vec<String>,
    /// The capacity in weight units, 1 to 100,000; absent if unlimited.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::WEIGHT_MAX }>"
    )]
    pub max_jobs: Option<u64>,
    /// Whether it takes new jobs.
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// The expected revision; 0 requires that the worker does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// It gets only the jobs of these events, at most 1,024 (S184). An admin and the worker each have a list,
    /// and only the events in both apply (S205). An empty list removes the sender's. Without this field,
    /// a worker's registration removes its list, and any other edit changes neither.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "event_filter"
    )]
    pub events: Option<Vec<String>>,
    /// The field of this name from the worker's declaration of its tasks (S251). A registration without it runs no tasks.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, SERVER_EVENTS_MAX>"
    )]
    pub task_versions: Vec<String>,
}

impl Default for ServerDefinition {
    /// Enabled, with no groups and unlimited capacity.
    fn default() -> Self {
        Self {
            groups: Vec::new(),
            max_jobs: None,
            enabled: enabled(),
            revision: None,
            events: None,
            task_versions: Vec::new(),
        }
    }
}

/// A worker in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "ServerView")]
#[schema(as = ServerView)]
#[non_exhaustive]
pub struct Server {
    /// The id.
    pub id: String,
    /// The groups.
    pub groups: Vec<String>,
    /// The capacity in weight units; absent if unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_jobs: Option<u64>,
    /// Whether it takes new jobs.
    pub enabled: bool,
    /// Increases with each edit of the definition.
    pub revision: u64,
    /// Whether its worker polls.
    pub online: bool,
    /// Whether its worker is finishing its jobs before leaving.
    #[serde(default)]
    pub draining: bool,
    /// The incarnation of its worker; absent before the first poll.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<u64>,
    /// Its jobs in `starting`.
    pub starting: u64,
    /// Its jobs in `active`.
    pub active: u64,
    /// The total weight of these jobs.
    pub weight: u64,
    /// When the current leader last received a poll. Absent if it has received none, or once the
    /// worker's jobs count as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_at: Option<Timestamp>,
    /// It gets only the jobs of these events; absent if it has no filter (S184). It is `["(none)"]` if
    /// the worker takes none of `admin_events`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
    /// The events to which an admin has limited it, if any (S205).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub admin_events: Vec<String>,
    /// How many attempts in a row its worker has failed under the current leader. Absent below 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<u64>,
}

/// A worker's heartbeat and long poll: the body of `POST /v1/servers/{id}/poll`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a poll: an object")]
#[serde(rename = "PollRequest")]
#[schema(as = PollRequest)]
#[non_exhaustive]
pub struct WorkerPoll {
    /// Identifies the worker process. It must differ from all earlier incarnations.
    pub incarnation: u64,
    /// A sequence number that increases in the order in which `holds` was collected. An
    /// out-of-order poll is not checked for missing attempts. Attempts confirmed under an earlier
    /// leader count as missing only after a full lease (`lease_ms`). A worker that numbers its
    /// polls must confirm only through `started`. One that does not must have only one poll in
    /// flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub number: Option<u64>,
    /// All attempts that the worker holds.
    #[serde(default, deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>")]
    pub holds: Vec<AttemptRef>,
    /// Attempts that it confirms.
    #[serde(default, deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>")]
    pub started: Vec<AttemptRef>,
    /// Attempts that have ended.
    #[serde(default, deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>")]
    pub completed: Vec<CompletedAttempt>,
    /// The maximum wait for an update, in milliseconds. Defaults to the node's maximum. A poll with
    /// `started` or `completed` does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// The `lease_ms` of the last response. Send it only when no other poll is in flight, since
    /// that one may return a different lease. After the timeouts are shortened, the cluster honors
    /// the longer lease until the worker acknowledges the new one here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// Whether the worker has stopped accepting jobs. Its unconfirmed attempts are requeued, and
    /// this incarnation gets no more offers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// If the worker is lost or restarts before it has reported its attempts, they are requeued without using a
    /// retry (S248). Send it in every poll, and only if the worker reports each declined retry in `no_retry` at once.
    /// Until the cluster's upgrade is complete, it needs `draining`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requeue: bool,
    /// Running attempts that decline a retry, so that they do not run again if the worker is lost. Each gets a
    /// result in the response's `no_retry` (S188).
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>"
    )]
    pub no_retry: Vec<AttemptRef>,
    /// Whether the worker cannot begin jobs for now, as while its event loop is blocked. Its unconfirmed
    /// attempts are requeued, and it counts as full until a poll omits this (S232). Ignored in a poll
    /// without `number`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub busy: bool,
    /// The worker can hold further jobs, if those in `completed` were short. It may then get offers with `ahead`, in this
    /// response and later ones (S253). Ignored in a poll without `number`, and with `draining` or `busy`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_ahead: bool,
    /// Active attempts that the worker has not begun and never will. It repeats them, here and in `holds`, until `stop` says
    /// that they are stale. Send it only if the last response had `places`.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>"
    )]
    pub returned: Vec<AttemptRef>,
    /// The answers to `follow`, and the last output of each completed attempt that was ever followed.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>"
    )]
    pub output: Vec<OutputChunk>,
    /// The progress of running attempts. Send it at most once a second.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, POLL_ENTRIES_MAX>"
    )]
    pub progress: Vec<ProgressReport>,
}

impl WorkerPoll {
    /// Creates a poll that holds and reports nothing.
    #[must_use]
    pub fn new(incarnation: u64) -> Self {
        Self {
            incarnation,
            ..Self::default()
        }
    }
}

/// The body of `POST /v1/servers/{id}/leave`. The worker goes offline immediately. Its `starting`
/// attempts are requeued, and its `active` ones count as lost (S248).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `incarnation`")]
#[non_exhaustive]
pub struct LeaveRequest {
    /// Identifies the worker process. It must differ from all earlier incarnations.
    pub incarnation: u64,
    /// The attempts that the worker has begun and not reported. With this list, any other attempt that was
    /// confirmed in advance is refunded and requeued (S238).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "held_attempts"
    )]
    pub holds: Option<Vec<AttemptRef>>,
}

impl LeaveRequest {
    /// Creates a request without `holds`.
    #[must_use]
    pub fn new(incarnation: u64) -> Self {
        let holds = None;
        Self { incarnation, holds }
    }
}

/// One attempt of one job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `job` and `attempt`")]
pub struct AttemptRef {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
}

/// The result of an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `job`, `attempt` and `code`"
)]
#[serde(rename = "Completion")]
#[schema(as = Completion)]
#[non_exhaustive]
pub struct CompletedAttempt {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The exit code; 0 is success.
    pub code: i32,
    /// A description of the result, at most [`bounds::DESCRIPTION_BYTES_MAX`] bytes, or 16 KiB if `code` is not 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The actual cost of the attempt, by unit or window id (S65).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "reported_costs"
    )]
    pub cost: BTreeMap<String, u64>,
    /// Reports that the attempt was throttled, which requeues the job (S67).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "object::optional_by_name"
    )]
    pub throttled: Option<Throttled>,
    /// The worker interrupted the attempt, for example to shut down. The job is requeued without
    /// using a retry, up to 10 times, unless its retry limit is 0. Otherwise it fails, with code 75
    /// instead of 0 (S75).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requeue: bool,
    /// False ends the job with this attempt: it is neither retried nor requeued (S188).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<bool>,
    /// The worker can begin another job at once. If this completion lets one start there, it is confirmed in the
    /// same commit and offered with `confirmed` (S238). Ignored in a poll
    /// without `number`, and with `draining` or `busy`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub take_next: bool,
    /// For how long the attempt took a place on the worker, in microseconds. `run_ahead` needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_us: Option<u64>,
    /// The handler returned normally without having noticed a stop. With code 0, the job then succeeds even if it
    /// was told to stop (S249). Ignored until the cluster's upgrade is complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub finished: bool,
    /// The worker's code cannot run this job, and has not begun it. The start is refunded, and the job waits for a worker with
    /// other `task_versions`. If none appears, the rest of this completion applies (S252).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsupported: bool,
    /// The job's value, which is kept if the attempt succeeds. One that is too large becomes a `value_error` (S239).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Params>)]
    pub value: Option<ReportedValue>,
    /// Why the executor cannot send the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_error: Option<String>,
    /// How many children the attempt has spawned. It fails if the cluster has another number (S240).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub children: Option<u32>,
}

impl CompletedAttempt {
    /// Reports that `attempt` of `job` exited with `code`.
    #[must_use]
    pub fn new(job: impl Into<String>, attempt: u32, code: i32) -> Self {
        Self {
            job: job.into(),
            attempt,
            code,
            ..Self::default()
        }
    }
}

/// The response to a poll. It renews the lease, counted from when the poll was sent (S41).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "PollAnswer")]
#[schema(as = PollAnswer)]
#[non_exhaustive]
pub struct PollResponse {
    /// Attempts that the worker must stop.
    #[serde(default)]
    pub stop: Vec<StopOrder>,
    /// A result for each confirmation, in the order of the request.
    #[serde(default)]
    pub started: Vec<AttemptResult>,
    /// A result for each completion, in the order of the request.
    #[serde(default)]
    pub completed: Vec<AttemptResult>,
    /// A result for each entry of `no_retry`, in the order of the request. Without an error, the cluster has stored it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub no_retry: Vec<AttemptResult>,
    /// The lease in milliseconds: `server_timeout` + `job_timeout`. Without a renewal, the worker
    /// must have stopped all jobs by then (S42).
    pub lease_ms: u64,
    /// Milliseconds without a poll after which the worker is offline.
    pub server_timeout_ms: u64,
    /// How many jobs the worker may run at once. Absent unless it may ask for `run_ahead`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<u32>,
    /// Asks the worker to stop accepting jobs, finish the running ones and leave.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drain: bool,
    /// The previous worker with this ID is still draining. This one gets jobs once that has left.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,
    /// Attempts that the worker does not hold, and that are `starting` or were confirmed in advance, in the order of
    /// their starts.
    #[serde(default)]
    pub launches: Vec<JobOffer>,
    /// Attempts whose output someone reads. The next poll answers in `output`. A worker may ignore this.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub follow: Vec<OutputRequest>,
}

/// An attempt that is offered to a worker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename = "Offer")]
#[schema(as = Offer)]
#[non_exhaustive]
pub struct JobOffer {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The committed start time.
    pub start_at: Timestamp,
    /// The exact start time in Unix microseconds, for verifying rate limits.
    pub start_at_us: i64,
    /// The log position of the start, higher than that of every earlier start in the cluster.
    pub start_index: LogPlace,
    /// The event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// The pool.
    pub pool: String,
    /// The priority.
    pub priority: Priority,
    /// The parameters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// The costs given at submission, by unit or window id (S62).
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub cost: BTreeMap<String, u64>,
    /// The tenant (S69).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// The due time, if a schedule submitted this job or the one that it reruns (S199).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// The time zone of that schedule, unless it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The due time in RFC 3339 with the offset of that zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at_local: Option<String>,
    /// For a step of a workflow with `run: cluster`, the id of its run, or of the first run that this repeats (S245).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_run: Option<String>,
    /// Whether it is a step that comes after others, whose results `GET /v1/jobs/{id}/steps` has.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_earlier_steps: bool,
    /// The attempt is active after `take_next` or `run_ahead`, and needs no confirmation. It is offered until a poll
    /// lists it, so the worker must not begin it twice, and must list it until its completion has a result. A worker that
    /// has begun to drain must ignore it (S238).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirmed: bool,
    /// The worker may begin it only while it has fewer other jobs than `places`, apart from those that wait in this way. It
    /// must return it after 250 ms, at a stop order, and at once without `confirmed` (S253).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    /// Code that is newer than this worker's may have submitted the job. The worker should then report it as `unsupported`,
    /// instead of ignoring a part of its params (S252).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_newer_code: bool,
}

/// The request body of a [`crate::events::StartAction`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartNotification {
    /// The attempt.
    #[serde(flatten)]
    pub offer: JobOffer,
    /// The worker; absent if the caller executes the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

impl StartNotification {
    /// Describes a started attempt.
    #[must_use]
    pub fn new(offer: JobOffer, server: Option<String>) -> Self {
        Self { offer, server }
    }
}

/// An attempt that must be stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StopOrder {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The reason, which also determines whether to report a completion.
    pub reason: StopReason,
}

/// Why an attempt must be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    /// The job was cancelled. It keeps its slot until the completion is reported (S48).
    Cancelled,
    /// The job exceeded its time limit. It keeps its slot until the completion is reported (S50).
    TimeLimit,
    /// The attempt was requeued, has ended or is unknown (S14). Do not report a completion.
    Stale,
}

/// The result of one confirmation, completion or declined retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AttemptResult {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The job's resulting state; absent if the job is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<JobState>,
    /// The error, if the report was rejected. After `stale_attempt`, `final` or `unknown_job` the
    /// attempt must not run. After any other error, repeat the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorCode>,
    /// The details of a completion that were invalid, and so were dropped or shortened.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn enabled() -> bool {
    true
}

fn held_attempts<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<AttemptRef>>, D::Error> {
    bounds::list::<_, _, POLL_ENTRIES_MAX>(from).map(Some)
}

fn event_filter<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Vec<String>>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Filter(
        #[serde(deserialize_with = "bounds::list::<_, _, SERVER_EVENTS_MAX>")] Vec<String>,
    );

    Ok(Option::<Filter>::deserialize(from)?.map(|Filter(events)| events))
}
