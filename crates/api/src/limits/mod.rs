//! Limits on submissions, events, workflow nodes, categories and settings (S1–S5, S49, S50).
//!
//! A limit is a JSON object with a `type`. Fields of other types are rejected. Numbers are `u64`
//! regardless of their allowed range (S3), so that the pool can quote an out-of-range value.

mod parse;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::parse::{AnyLimit, LimitType};

/// The delay of a retry, in seconds, where a task or `fermata event set` names none.
pub const RETRY_DELAY_S_DEFAULT: u64 = 10;

/// One limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case", try_from = "AnyLimit")]
pub enum Limit {
    /// Concurrency and start rate of the job's pool.
    Job(JobLimit),
    /// The length of the pool's queue.
    Queue(QueueLimit),
    /// A rate bucket that jobs of any pool share by its key.
    Rate(RateLimit),
    /// How long a job may be active.
    Time(TimeLimit),
    /// How often a failed job is retried.
    Retry(RetryLimit),
}

impl Limit {
    /// The JSON fields of the named limit type, besides `type` and `enabled`; `None` if unknown.
    #[must_use]
    pub fn fields_of(type_name: &str) -> Option<&'static [&'static str]> {
        serde_json::from_value(type_name.into())
            .ok()
            .map(LimitType::fields)
    }
}

/// The `job` limit (S2): a pool's concurrency and start rate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct JobLimit {
    /// A disabled limit is ignored. Defaults to true.
    pub enabled: bool,
    /// Maximum `starting` and `active` jobs in the pool; 0 means unlimited.
    pub amount: u64,
    /// Maximum starts per window; 0 means unlimited.
    pub rate: u64,
    /// The window length in seconds. Required with a rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<u64>,
    /// The capacity key. Jobs with the same key share a pool across events. Empty means none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cap_key: Option<String>,
    /// The rate limit algorithm; `fixed` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Where fixed windows begin; `local` by default. For `fixed` only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub align: Option<Align>,
    /// Capacity of a token bucket; the rate by default. For `token_bucket` only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
    /// What happens to a job when the rate is exhausted. By default the queue limit decides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
    /// Capacity units that one job takes on its worker; 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u64>,
}

/// The `queue` limit (S4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct QueueLimit {
    /// A disabled limit is ignored. Defaults to true.
    pub enabled: bool,
    /// Maximum `queued` jobs in the pool; 0 is the same as omitting the limit.
    pub amount: u64,
}

/// The `rate` limit (S5): a bucket of its own, `rate:KEY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct RateLimit {
    /// A disabled limit is ignored. Defaults to true.
    pub enabled: bool,
    /// The bucket's name.
    pub key: String,
    /// Maximum starts per window, at least 1.
    pub count: u64,
    /// Length of the window in seconds.
    pub per_seconds: u64,
    /// The rate limit algorithm; `fixed`, aligned to UTC, by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Capacity of a token bucket; the count by default. For `token_bucket` only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
    /// What happens to a job when the bucket is exhausted; `skip` by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<Mode>,
}

/// The `time` limit (S50).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct TimeLimit {
    /// A disabled limit is ignored. Defaults to true.
    pub enabled: bool,
    /// How long a job may be `active`, in seconds.
    pub duration: u64,
}

/// The `retry` limit (S49).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct RetryLimit {
    /// A disabled limit is ignored. Defaults to true.
    pub enabled: bool,
    /// Maximum retries after the first attempt that failed.
    pub amount: u64,
    /// Delay before a retry, in seconds.
    pub duration: u64,
    /// Factor by which the delay grows with each retry, 1 to 10; 1 by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff: Option<u64>,
}

impl JobLimit {
    /// Limits a pool to `amount` concurrent jobs; 0 means unlimited. Set other options with the
    /// `with_` methods or as fields:
    ///
    /// ```
    /// use fermata_api::limits::{JobLimit, Mode};
    ///
    /// let limit = JobLimit {
    ///     mode: Some(Mode::Skip),
    ///     ..JobLimit::new(5).with_rate(100, 60).with_cap_key("salesforce")
    /// };
    /// ```
    #[must_use]
    pub fn new(amount: u64) -> Self {
        Self {
            enabled: true,
            amount,
            rate: 0,
            window: None,
            cap_key: None,
            style: None,
            align: None,
            burst: None,
            mode: None,
            weight: None,
        }
    }

    /// Allows at most `rate` starts per `window_s` seconds.
    #[must_use]
    pub fn with_rate(self, rate: u64, window_s: u64) -> Self {
        Self {
            rate,
            window: Some(window_s),
            ..self
        }
    }

    /// Sets the capacity key. Jobs with the same key share a pool across events.
    #[must_use]
    pub fn with_cap_key(self, key: impl Into<String>) -> Self {
        Self {
            cap_key: Some(key.into()),
            ..self
        }
    }
}

impl QueueLimit {
    /// Lets up to `amount` jobs queue; 0 is the same as omitting the limit.
    #[must_use]
    pub fn new(amount: u64) -> Self {
        Self {
            enabled: true,
            amount,
        }
    }
}

impl RateLimit {
    /// Allows `count` starts every `per_seconds` seconds across all jobs with this key.
    #[must_use]
    pub fn new(key: impl Into<String>, count: u64, per_seconds: u64) -> Self {
        Self {
            enabled: true,
            key: key.into(),
            count,
            per_seconds,
            style: None,
            burst: None,
            mode: None,
        }
    }
}

impl TimeLimit {
    /// Limits a job's active time to `duration_s` seconds.
    #[must_use]
    pub fn new(duration_s: u64) -> Self {
        Self {
            enabled: true,
            duration: duration_s,
        }
    }
}

impl RetryLimit {
    /// Retries a failed job up to `amount` times, after `duration_s` seconds each.
    #[must_use]
    pub fn new(amount: u64, duration_s: u64) -> Self {
        Self {
            enabled: true,
            amount,
            duration: duration_s,
            backoff: None,
        }
    }
}

impl From<JobLimit> for Limit {
    fn from(limit: JobLimit) -> Self {
        Self::Job(limit)
    }
}

impl From<QueueLimit> for Limit {
    fn from(limit: QueueLimit) -> Self {
        Self::Queue(limit)
    }
}

impl From<RateLimit> for Limit {
    fn from(limit: RateLimit) -> Self {
        Self::Rate(limit)
    }
}

impl From<TimeLimit> for Limit {
    fn from(limit: TimeLimit) -> Self {
        Self::Time(limit)
    }
}

impl From<RetryLimit> for Limit {
    fn from(limit: RetryLimit) -> Self {
        Self::Retry(limit)
    }
}

/// A rate limit algorithm (S2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Style {
    /// Windows with fixed boundaries (S24, S25).
    #[default]
    Fixed,
    /// A sliding window (S27).
    Sliding,
    /// Tokens that refill continuously (S28).
    TokenBucket,
}

/// Where fixed windows begin (S24, S25).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Align {
    /// At the second, minute, hour or midnight in the leader's time zone.
    Local,
    /// At multiples of the length in Unix time.
    Utc,
}

/// What happens to a job when a rate limit is exhausted (S16).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// It waits in the queue.
    Wait,
    /// It is aborted.
    Skip,
}

/// Where a job's limit came from (S7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitSource {
    /// The submission request.
    Launch,
    /// The event.
    Event,
    /// The workflow node from which the job was submitted.
    Node,
    /// The event's category.
    Category,
    /// The cluster's universal settings.
    Universal,
}

/// A limit of a job, with its source (S7).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SourcedLimit {
    /// Where the limit was defined.
    pub source: LimitSource,
    /// The limit.
    pub limit: Limit,
}
