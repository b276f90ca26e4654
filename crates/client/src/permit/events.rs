//! What the permit's state machine is told.

use std::time::Duration;

use fermata_api::jobs::{AbortReason, AttemptAnswer, Job, JobState};
use fermata_api::problem::ErrorCode;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) enum Event {
    /// Begins a turn, which ends with `Grant` or `Fail`. Without `may_replace`, no second job is created.
    Acquire {
        deadline: Option<Instant>,
        may_queue: bool,
        may_replace: bool,
    },
    /// Reports an attempt that the vendor refused. It ends with `Ready` or `Fail`.
    Requeue {
        delay: Duration,
    },
    /// Ends with `End`. Without `is_used`, the work has not begun, even if a grant was on its way.
    Release {
        is_used: bool,
    },
    /// The caller goes on without a permit, because the cluster is unavailable.
    #[cfg_attr(not(test), expect(dead_code, reason = "only other clients fail open"))]
    FailOpen,
    /// The open request has succeeded.
    Response {
        job: JobStatus,
        sent_at: Instant,
    },
    /// The open request has failed.
    Error(Problem),
    /// The watch has reported the job, or does not know it.
    Report(Option<JobStatus>),
    /// The watch has said why the job waits.
    #[cfg_attr(not(test), expect(dead_code, reason = "only estimates are explained"))]
    Explanation {
        cause: WaitCause,
        times_out: bool,
    },
    WatchError(Problem),
    /// The time of `Renew` has come.
    RenewalDue,
    /// The time of `Watch` or `Sleep` has come, or any time while the permit is held.
    Wake {
        is_watch_failing: bool,
    },
}

/// The part of a job that the protocol depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct JobStatus {
    pub(super) state: JobState,
    pub(super) attempt: u32,
    pub(super) cancel: bool,
    pub(super) reason: Option<AbortReason>,
    /// The watch's delay for a job that a limit has ended.
    pub(super) retry_after: Option<Duration>,
}

/// What the error of a wait should say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct WaitCause {
    pub(super) message: Option<String>,
    pub(super) retry_after: Option<Duration>,
}

/// A request that has failed, after the transport's retries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Problem {
    pub(super) kind: ProblemKind,
    pub(super) status: Option<u16>,
    pub(super) code: Option<ErrorCode>,
    pub(super) job: Option<JobStatus>,
    /// When any request of this client last failed to reach the cluster.
    pub(super) outage_at: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProblemKind {
    Rejected,
    /// The cluster has ended the job at its submission, or made none.
    Limited,
    Unavailable,
    /// The job's cluster is gone.
    Replaced,
}

impl Problem {
    pub(super) fn new(kind: ProblemKind) -> Self {
        Self {
            kind,
            status: None,
            code: None,
            job: None,
            outage_at: None,
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.code.is_some_and(ends_attempt)
    }

    pub(super) fn is_forgotten(&self) -> bool {
        self.code == Some(ErrorCode::UnknownJob)
    }
}

/// Whether a rejection shows that the attempt is over.
pub(super) fn ends_attempt(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::Final | ErrorCode::StaleAttempt | ErrorCode::UnknownJob
    )
}

impl From<&Job> for JobStatus {
    fn from(job: &Job) -> Self {
        Self {
            state: job.state,
            attempt: job.attempt,
            cancel: job.cancel,
            reason: job.reason,
            retry_after: None,
        }
    }
}

impl From<AttemptAnswer> for JobStatus {
    fn from(answer: AttemptAnswer) -> Self {
        Self {
            state: answer.state,
            attempt: answer.attempt,
            cancel: answer.cancel,
            reason: None,
            retry_after: None,
        }
    }
}
