//! The released error type of permits.

use std::time::Duration;

use fermata_api::jobs::JobView;
use fermata_api::problem::Problem;
use fermata_api::why::{Explanation, WhyView};
use thiserror::Error;

use super::reboxed;
use crate::error::ClientError;
use crate::permit::AcquireError;
use crate::permit::error::{ended, last, waits_for};

/// Why a permit was not acquired. No start is counted, unless it was confirmed just as the wait
/// ended.
#[deprecated(since = "0.3.0", note = "use `AcquireError`")]
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum PermitError {
    /// A limit rejected the job and does not allow waiting (S16).
    #[error("not permitted: {0}")]
    NotPermitted(Box<Problem>),
    /// It would have had to wait ([`crate::PermitOptions::gives_up_queued`]).
    #[error("not permitted immediately{}", waits_for("it would wait", current(.0.as_deref()).as_ref()))]
    Queued(
        /// What blocked the job, if the cluster reported it in time.
        Option<Box<WhyView>>,
    ),
    /// The wait timed out.
    #[error("not permitted within {wait:?}{}", waits_for("it waited", current(why.as_deref()).as_ref()))]
    TimedOut {
        /// The configured wait.
        wait: Duration,
        /// What blocked the job, if the cluster reported it in time.
        why: Option<Box<WhyView>>,
    },
    /// The cluster was unreachable for the client's deadline or until the wait ended.
    #[error("the cluster could not be reached for {waited:.1?}{}", last(cause.as_ref()))]
    Unreachable {
        /// The time spent trying.
        waited: Duration,
        /// The last error, or `None` if the request was still in flight.
        cause: Option<ClientError>,
    },
    /// The job ended while waiting, for example by cancellation, or the request's id belongs to a
    /// job that had already ended.
    #[error("no permit: job \"{}\" {}", .0.id, ended(&JobView::clone(.0).into()))]
    Ended(Box<JobView>),
    /// The request is invalid or refers to something that does not exist.
    #[error("{0}")]
    Refused(Box<Problem>),
    /// The request cannot be sent, the response cannot be decoded, the API key was rejected, or the
    /// cluster's certificates cannot be verified.
    #[error(transparent)]
    Client(ClientError),
    /// The caller cancelled the wait.
    #[error("the wait was cancelled")]
    GivenUp,
    /// The runtime shut down during the wait.
    #[error("the runtime was shut down")]
    ShutDown,
}

fn current(why: Option<&WhyView>) -> Option<Explanation> {
    why.cloned().map(Into::into)
}

impl PermitError {
    pub(super) fn new(error: AcquireError) -> Self {
        match error {
            AcquireError::NotPermitted(problem) => Self::NotPermitted(reboxed(*problem)),
            AcquireError::Queued(why) => Self::Queued(why.map(|why| reboxed(*why))),
            AcquireError::TimedOut { wait, why } => Self::TimedOut {
                wait,
                why: why.map(|why| reboxed(*why)),
            },
            AcquireError::Unreachable { waited, cause } => Self::Unreachable { waited, cause },
            AcquireError::Ended(job) => Self::Ended(reboxed(*job)),
            AcquireError::Refused(problem) => Self::Refused(reboxed(*problem)),
            AcquireError::Client(error) => Self::Client(error),
            AcquireError::GivenUp => Self::GivenUp,
            AcquireError::ShutDown => Self::ShutDown,
        }
    }
}
