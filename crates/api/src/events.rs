//! Events, workflows and categories: the definitions from which jobs are submitted.
//!
//! Requests and responses use the same types. In a `PUT`, `revision` works like `If-Match`: the
//! write fails with `revision_conflict` if the definition has changed. A read-modify-write
//! therefore never overwrites a concurrent change. Without a revision, the write is unconditional.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, LIMITS_MAX, NODES_MAX, TARGETS_MAX};
use crate::condition::Condition;
use crate::integer;
use crate::jobs::{AbortReason, JobState, Priority};
use crate::limits::Limit;
use crate::params::Params;
use crate::pauses::PauseView;
use crate::query::{Consistency, PageQuery};
use crate::time::Timestamp;
use crate::triggers::{self, ScheduleStatus};
use crate::workflows::Runner;

/// A named job definition. A `PUT` replaces it, and absent fields take their defaults. The exceptions are
/// `schedule`, `time_zone`, `notify`, `owner` and `tenant`: an absent one
/// keeps its stored value, and `null` removes it. An absent `enabled` keeps its stored value too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an event: an object")]
#[serde(rename = "Event")]
#[schema(as = Event)]
#[non_exhaustive]
pub struct EventDefinition {
    /// The id. Optional in a `PUT`, where it must match the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// An event or a workflow.
    #[serde(default)]
    pub r#type: EventType,
    /// Whether it may be submitted (S10).
    #[serde(default = "enabled")]
    pub enabled: bool,
    /// The category that supplies the limit types that the event does not set (S7).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub category: Option<String>,
    /// Its limits, at most [`LIMITS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
    /// Workers and groups that may run its jobs, at most [`TARGETS_MAX`]. Empty means any (S18).
    #[serde(default, deserialize_with = "bounds::list::<_, _, TARGETS_MAX>")]
    pub targets: Vec<String>,
    /// How a worker is picked among the eligible ones (S18).
    #[serde(default)]
    pub algo: Algorithm,
    /// The default priority of its jobs (S19).
    #[serde(default)]
    pub priority: Priority,
    /// The default parameters of its jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
    /// The nodes of a workflow, at most [`NODES_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, NODES_MAX>"
    )]
    pub nodes: Vec<NodeDefinition>,
    /// Who submits a workflow's steps (S206). Defaults to `caller`, which responses omit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Runner>,
    /// With `run: cluster`, true counts each step in its node and run even if its event has a `job` limit, as
    /// xyOps does (S219). Defaults to false, which responses omit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub node_pools: bool,
    /// When a job's limits are resolved (S8).
    #[serde(default)]
    pub resolve_limits: ResolveLimits,
    /// An HTTP request that the leader sends before a started job is offered to its executor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_start: Option<StartAction>,
    /// The current revision. In a `PUT`, the expected revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// False drops the `rate` limits of all later sources, such as the category (S73). Defaults
    /// to true, which responses omit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherit_rates: Option<bool>,
    /// The quota under which its jobs run (S79).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// Seconds after which a job is aborted if it has not started; 0 means now or never (S88).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 0, { bounds::DURATION_S_MAX }>"
    )]
    pub queue_timeout_s: Option<u64>,
    /// Maximum starting and active jobs in all pools, on top of every other limit (S182).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional::<_, _, 1, { bounds::EVENT_JOBS_MAX }>"
    )]
    pub max: Option<u64>,
    /// Up to eight cron expressions, at whose times the cluster submits a job (S198). A request may give
    /// one as a string.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "triggers::schedule"
    )]
    #[schema(value_type = Option<Vec<String>>)]
    pub schedule: Option<Option<Vec<String>>>,
    /// The IANA time zone of the schedule. The default is UTC.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "triggers::nullable"
    )]
    #[schema(value_type = Option<String>)]
    pub time_zone: Option<Option<String>>,
    /// The event of which the cluster submits a job when one of this event's fails, or a scheduled run does
    /// not happen (S202).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "triggers::nullable"
    )]
    #[schema(value_type = Option<String>)]
    pub notify: Option<Option<String>>,
    /// The owner of this event's jobs that the cluster submits. Without one, only admins may cancel them (S201).
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "triggers::nullable"
    )]
    #[schema(value_type = Option<String>)]
    pub owner: Option<Option<String>>,
    /// The tenant of those jobs.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "triggers::nullable"
    )]
    #[schema(value_type = Option<String>)]
    pub tenant: Option<Option<String>>,
    /// Its jobs in `starting` and `active`. This and the next seven fields are returned only with
    /// `status=true`, and are ignored in a `PUT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u64>,
    /// Whether a worker has named it, so that workers without an event filter get its jobs only through
    /// targets (S218). Absent if not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dedicated: bool,
    /// Its jobs in `queued`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queued: Option<u64>,
    /// Its pause (S183).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseView>,
    /// The job that ended last (S185).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_result: Option<EventResult>,
    /// The last job that succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<EventResult>,
    /// The next runs of its schedule, and those that did not happen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule_status: Option<ScheduleStatus>,
    /// How many cases its `notify` target has yet to report, from any event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreported: Option<u64>,
    /// What holds up its jobs, and whether the last one failed (S214). Returned only with `condition=true`, and
    /// ignored in a `PUT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// Its likely mistakes, in the response to a `PUT` or to a `GET` of one event with `status=true`.
    /// Ignored in a request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl EventDefinition {
    /// Creates an enabled event without limits. In contrast, [`Default`] creates a disabled one.
    #[must_use]
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: Some(id.into()),
            enabled: true,
            ..Self::default()
        }
    }

    /// The cron expressions in `schedule`, if any.
    #[must_use]
    pub fn expressions(&self) -> &[String] {
        self.schedule
            .as_ref()
            .and_then(Option::as_deref)
            .unwrap_or_default()
    }

    /// Sets each absent field that a `PUT` would keep to `null`, so that the request replaces the whole event.
    pub fn remove_absent_fields(&mut self) {
        self.schedule.get_or_insert(None);
        for field in [
            &mut self.time_zone,
            &mut self.notify,
            &mut self.owner,
            &mut self.tenant,
        ] {
            field.get_or_insert(None);
        }
    }
}

/// The query of `GET` and `PUT /v1/events/{id}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EventQuery {
    /// Adds the event's status, such as `running`, `last_result` and `schedule_status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<bool>,
    /// Adds the event's `condition`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<bool>,
    /// The read consistency. Applies to reads only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The query of `GET /v1/events`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EventsQuery {
    /// The page size, 1 to [`crate::bounds::PAGE_ITEMS_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "integer::optional_text::<_, _, 1, { bounds::PAGE_ITEMS_MAX as u64 }>"
    )]
    pub limit: Option<u32>,
    /// Pagination cursor from the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The read consistency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Consistency>,
    /// Makes a follower redirect to the leader with 307 instead of forwarding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    /// Adds the event's status, such as `running`, `last_result` and `schedule_status`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<bool>,
    /// Adds the event's `condition`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<bool>,
}

impl From<PageQuery> for EventsQuery {
    fn from(page: PageQuery) -> Self {
        Self {
            limit: page.limit,
            after: page.after,
            consistency: page.consistency,
            redirect: page.redirect,
            status: None,
            condition: None,
        }
    }
}

/// How a job of an event ended. It is kept after the job itself has expired (S185).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct EventResult {
    /// The job's id. It changes if a later job takes it.
    pub job: String,
    /// Whether the job is no longer retained. Its id may then be another job's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expired: bool,
    /// `complete` or `aborted`.
    pub state: JobState,
    /// The exit code of a `complete` job; 0 is success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// Why an `aborted` job ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<AbortReason>,
    /// When its last attempt started. Absent if it never started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// When it ended.
    pub ended_at: Timestamp,
    /// The retries that it used.
    #[serde(default)]
    pub retries: u32,
}

/// The response to `GET /v1/events/{id}/results`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct EventResults {
    /// The last 20 results, newest first.
    pub items: Vec<EventResult>,
    /// The last success, which may be older than all of `items`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success: Option<EventResult>,
}

/// A node of a workflow: jobs submitted from it share a pool within one execution (S9).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a node: an object")]
#[serde(rename = "Node")]
#[schema(as = Node)]
#[non_exhaustive]
pub struct NodeDefinition {
    /// The id, unique within the workflow.
    pub id: String,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The default event for jobs submitted from this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<String>,
    /// Its limits (S7), at most [`LIMITS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
    /// The quota under which its jobs run (S79).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// Workers and groups that replace the targets of its steps' events (S237); at most [`TARGETS_MAX`].
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, TARGETS_MAX>"
    )]
    pub targets: Vec<String>,
    /// The nodes whose steps must succeed before this one's is submitted. Needs `run: cluster` (S206).
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "bounds::list::<_, _, NODES_MAX>"
    )]
    pub after: Vec<String>,
    /// Runs the step once those in `after` have ended, however they did. Needs `run: cluster` (S244).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub always: bool,
    /// Parameters of its step, merged into those of its event and the workflow. Needs `run: cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub params: Option<Params>,
}

impl NodeDefinition {
    /// Creates a node without an event or limits.
    #[must_use]
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            ..Self::default()
        }
    }
}

/// A category, which supplies the limit types that its events do not set (S7).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a category: an object")]
pub struct Category {
    /// The id. Optional in a `PUT`, where it must match the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// A display name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Its limits, at most [`LIMITS_MAX`].
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
    /// The current revision. In a `PUT`, the expected revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
}

/// An HTTP request that the leader sends when an attempt starts. The attempt cannot be offered or
/// confirmed until the request finishes.
///
/// The start has already been counted against the rate limits (S13). The request is a `POST` of the
/// offer and its `server`, with the job and attempt as its `Idempotency-Key`. Any 2xx status is a
/// success, and redirects are not followed. It is sent at least once for every offered attempt, and
/// again for the next attempt after a leader change or a start timeout (S15, S39). Its duration
/// counts toward `start_timeout`.
///
/// Anyone who can read the event can read the headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "a start action: an object with `url`"
)]
pub struct StartAction {
    /// The target, `http://HOST[:PORT]/PATH`, of at most 2,048 bytes.
    pub url: String,
    /// Up to 16 extra headers, with names and values of up to 1,024 bytes. Headers that fermata
    /// sets, such as `Idempotency-Key`, are not allowed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The timeout, 1 to 300 seconds. Capped at two thirds of `start_timeout_s`.
    #[serde(default = "action_timeout_s")]
    pub timeout_s: u64,
    /// What happens to the job if the request fails, times out or returns a non-2xx status.
    #[serde(default)]
    pub on_failure: OnFailure,
}

/// What happens to a job whose start action fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFailure {
    /// The job does not run. It completes with code 125 and the failure as its description. The
    /// start is refunded (S31), and the retry limit applies (S49).
    #[default]
    Abort,
    /// The job runs, and the leader logs the failure.
    Continue,
}

/// What a definition describes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EventType {
    /// A job that an executor runs.
    #[default]
    Event,
    /// A workflow, whose jobs are submitted from its nodes and whose executor is its caller.
    Workflow,
}

/// How a worker is picked among the eligible ones (S18).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Algorithm {
    /// The one with the fewest starting and active jobs, then by id.
    #[default]
    FewestJobs,
    /// The next id after the event's last pick.
    RoundRobin,
    /// The first by id.
    PreferFirst,
    /// The last by id.
    PreferLast,
    /// Pseudo-random, derived from the log position of the start.
    Random,
}

/// When a job's limits are resolved (S8).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResolveLimits {
    /// When it is submitted.
    #[default]
    Launch,
    /// When it first becomes due.
    FirstStart,
}

fn enabled() -> bool {
    true
}

fn action_timeout_s() -> u64 {
    5
}
