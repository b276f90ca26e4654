//! The records of a run that uses costs, backoff or tenants.

use std::collections::BTreeMap;

use crate::record::{LogPlace, SubmissionPlace};

/// Everything that was recorded. The lists may be in any order.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The expected rates, by window ID.
    pub quotas: BTreeMap<String, Quota>,
    /// Every job whose submission was sent, by ID.
    pub jobs: BTreeMap<String, Job>,
    /// The starts that were observed. Some may be missing.
    pub starts: Vec<Start>,
    /// Every completion that was sent, by job and attempt. Repeats must carry the same report.
    pub completions: BTreeMap<(String, u32), Completion>,
    /// The takes that were granted.
    pub takes: Vec<Take>,
    /// The backoffs that were acknowledged.
    pub backoffs: Vec<Backoff>,
    /// Every request to clear a backoff that was sent.
    pub clears: Vec<Clear>,
}

/// Inclusive bounds on the timestamp of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// Any timestamp that was committed before the command was first sent.
    pub earliest_us: i64,
    /// A timestamp of the state after the command, or `i64::MAX` if the outcome is unknown.
    pub latest_us: i64,
}

impl Span {
    /// The span between two timestamps.
    #[must_use]
    pub const fn new(earliest_us: i64, latest_us: i64) -> Self {
        Self {
            earliest_us,
            latest_us,
        }
    }

    /// An exact timestamp.
    #[must_use]
    pub const fn at(at_us: i64) -> Self {
        Self::new(at_us, at_us)
    }

    /// A command that may take effect at any later time, or never.
    #[must_use]
    pub const fn since(earliest_us: i64) -> Self {
        Self::new(earliest_us, i64::MAX)
    }

    pub(super) fn overlaps(self, other: Self) -> bool {
        self.earliest_us <= other.latest_us && other.earliest_us <= self.latest_us
    }
}

/// The rate of a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// Units per window.
    pub count: u64,
    /// The window's length in seconds.
    pub window_s: u32,
    /// The algorithm.
    pub style: Style,
}

/// A rate algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Fixed windows aligned to UTC (S25).
    Fixed,
    /// A sliding window (S27).
    Sliding,
    /// A token bucket (S28).
    TokenBucket {
        /// Its capacity.
        burst: u64,
    },
}

/// A job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// Its pool's ID.
    pub pool: String,
    /// Its tenant.
    pub tenant: Option<String>,
    /// Its priority, highest first.
    pub priority: i8,
    /// Its cost in every window that it uses, including costs of 1.
    pub costs: BTreeMap<String, u64>,
    /// The amount of its retry limit.
    pub retries: u32,
    /// Its job number and exact timestamp, if they were read.
    pub submitted: Option<SubmissionPlace>,
    /// Its end, if that was read.
    pub end: Option<JobEnd>,
}

/// The end of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobEnd {
    /// How often it started.
    pub attempts: u32,
    /// When it ended.
    pub at_us: i64,
}

/// A committed start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The job.
    pub job: String,
    /// The attempt, from 1.
    pub attempt: u32,
    /// Its timestamp.
    pub at_us: i64,
    /// Its position in the log.
    pub place: LogPlace,
    /// Whether it is known to have become active. Otherwise it may have been refunded (S31).
    pub is_confirmed: bool,
}

/// The completion of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    /// When it took effect.
    pub when: Span,
    /// The exit code.
    pub code: i32,
    /// The actual costs that it reported, by window ID.
    pub costs: BTreeMap<String, u64>,
    /// The throttle that it reported.
    pub throttle: Option<Throttle>,
    /// What it did to the job. `None` if that is unknown or the job was aborted.
    pub disposition: Option<Disposition>,
}

/// What a completion did to its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// The job is complete.
    Complete,
    /// The job is delayed for a retry (S49).
    Retried,
    /// The job returned to its queue (S67).
    Requeued,
}

/// A report that an attempt was throttled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Throttle {
    /// The length of the backoff.
    pub retry_after_s: u32,
    /// The window that it named.
    pub window: Option<String>,
}

/// A granted take (S72).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Take {
    /// The bucket's ID.
    pub window: String,
    /// The units taken.
    pub cost: u64,
    /// When it took effect.
    pub when: Span,
}

/// An acknowledged backoff (S66).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The pool's or bucket's ID.
    pub window: String,
    /// Its length.
    pub for_s: u32,
    /// When it took effect.
    pub when: Span,
}

/// A request to clear a backoff.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clear {
    /// The pool's or bucket's ID.
    pub window: String,
    /// When it took effect.
    pub when: Span,
}

pub(super) fn seconds_to_us(seconds: u32) -> i64 {
    i64::from(seconds) * 1_000_000
}
