//! What the worker's state machine tells its driver to do.

use std::time::Duration;

use fermata_api::servers::{AttemptRef, JobOffer, WorkerPoll};

#[derive(Debug)]
pub(super) enum Order {
    Poll(Box<Poll>),
    /// Register the worker again. No poll of this kind follows until that has ended.
    Register(PollKind),
    Start {
        offer: Box<JobOffer>,
        traceparent: Option<String>,
    },
    /// Tell the handler. It is ordered once for each reason.
    Stop(AttemptRef, StopReason),
    Kill(AttemptRef),
    /// Wake the handler that has declined a retry.
    DeclineResult {
        key: AttemptRef,
        is_stored: bool,
    },
    /// Send the attempt's children.
    Upload(AttemptRef),
    /// End the upload. The attempt fails with this code.
    FailUpload(AttemptRef, i32),
    /// Free the output of an attempt that has ended.
    Forget(AttemptRef),
    Warn(Topic, String),
    /// End the process, because nothing else stops these handlers.
    Exit(ExitCause, Vec<AttemptRef>),
    /// The last order.
    Finish(Finish),
}

/// Send it once. The driver adds `incarnation`, `progress` and the text of each entry of `output`.
#[derive(Debug)]
pub(super) struct Poll {
    pub(super) kind: PollKind,
    pub(super) body: WorkerPoll,
    /// For the response, after the poll's wait.
    pub(super) timeout: Duration,
    pub(super) result_bytes: usize,
    pub(super) must_list_progress: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PollKind {
    LongPoll,
    Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    Cancelled,
    TimeLimit,
    Stale,
    Shutdown,
    Lease,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Unreachable,
    Standby,
    TooLarge,
    Result,
    Stopping,
    Overdue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ExitCause {
    Lease,
    Overdue,
}

#[derive(Debug)]
pub(super) struct Finish {
    pub(super) outcome: Outcome,
    /// For the request to leave.
    pub(super) holds: Option<Vec<AttemptRef>>,
    pub(super) failure: Option<Failure>,
    pub(super) not_requeued: usize,
    pub(super) unreported: usize,
    /// Those of the unreported results that ask for a requeue.
    pub(super) awaiting_requeue: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Leave,
    Standby,
    Rejected,
}

/// Why a worker drains and then ends with an error.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// It was offered this job of an event without a handler.
    ForeignJob(String),
    Handlers,
}
