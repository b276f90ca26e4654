//! The released forms of servers, polls and offers.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::list;
use crate::bounds::{self, GROUPS_MAX, POLL_ENTRIES_MAX};
use crate::integer;
use crate::jobs::{LogPlace, Priority};
use crate::params::Params;
use crate::servers::{
    AttemptRef, AttemptResult, CompletedAttempt, JobOffer, PollResponse, Server, ServerDefinition,
    StartNotification, StopOrder, WorkerPoll,
};
use crate::time::Timestamp;

/// The body of `PUT /v1/servers/{id}`. It replaces the whole definition; absent fields take their
/// defaults.
///
/// `revision` makes the write conditional, like `If-Match`.
///
/// Superseded by [`ServerDefinition`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a server: an object")]
pub struct ServerBody {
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
    /// The expected revision; 0 requires that the server does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

impl Default for ServerBody {
    /// Enabled, with no groups and unlimited capacity.
    fn default() -> Self {
        Self {
            groups: Vec::new(),
            max_jobs: None,
            enabled: enabled(),
            revision: None,
        }
    }
}

/// A server in a response.
///
/// Superseded by [`Server`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServerView {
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
    /// server's jobs count as lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_at: Option<Timestamp>,
}

/// A worker's heartbeat and long poll: the body of `POST /v1/servers/{id}/poll`.
///
/// Superseded by [`WorkerPoll`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a poll: an object")]
pub struct PollRequest {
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
    pub completed: Vec<Completion>,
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
}

/// The result of an attempt.
///
/// Superseded by [`CompletedAttempt`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `job`, `attempt` and `code`"
)]
pub struct Completion {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The exit code; 0 is success.
    pub code: i32,
    /// A description of the result, at most [`bounds::DESCRIPTION_BYTES_MAX`] bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

/// The response to a poll. It renews the lease, counted from when the poll was sent (S41).
///
/// Superseded by [`PollResponse`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PollAnswer {
    /// Attempts in `starting` that the worker does not hold.
    #[serde(default)]
    pub launches: Vec<Offer>,
    /// Attempts that the worker must stop.
    #[serde(default)]
    pub stop: Vec<StopOrder>,
    /// A result for each confirmation, in the order of the request.
    #[serde(default)]
    pub started: Vec<AttemptResult>,
    /// A result for each completion, in the order of the request.
    #[serde(default)]
    pub completed: Vec<AttemptResult>,
    /// The lease in milliseconds: `server_timeout` + `job_timeout`. Without a renewal, the worker
    /// must have stopped all jobs by then (S42).
    pub lease_ms: u64,
    /// Milliseconds without a poll after which the server is offline.
    pub server_timeout_ms: u64,
    /// Asks the worker to stop accepting jobs, finish the running ones and leave.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drain: bool,
}

/// An attempt that is offered to a worker.
///
/// Superseded by [`JobOffer`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Offer {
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
}

/// The request body of a [`crate::events::StartAction`].
///
/// Superseded by [`StartNotification`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StartNotice {
    /// The attempt.
    #[serde(flatten)]
    pub offer: Offer,
    /// The server; absent if the caller executes the job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}

fn enabled() -> bool {
    true
}

convert!(ServerBody <=> ServerDefinition { groups, max_jobs, enabled, revision });
convert!(ServerView <=> Server {
    id, groups, max_jobs, enabled, revision, online, draining, incarnation, starting, active,
    weight, seen_at,
});
convert!(PollRequest <=> WorkerPoll {
    incarnation, number, holds, started, completed: list, wait_ms, lease_ms, draining,
});
convert!(Completion <=> CompletedAttempt { job, attempt, code, description });
convert!(PollAnswer <=> PollResponse {
    launches: list, stop, started, completed, lease_ms, server_timeout_ms, drain,
});
convert!(Offer <=> JobOffer {
    job, attempt, start_at, start_at_us, start_index, event, pool, priority, params,
});
convert!(StartNotice <=> StartNotification { offer: Into::into, server });
