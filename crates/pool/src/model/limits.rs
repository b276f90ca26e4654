//! Declared limits and their validation (S6).
//!
//! [`validate`] runs in the HTTP server and again when a command is applied, so invalid limits are
//! never stored. [`crate::job_spec`] resolves precedence.
//!
//! Numbers are `u64` despite their small bounds, so that errors can quote out-of-range values.

use crate::model::id::check_key;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};

/// Maximum concurrency or queue limit.
pub const AMOUNT_MAX: u64 = 10_000_000;

/// Maximum rate, burst or cost.
pub const COUNT_MAX: u64 = 1_000_000_000_000;

/// Maximum rate or burst in format 1.
pub const RATE_MAX: u64 = 1_000_000;

/// Maximum rate of a sliding window in format 1, and the units that are timed exactly (S63).
pub const SLIDING_RATE_MAX: u64 = 100_000;

/// Maximum window length in seconds: seven days.
pub const WINDOW_S_MAX: u64 = 604_800;

/// Maximum job weight or worker capacity.
pub const WEIGHT_MAX: u64 = 100_000;

/// Maximum duration in seconds: 366 days.
pub const DURATION_S_MAX: u64 = 366 * 86_400;

/// Maximum number of limits per list and per job, apart from a quota.
pub const LIMITS_MAX: usize = 16;

/// Maximum number of retries (S49).
pub const RETRIES_MAX: u64 = 10_000;

/// Maximum backoff factor (S49).
pub const BACKOFF_MAX: u64 = 10;

/// Maximum retry delay after backoff, in seconds (S49).
pub const RETRY_DELAY_S_MAX: u64 = 86_400;

/// The rate limiting algorithm (S24–S28).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Style {
    /// A counter that resets at clock boundaries.
    #[default]
    Fixed,
    /// A limit on the starts in any rolling window.
    Sliding,
    /// A steady refill rate with a burst capacity.
    TokenBucket,
}

/// The time zone of a fixed window's boundaries (S24, S25).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum Align {
    /// The leader's time zone.
    #[default]
    Local,
    /// Unix time.
    Utc,
}

/// What to do with a job when a rate is exhausted (S16).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Mode {
    /// Queue the job, even without a queue limit.
    Wait,
    /// Abort the job as `rate_limited`.
    Skip,
}

/// One declared limit (S1).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Limit {
    /// Disabled limits are ignored.
    pub enabled: bool,
    /// The type and its settings.
    pub kind: LimitKind,
}

/// The types of limits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum LimitKind {
    /// Concurrency and the pool's rate (S2).
    Job(JobLimit),
    /// Queue length (S4).
    Queue(QueueLimit),
    /// A named rate bucket (S5).
    Rate(RateLimit),
    /// How long a job may be active (S50).
    Time(TimeLimit),
    /// The retry policy (S49).
    Retry(RetryLimit),
    /// The quota that the job runs under (S79). Since format 3.
    Quota(QuotaLimit),
}

impl Limit {
    /// The limit that names a quota.
    #[must_use]
    pub fn quota(name: &str) -> Limit {
        Limit::of_quota(name, false)
    }

    pub(crate) fn of_quota(name: &str, is_take: bool) -> Limit {
        let name = name.into();
        Limit {
            enabled: true,
            kind: LimitKind::Quota(QuotaLimit { name, is_take }),
        }
    }

    /// The quota that this limit names, if it is enabled.
    #[must_use]
    pub fn quota_name(&self) -> Option<&str> {
        match &self.kind {
            LimitKind::Quota(quota) if self.enabled => Some(&quota.name),
            _ => None,
        }
    }

    /// The capacity key of an enabled `job` limit.
    pub(crate) fn cap_key(&self) -> Option<&str> {
        match &self.kind {
            LimitKind::Job(job) if self.enabled => {
                job.cap_key.as_deref().filter(|it| !it.is_empty())
            }
            _ => None,
        }
    }

    /// Whether this limit has a capacity key other than the quota that `other` names (S79).
    pub(crate) fn displaces(&self, other: &Limit) -> bool {
        let keys = other.quota_name().zip(self.cap_key());
        keys.is_some_and(|(quota, key)| quota != key)
    }
}

impl LimitKind {
    /// Whether the limits have the same type and, for rates, key. Only one of them can apply (S6,
    /// S7).
    pub(crate) fn is_same_type(&self, other: &LimitKind) -> bool {
        match (self, other) {
            (LimitKind::Rate(one), LimitKind::Rate(two)) => one.key == two.key,
            (one, two) => core::mem::discriminant(one) == core::mem::discriminant(two),
        }
    }

    /// The field, value and bound of a count that is too large for format 1.
    #[must_use]
    pub fn large_count(&self) -> Option<(&'static str, u64, u64)> {
        let (field, count, style, burst) = match self {
            LimitKind::Job(job) => ("rate", job.rate, job.style, job.burst),
            LimitKind::Rate(rate) => ("count", rate.count, rate.style, rate.burst),
            _ => return None,
        };
        let most = match style {
            Some(Style::Sliding) => SLIDING_RATE_MAX,
            _ => RATE_MAX,
        };
        let counts = [
            (field, count, most),
            ("burst", burst.unwrap_or(0), RATE_MAX),
        ];
        counts.into_iter().find(|(_, count, most)| count > most)
    }
}

/// `{"type": "job"}`: concurrency, the pool's rate, and the job's weight (S2).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobLimit {
    /// Maximum starting and active jobs in the pool; 0 means unlimited.
    pub amount: u64,
    /// Maximum starts per window; 0 means unlimited.
    pub rate: u64,
    /// The window in seconds. Required if `rate` is set.
    pub window: Option<u64>,
    /// Jobs with the same key share a pool. An empty key is ignored.
    pub cap_key: Option<Box<str>>,
    /// Defaults to `fixed`.
    pub style: Option<Style>,
    /// For `fixed` only. Defaults to `local`.
    pub align: Option<Align>,
    /// For `token_bucket` only. Defaults to `rate`.
    pub burst: Option<u64>,
    /// If unset, the queue limit decides whether a blocked job waits.
    pub mode: Option<Mode>,
    /// Capacity units used on the worker. Defaults to 1.
    pub weight: Option<u64>,
}

/// `{"type": "queue"}`: the maximum number of queued jobs in a pool (S4).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueueLimit {
    /// The queue length; 0 is the same as having no queue limit.
    pub amount: u64,
}

/// `{"type": "rate"}`: the bucket `rate:KEY`, shared by all jobs with that key (S5).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RateLimit {
    /// The bucket's key.
    pub key: Box<str>,
    /// Maximum starts per window, at least 1.
    pub count: u64,
    /// The window in seconds.
    pub per_seconds: u64,
    /// Defaults to `fixed`.
    pub style: Option<Style>,
    /// For `token_bucket` only. Defaults to `count`.
    pub burst: Option<u64>,
    /// Defaults to `skip`.
    pub mode: Option<Mode>,
}

/// `{"type": "time"}`: stops a job that has been active for too long (S50).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TimeLimit {
    /// In seconds.
    pub duration: u64,
}

/// `{"type": "retry"}`: retries a failed job (S49).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RetryLimit {
    /// Maximum number of retries.
    pub amount: u64,
    /// The delay in seconds before the first retry.
    pub duration: u64,
    /// The delay multiplier per retry, from 1 to 10. Defaults to 1.
    pub backoff: Option<u64>,
}

/// The `quota` of a submission, event or workflow node (S79).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuotaLimit {
    /// The quota.
    pub name: Box<str>,
    /// Set only in the spec of a take or charge that is kept like a job (S86).
    pub(crate) is_take: bool,
}

/// A validation error (S6).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvalidField {
    /// The field's path, such as `limits[1].window`.
    pub field: String,
    /// The rejected value.
    pub given: String,
    /// A description of the valid values.
    pub allowed: String,
}

impl fmt::Display for InvalidField {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "invalid {}: got {}, expected {}",
            self.field, self.given, self.allowed
        )
    }
}

impl core::error::Error for InvalidField {}

impl InvalidField {
    /// Creates an error for `field`.
    pub fn new(
        field: impl Into<String>,
        given: impl fmt::Display,
        allowed: impl Into<String>,
    ) -> Self {
        InvalidField {
            field: field.into(),
            given: format!("{given}"),
            allowed: allowed.into(),
        }
    }

    /// Prefixes the path: `limits[0]` under `nodes[2]` becomes `nodes[2].limits[0]`.
    #[must_use]
    pub fn under(mut self, outer: &str) -> Self {
        self.field = format!("{outer}.{}", self.field);
        self
    }
}

/// Checks that a number is in `least..=most`.
pub(crate) fn within(field: &str, given: u64, least: u64, most: u64) -> Result<(), InvalidField> {
    if (least..=most).contains(&given) {
        Ok(())
    } else {
        Err(InvalidField::new(
            field,
            given,
            format!("{least} to {most}"),
        ))
    }
}

/// Checks a list of limits for ranges, combinations and enabled duplicates (S2–S6, S49, S50).
/// `path` names the list in errors.
///
/// # Errors
/// Returns the first invalid field.
pub fn validate(path: &str, limits: &[Limit]) -> Result<(), InvalidField> {
    let count = limits.len() - usize::from(limits.iter().any(|it| it.quota_name().is_some()));
    if count > LIMITS_MAX {
        let allowed = format!("at most {LIMITS_MAX} limits");
        return Err(InvalidField::new(path, format!("{count} limits"), allowed));
    }
    for (position, limit) in limits.iter().enumerate() {
        match &limit.kind {
            LimitKind::Job(job) => validate_job(job),
            LimitKind::Queue(queue) => within("amount", queue.amount, 0, AMOUNT_MAX),
            LimitKind::Rate(rate) => validate_rate(rate),
            LimitKind::Time(time) => within("duration", time.duration, 1, DURATION_S_MAX),
            LimitKind::Retry(retry) => validate_retry(retry),
            // Requests give the quota beside the list.
            LimitKind::Quota(quota) => {
                validate_quota(quota, limit, limits)?;
                Ok(())
            }
        }
        .map_err(|error| error.under(&format!("{path}[{position}]")))?;
        if limit.enabled {
            reject_duplicates(path, &limits[..position], position, limit)?;
        }
    }
    Ok(())
}

fn reject_duplicates(
    path: &str,
    earlier: &[Limit],
    position: usize,
    limit: &Limit,
) -> Result<(), InvalidField> {
    let duplicate = earlier
        .iter()
        .position(|other| other.enabled && other.kind.is_same_type(&limit.kind));
    match duplicate {
        None => Ok(()),
        Some(first) => Err(InvalidField::new(
            format!("{path}[{position}]"),
            format!("a duplicate of {path}[{first}]"),
            "one enabled limit per type (per key for rate limits)",
        )),
    }
}

fn validate_quota(quota: &QuotaLimit, limit: &Limit, limits: &[Limit]) -> Result<(), InvalidField> {
    check_key("quota", &quota.name)?;
    if quota.is_take {
        return Err(InvalidField::new("quota", "a take", "a name"));
    }
    let conflict = limits.iter().find(|other| other.displaces(limit));
    match conflict.and_then(Limit::cap_key) {
        Some(key) => {
            let allowed = format!("{key:?}, the cap_key of the job limit");
            Err(InvalidField::new(
                "quota",
                format!("{:?}", quota.name),
                allowed,
            ))
        }
        None => Ok(()),
    }
}

fn validate_job(job: &JobLimit) -> Result<(), InvalidField> {
    within("amount", job.amount, 0, AMOUNT_MAX)?;
    within("weight", job.weight.unwrap_or(1), 1, WEIGHT_MAX)?;
    if let Some(key) = job.cap_key.as_deref().filter(|key| !key.is_empty()) {
        check_key("cap_key", key)?;
    }
    let style = job.style.unwrap_or_default();
    validate_size("rate", job.rate, 0, "window", job.window, style, job.burst)?;
    if style != Style::Fixed && job.align.is_some() {
        return Err(InvalidField::new(
            "align",
            "a value",
            "no value unless style is fixed",
        ));
    }
    let local = style == Style::Fixed && job.align.unwrap_or_default() == Align::Local;
    match job.window {
        None if job.rate > 0 => Err(InvalidField::new(
            "window",
            "no value",
            "a window in seconds when rate is set",
        )),
        Some(window) if local && !matches!(window, 1 | 60 | 3_600 | 86_400) => {
            let allowed = "1, 60, 3600 or 86400 (or 1 to 604800 with align utc)";
            Err(InvalidField::new("window", window, allowed))
        }
        _ => Ok(()),
    }
}

pub(crate) fn validate_rate(rate: &RateLimit) -> Result<(), InvalidField> {
    check_key("key", &rate.key)?;
    let style = rate.style.unwrap_or_default();
    validate_size(
        "count",
        rate.count,
        1,
        "per_seconds",
        Some(rate.per_seconds),
        style,
        rate.burst,
    )
}

pub(crate) fn validate_size(
    rate_field: &str,
    rate: u64,
    least: u64,
    window_field: &str,
    window: Option<u64>,
    style: Style,
    burst: Option<u64>,
) -> Result<(), InvalidField> {
    within(rate_field, rate, least, COUNT_MAX)?;
    if let Some(window) = window {
        within(window_field, window, 1, WINDOW_S_MAX)?;
    }
    match burst {
        Some(burst) if style == Style::TokenBucket => within("burst", burst, 1, COUNT_MAX),
        Some(burst) => Err(InvalidField::new(
            "burst",
            burst,
            "no value unless style is token_bucket",
        )),
        None => Ok(()),
    }
}

fn validate_retry(retry: &RetryLimit) -> Result<(), InvalidField> {
    within("amount", retry.amount, 0, RETRIES_MAX)?;
    within("duration", retry.duration, 0, DURATION_S_MAX)?;
    within("backoff", retry.backoff.unwrap_or(1), 1, BACKOFF_MAX)
}
