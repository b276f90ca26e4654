//! The results of finished jobs, and how long each is kept (S98).

use crate::model::command::Executor;
use crate::model::job::{Job, Note, State};
use crate::model::job_spec::JobSpec;
use crate::model::outcome::Reason;
use alloc::sync::Arc;

/// How long failed jobs are kept until an operator sets it: 7 days.
pub const FAILED_RETENTION_S_DEFAULT: u64 = 7 * 86_400;

/// How long an ID that its sender chose is held after its submission. It is under a day, so that a nightly job
/// can reuse its ID (S220).
pub(crate) const CHOSEN_ID_S: u64 = 20 * 3_600;

/// How long the newest successes of workers are kept (S47).
pub(crate) const DAILY_S: u64 = 86_400;
/// That holds for this many, and for this size.
pub(crate) const DAILY_JOBS_MAX: usize = 100_000;
pub(crate) const DAILY_BYTES_MAX: u64 = 128 << 20;
/// It does not hold under a `retention_s` below this, its default.
pub(crate) const DAILY_RETENTION_S_MIN: u32 = 3_600;

/// A failure counts as recent for this long.
pub const RECENT_FAILURES_S: u64 = 86_400;

/// How a job ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobResult {
    /// It completed with code 0.
    Succeeded,
    /// It completed with another code, or was aborted after it was admitted.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// Admission aborted it, so it never queued or started.
    Rejected,
}

impl JobResult {
    /// The result of a job, unless it is unfinished.
    #[must_use]
    pub fn of(job: &Job) -> Option<JobResult> {
        let State::Ended(end) = &job.state else {
            return None;
        };
        let is_queued = |note: &Note| matches!(note, Note::Queued(_) | Note::QueuedBehind);
        let was_admitted = || job.attempt > 0 || job.retries > 0 || has_note(job, is_queued);
        Some(match end.result {
            Ok(0) => Self::Succeeded,
            Err(Reason::Cancelled) => Self::Cancelled,
            Err(Reason::RateLimited | Reason::ConcurrencyLimited | Reason::QueueFull)
                if !was_admitted() =>
            {
                Self::Rejected
            }
            // Nobody is told when a delayed job finds no worker.
            Err(Reason::NoWorker)
                if !was_admitted() && !has_note(job, |it| *it == Note::Delayed) =>
            {
                Self::Rejected
            }
            _ => Self::Failed,
        })
    }
}

fn has_note(job: &Job, predicate: impl Fn(&Note) -> bool) -> bool {
    job.meta.iter().any(|line| predicate(&line.note))
}

/// The finished jobs that make room for each other (S122).
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RetentionGroup {
    is_callers: bool,
    pub(crate) quota: Option<Arc<str>>,
}

impl RetentionGroup {
    pub(crate) fn of(spec: &JobSpec) -> Self {
        Self {
            is_callers: spec.executor == Executor::Caller,
            quota: spec
                .limits
                .iter()
                .find_map(|sourced| sourced.limit.quota_name())
                .map(Arc::from),
        }
    }
}

/// Decides how long a finished job is kept, and when it is evicted to make room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    /// Most jobs of callers, and the submissions that joined a job. They are kept for `retention_s`.
    Ordinary,
    /// Most successes of workers and runs.
    Success,
    /// Worker jobs that were cancelled, rejected or skipped. They can come in floods.
    Dropped,
    /// The other worker jobs that did not succeed, and the failed permits of events.
    Failure,
    /// The successes among an event's last results and their steps, which last as long as failures (S212).
    Result,
    /// The other successes and joined submissions that hold a chosen ID (S220).
    ChosenId,
}

impl Tier {
    pub(crate) const ALL: [Tier; 6] = [
        Tier::Ordinary,
        Tier::Success,
        Tier::Dropped,
        Tier::Failure,
        Tier::Result,
        Tier::ChosenId,
    ];
    /// The tiers whose newest jobs stay for a day (S47).
    pub(crate) const DAILY: [Tier; 2] = [Tier::Success, Tier::ChosenId];

    pub(crate) fn of(job: &Job, spec: &JobSpec, is_kept: bool, has_chosen_id: bool) -> Tier {
        let is_skipped = || {
            matches!(&job.state, State::Ended(end) if end.result == Err(Reason::RateLimited))
                && job.attempt == 0
                && !has_note(job, |it| matches!(it, Note::QueueTimeout { .. }))
        };
        match JobResult::of(job).filter(|_| is_kept || spec.executor != Executor::Caller) {
            Some(JobResult::Failed) if !is_skipped() => Tier::Failure,
            Some(JobResult::Succeeded) if is_kept => Tier::Result,
            Some(JobResult::Succeeded) if has_chosen_id => Tier::ChosenId,
            Some(JobResult::Succeeded) => Tier::Success,
            None => Tier::Ordinary,
            Some(_) => Tier::Dropped,
        }
    }
}

/// The finished jobs that are all kept for the same time after their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RetentionClass {
    pub(crate) tier: Tier,
    /// Such a job must outlast a `failed_retention_s` of under 20 hours too (S220).
    pub(crate) has_chosen_id: bool,
}

/// Maximum number of expired windows, history rows or finished jobs removed per sweep. An entry
/// sweeps a few times.
pub(crate) const SWEPT_PER_ENTRY_MAX: usize = 10_000;
