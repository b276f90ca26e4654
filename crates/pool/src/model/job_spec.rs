//! Job specs: the resolved definition and effective limits of a job.
//!
//! Precedence (S7) is applied once, when the limits are resolved (S8), so editing an event affects
//! only future jobs, apart from the rates and the quota of a task (S247).
//! Equal specs share one interned [`JobSpec`], and each job stores only its number.

use crate::model::command::Executor;
use crate::model::definitions::{Algo, Node, StartAction};
use crate::model::id::bucket_name;
use crate::model::limits::{
    Align, JobLimit, Limit, LimitKind, Mode, RETRY_DELAY_S_MAX, RateLimit, Style,
};
use crate::model::outcome::Reason;
use crate::model::rate::{Rate, saturate};
use crate::model::worker::named_targets;
use alloc::boxed::Box;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

// Released names.

/// Where a limit was declared, in order of precedence (S7).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    /// On the submission request.
    Submission,
    /// On the event.
    Event,
    /// On the workflow node.
    Node,
    /// On the event's category.
    Category,
    /// In the cluster's universal settings.
    Universal,
}

/// A limit and its source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SourcedLimit {
    /// The limit.
    pub limit: Limit,
    /// Where the limit was declared.
    pub source: Source,
}

/// A job spec: an immutable copy of the definition that a job was submitted with.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobSpec {
    /// Its event, if any.
    pub event: Option<Box<str>>,
    /// Its limits, with their sources.
    pub limits: Vec<SourcedLimit>,
    /// Worker ids and groups, or wildcards (S229). Empty means any worker that is not isolated.
    pub targets: Vec<Box<str>>,
    /// How a worker is picked.
    pub algo: Algo,
    /// Who executes it.
    pub executor: Executor,
    /// The nodes of a workflow job.
    pub nodes: Vec<Node>,
    /// The request to send before a started job is delivered.
    pub on_start: Option<Box<StartAction>>,
}

impl JobSpec {
    /// The workers and groups that its submission, event or workflow named.
    #[must_use]
    pub fn named_targets(&self) -> &[Box<str>] {
        named_targets(&self.targets)
    }
}

/// The settings of a rate, as declared (S26). Counts saturate; [`Rate`] has them in full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RateSettings {
    /// Maximum starts, or tokens refilled, per window.
    pub rate: u32,
    /// The window, in seconds.
    pub window_s: u32,
    /// The algorithm.
    pub style: Style,
    /// The time zone of the window boundaries.
    pub align: Align,
    /// The token bucket's capacity. Equals `rate` for other styles.
    pub burst: u32,
}

/// A resolved `rate` limit (S5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// `rate:KEY`.
    pub name: Box<str>,
    /// Its settings.
    pub settings: RateSettings,
    /// What to do when the bucket is exhausted.
    pub mode: Mode,
}

/// The effective limits of a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The concurrency limit; 0 means unlimited.
    pub amount: u32,
    /// The pool's rate, if any.
    pub rate: Option<RateSettings>,
    /// What to do when the rate is exhausted. If unset, the queue limit decides.
    pub mode: Option<Mode>,
    /// The key of a shared pool.
    pub cap_key: Option<Box<str>>,
    /// Capacity units on a worker.
    pub weight: u32,
    /// The maximum queue length, or `None` for no queue.
    pub queue: Option<u32>,
    /// Buckets in the job's order.
    pub buckets: Vec<Bucket>,
    /// The time limit in seconds.
    pub time_s: Option<u32>,
    /// The retry policy.
    pub retry: Option<Retry>,
}

/// A retry policy (S49).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retry {
    /// Maximum number of retries.
    pub amount: u32,
    /// The first delay, in seconds.
    pub delay_s: u64,
    /// The delay multiplier per retry.
    pub backoff: u64,
}

impl Rules {
    /// Whether any of the job's rates aborts it when exhausted (S16).
    pub(crate) fn skips(&self) -> bool {
        let own = self.rate.and(self.mode);
        let mut modes = self.buckets.iter().map(|bucket| bucket.mode).chain(own);
        modes.any(|mode| mode == Mode::Skip)
    }

    /// Whether every blocking gate aborts the job: it has no queue, `wait` rate or retry (S16,
    /// S49).
    pub(crate) fn never_waits(&self) -> bool {
        let own = self.rate.and(self.mode);
        let mut modes = self.buckets.iter().map(|bucket| bucket.mode).chain(own);
        self.queue.is_none() && self.retry.is_none() && modes.all(|mode| mode == Mode::Skip)
    }

    /// Computes the effective limits. A queue limit without a `job` or `rate` limit is ignored
    /// (S4).
    #[must_use]
    pub fn of(limits: &[SourcedLimit]) -> Rules {
        let mut rules = Rules {
            weight: 1,
            ..Rules::default()
        };
        let mut queue = None;
        let mut queueable = false;
        for SourcedLimit { limit, .. } in limits {
            match &limit.kind {
                LimitKind::Job(job) => {
                    rules.take_job(job);
                    queueable = true;
                }
                LimitKind::Queue(limit) => queue = Some(limit.amount).filter(|amount| *amount > 0),
                LimitKind::Rate(rate) => {
                    rules.buckets.push(Bucket::of(rate));
                    queueable = true;
                }
                LimitKind::Quota(_) => queueable = true,
                LimitKind::Time(time) => rules.time_s = Some(saturate(time.duration)),
                LimitKind::Retry(retry) => {
                    rules.retry = Some(Retry {
                        amount: saturate(retry.amount),
                        delay_s: retry.duration,
                        backoff: retry.backoff.unwrap_or(1),
                    });
                }
            }
        }
        if let Some(quota) = limits.iter().find_map(|it| it.limit.quota_name()) {
            rules.cap_key = Some(quota.into());
        }
        rules.queue = queue.filter(|_| queueable).map(saturate);
        rules
    }

    fn take_job(&mut self, job: &JobLimit) {
        self.amount = saturate(job.amount);
        self.mode = job.mode;
        self.weight = saturate(job.weight.unwrap_or(1));
        self.cap_key = job.cap_key.clone().filter(|key| !key.is_empty());
        self.rate = Rate::of_pool(job).map(Rate::narrow);
    }
}

impl Bucket {
    fn of(rate: &RateLimit) -> Bucket {
        Bucket {
            name: bucket_name(&rate.key),
            settings: Rate::of_bucket(rate).narrow(),
            mode: rate.mode.unwrap_or(Mode::Skip),
        }
    }
}

/// Selects the first enabled limit of each type, or of each key for `rate` limits, preserving their
/// order (S7, S79).
#[must_use]
pub fn by_precedence(lists: &[(Source, &[Limit])]) -> Vec<SourcedLimit> {
    let mut found: Vec<SourcedLimit> = Vec::new();
    for (source, limits) in lists {
        for limit in limits.iter().filter(|limit| limit.enabled) {
            if !found
                .iter()
                .any(|it| it.limit.kind.is_same_type(&limit.kind) || it.limit.displaces(limit))
            {
                found.push(SourcedLimit {
                    limit: limit.clone(),
                    source: *source,
                });
            }
        }
    }
    found
}

/// Returns the number and delay in seconds of the next retry, if the result is retryable and
/// `retries` is below the limit (S49).
pub(crate) fn next_retry(
    retries: u32,
    retry: Retry,
    result: Result<i32, Reason>,
) -> Option<(u32, u64)> {
    let Retry {
        amount,
        delay_s,
        backoff,
    } = retry;
    let again = match result {
        Ok(code) => code != 0,
        Err(reason) => matches!(
            reason,
            Reason::WorkerLost | Reason::NoWorker | Reason::LeaseExpired | Reason::TimeLimit
        ),
    };
    if !again || retries >= amount {
        return None;
    }
    let delay_s = match backoff {
        1 => delay_s,
        factor => {
            let grown = delay_s.saturating_mul(factor.saturating_pow(retries));
            grown.min(RETRY_DELAY_S_MAX)
        }
    };
    Some((retries + 1, delay_s))
}
