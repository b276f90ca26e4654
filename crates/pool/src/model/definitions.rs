//! What operators configure: events, categories, workers, settings and overrides.

use crate::model::limits::Limit;
use crate::model::time::Instant;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Maximum number of targets per event or submission.
pub const TARGETS_MAX: usize = 32;

/// Maximum number of groups per worker.
pub const GROUPS_MAX: usize = 16;

/// Maximum number of nodes per workflow.
pub const NODES_MAX: usize = 256;

/// Maximum number of workers.
pub const WORKERS_MAX: usize = 20_000;

/// Maximum number of events.
pub const EVENTS_MAX: usize = 100_000;

/// Maximum number of categories.
pub const CATEGORIES_MAX: usize = 10_000;

/// Maximum number of overrides.
pub const OVERRIDES_MAX: usize = 100_000;

/// Maximum length of a title or note, in bytes.
pub const TITLE_BYTES_MAX: usize = 256;

/// Maximum length of a start action's URL, in bytes.
pub const URL_BYTES_MAX: usize = 2_048;

/// Maximum number of headers per start action.
pub const HEADERS_MAX: usize = 16;

/// Maximum length of a header name or value, in bytes.
pub const HEADER_BYTES_MAX: usize = 1_024;

/// Maximum timeout of a start action, in seconds.
pub const ACTION_TIMEOUT_S_MAX: u64 = 300;

/// The type of an event.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum EventKind {
    /// An ordinary event.
    #[default]
    Event,
    /// A workflow. The caller executes its jobs and submits child jobs from them.
    Workflow,
}

/// The algorithm that selects among eligible workers (S18).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Algo {
    /// By number of starting and active jobs, then by id.
    #[default]
    FewestJobs,
    /// The next id after the event's last pick.
    RoundRobin,
    /// The first id.
    PreferFirst,
    /// The last id.
    PreferLast,
    /// Derived from the start's position in the log.
    Random,
}

/// When a job's limits are resolved (S8).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum ResolveLimits {
    /// At the submission.
    #[default]
    Submission,
    /// When the job first falls due.
    FirstStart,
}

/// What to do when a start action fails.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum OnFailure {
    /// End the job with [`CODE_NOT_BEGUN`](crate::command::CODE_NOT_BEGUN). It may be retried
    /// (S49).
    #[default]
    Abort,
    /// Ignore the failure.
    Continue,
}

/// A header of a start action's request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Header {
    /// Its name.
    pub name: Box<str>,
    /// Its value.
    pub value: Box<str>,
}

/// An HTTP request that the leader sends after starting a job and before delivering it (S13). The
/// state machine only stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StartAction {
    /// An `http://` URL of at most [`URL_BYTES_MAX`] bytes.
    pub url: Box<str>,
    /// Extra headers, at most [`HEADERS_MAX`].
    pub headers: Vec<Header>,
    /// The timeout in seconds, from 1 to [`ACTION_TIMEOUT_S_MAX`].
    pub timeout_s: u32,
    /// What to do if the request fails.
    pub on_failure: OnFailure,
}

/// A named template for jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Its id.
    pub id: Box<str>,
    /// A display name of at most [`TITLE_BYTES_MAX`] bytes.
    pub title: Box<str>,
    /// Whether this is a workflow.
    pub kind: EventKind,
    /// A disabled event rejects submissions. Waiting jobs are unaffected (S10).
    pub enabled: bool,
    /// Its category, if any.
    pub category: Option<Box<str>>,
    /// Second in precedence (S7).
    pub limits: Vec<Limit>,
    /// Worker ids and groups. Empty means any worker.
    pub targets: Vec<Box<str>>,
    /// How a worker is picked.
    pub algo: Algo,
    /// The default priority, from −100 to 100.
    pub priority: i8,
    /// The default parameters, as raw JSON.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
    /// The nodes of a workflow.
    pub nodes: Vec<Node>,
    /// When limits are resolved.
    pub resolve: ResolveLimits,
    /// The request to send before a started job is delivered.
    pub on_start: Option<Box<StartAction>>,
}

/// A node of a workflow.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Node {
    /// Its id, unique in the workflow.
    pub id: Box<str>,
    /// A display name of at most [`TITLE_BYTES_MAX`] bytes.
    pub title: Box<str>,
    /// The default event for jobs submitted from this node.
    pub event: Option<Box<str>>,
    /// Third in precedence (S7).
    pub limits: Vec<Limit>,
}

/// A group of events that inherit its limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Category {
    /// Its id.
    pub id: Box<str>,
    /// A display name of at most [`TITLE_BYTES_MAX`] bytes.
    pub title: Box<str>,
    /// Fourth in precedence (S7).
    pub limits: Vec<Limit>,
}

/// The configuration of a worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerDefinition {
    /// Its id.
    pub id: Arc<str>,
    /// Group names that jobs can target.
    pub groups: Vec<Box<str>>,
    /// Capacity in weight units, from 1 to 100,000. `None` means unlimited.
    pub max_jobs: Option<u32>,
    /// A disabled worker receives no new jobs.
    pub enabled: bool,
}

/// The cluster's settings (S51).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Limits of events, last in precedence (S7).
    pub universal_event_limits: Vec<Limit>,
    /// Limits of workflows, last in precedence (S7).
    pub universal_workflow_limits: Vec<Limit>,
    /// How long a start may go unconfirmed (S15).
    pub start_timeout_s: u32,
    /// Maximum number of start timeouts per job (S15).
    pub max_start_attempts: u32,
    /// Time without a heartbeat before a worker is offline (S42).
    pub server_timeout_s: u32,
    /// Additional time before an offline worker's active jobs are aborted (S42).
    pub job_timeout_s: u32,
    /// The default caller lease (S46).
    pub lease_s: u32,
    /// How long finished jobs are kept (S47).
    pub retention_s: u32,
    /// How many finished jobs are kept (S47).
    pub finished_max: u32,
    /// Maximum number of unfinished jobs (S47).
    pub unfinished_max: u32,
    /// Larger wall clock jumps are accepted only if a quorum agrees (S36).
    pub max_clock_step_s: u32,
    /// Maximum size of a job's parameters, in bytes (S11).
    pub params_bytes_max: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            universal_event_limits: Vec::new(),
            universal_workflow_limits: Vec::new(),
            start_timeout_s: 30,
            max_start_attempts: 3,
            server_timeout_s: 30,
            job_timeout_s: 120,
            lease_s: 30,
            retention_s: 3_600,
            finished_max: 1_000_000,
            unfinished_max: 2_000_000,
            max_clock_step_s: 5,
            params_bytes_max: 16_384,
        }
    }
}

impl Settings {
    /// Time without a heartbeat before a worker's active jobs are aborted (S42).
    pub(crate) fn worker_lease_s(&self) -> u64 {
        u64::from(self.server_timeout_s) + u64::from(self.job_timeout_s)
    }
}

/// An operator's replacement for a scope's limits (S33). At least one of `count`, `window_s` and
/// `amount` is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Override {
    /// Replaces the rate and burst. 0 blocks every job that uses the rate.
    pub count: Option<u32>,
    /// Replaces the window length, in seconds.
    pub window_s: Option<u32>,
    /// Replaces the concurrency limit. 0 blocks every job in the pool.
    pub amount: Option<u32>,
    /// When the override expires.
    pub expires_at: Option<Instant>,
    /// Why it was set, at most [`TITLE_BYTES_MAX`].
    pub note: Box<str>,
}
