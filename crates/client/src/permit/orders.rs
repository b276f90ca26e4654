//! What the permit's state machine asks of its driver. A time that is `None` never comes.

use std::time::Duration;

use tokio::time::Instant;

use super::events::WaitCause;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// Submits a job with a new ID.
    Submit {
        queue_timeout_s: Option<u64>,
    },
    /// Repeats the submission, to learn the job's state.
    Resubmit,
    Confirm {
        attempt: u32,
    },
    /// Sends a heartbeat after a pause.
    Heartbeat {
        attempt: Option<u32>,
        after: Duration,
    },
    Complete {
        attempt: u32,
    },
    /// Ends a job whose current attempt no one executes, and returns its cost.
    Withdraw,
    /// Withdraws the job in the background. No event follows.
    Abandon,
    /// Watches the job's start, and wakes the machine if it has not been reported in time.
    Watch {
        until: Option<Instant>,
    },
    Sleep {
        until: Instant,
    },
    /// Asks for `RenewalDue` at most a third of the lease after the last renewal.
    Renew {
        since: Instant,
    },
    Grant {
        attempt: u32,
        usable_until: Option<Instant>,
    },
    /// Changes the time at which the work must stop.
    Extend {
        usable_until: Option<Instant>,
    },
    /// Tells the work to stop.
    Lose(Loss),
    /// Ends a requeue. The caller acquires the permit again when it is its turn.
    Ready,
    /// Ends the wait. The cause replaces the one that the error names.
    Fail(Failure, WaitCause),
    Warn(Warning),
    /// The release is over.
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    Unrenewed,
    Cancelled,
    Ended,
    Replaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// The event's own error.
    Error,
    Ended,
    Timeout,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Warning {
    ExpiredWaiting,
    Unrenewed,
    FailingOpen,
    ExpiredInOutage,
    Unreleased,
}

impl Order {
    pub(super) fn fail(failure: Failure) -> Self {
        Self::Fail(failure, WaitCause::default())
    }

    pub(super) fn heartbeat(attempt: Option<u32>) -> Self {
        let after = Duration::ZERO;
        Self::Heartbeat { attempt, after }
    }
}
