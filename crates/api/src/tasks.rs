//! Tasks: the events that an application's code declares beside their handlers (S227, S251).

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, LIMITS_MAX, SERVER_EVENTS_MAX};
use crate::jobs::Priority;
use crate::limits::Limit;
use crate::triggers;

/// The body of `POST /v1/tasks/declare` and `/define`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `tasks`")]
#[non_exhaustive]
pub struct TasksRequest {
    /// Up to 1,024 tasks.
    #[serde(deserialize_with = "bounds::list::<_, _, SERVER_EVENTS_MAX>")]
    pub tasks: Vec<Task>,
    /// Only reports what would change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// Who declares the tasks. Without it, a declaration creates the missing events and applies only new, lower
    /// limits. A definition ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender: Option<TaskSender>,
}

/// The kind of process that declares tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TaskSender {
    /// A starting worker. Its changes apply unless newer code is running. It then registers with the response's
    /// `task_versions`.
    Worker,
    /// A process that only submits. It creates the missing events, without their schedules.
    Submitter,
}

/// What code declares of one event. An absent field is not declared, so a value that an admin gave it stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a task: an object")]
#[non_exhaustive]
pub struct Task {
    /// The event's id.
    pub name: String,
    /// The module of its function, if the task is named after that. A task of this name from another module is refused.
    pub module: Option<String>,
    /// Any text that changes with the names of the params that its code accepts (S252).
    pub signature: Option<String>,
    /// Its jobs that may run at once (S182).
    pub max: Option<u64>,
    /// A sliding rate, for which its jobs wait.
    pub rate: Option<TaskRate>,
    /// The rate's key, which other tasks can share. The default is `task:` and the name.
    pub key: Option<String>,
    /// The quota under which its jobs run.
    pub quota: Option<String>,
    /// Further limits.
    #[serde(default, deserialize_with = "bounds::list::<_, _, LIMITS_MAX>")]
    pub limits: Vec<Limit>,
    /// How often a failed job is retried.
    pub retries: Option<u64>,
    /// Seconds before the first retry; 10 by default.
    pub retry_delay_s: Option<u64>,
    /// The factor by which each further delay grows.
    pub retry_backoff: Option<u64>,
    /// Seconds after which an attempt is stopped.
    pub time_limit_s: Option<u64>,
    /// Up to eight cron expressions, or one as a string.
    #[serde(default, deserialize_with = "triggers::schedule")]
    #[schema(value_type = Option<Vec<String>>)]
    pub schedule: Option<Option<Vec<String>>>,
    /// The IANA time zone of the schedule.
    pub time_zone: Option<String>,
    /// The event that is told of its failures.
    pub notify: Option<String>,
    /// The default priority of its jobs.
    pub priority: Option<Priority>,
}

/// The rate of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with `count` and `per_seconds`"
)]
pub struct TaskRate {
    /// Maximum starts in any `per_seconds`.
    pub count: u64,
    /// The length of the window.
    pub per_seconds: u64,
}

/// What a request did to the events of its tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TasksResponse {
    /// In the order of the request.
    pub tasks: Vec<TaskChanges>,
    /// For humans: where an event differs from its task, or has none.
    pub warnings: Vec<String>,
    /// What a starting worker passes on in its registration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub task_versions: Vec<String>,
}

/// What a request did to one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TaskChanges {
    /// The event's id.
    pub name: String,
    /// Whether it changed.
    pub result: TaskResult,
    /// For humans, such as `max: 5 -> 3`.
    pub changes: Vec<String>,
}

/// Whether the event of a task changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum TaskResult {
    /// It did not exist.
    Created,
    /// It has changed.
    Updated,
    /// It is as it was.
    #[default]
    Unchanged,
}
