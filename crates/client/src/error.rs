//! How a call can fail.

use std::fmt;
use std::iter::successors;
use std::time::Duration;

use fermata_api::problem::{ErrorCode, Problem};
use thiserror::Error;

/// Why a call has no result.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A node's URL is not `http://HOST:PORT`, or none was given.
    #[error("{url:?} is no node of a cluster: {reason}, expected http://HOST:PORT")]
    InvalidUrl {
        /// What was given.
        url: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The request cannot be written as HTTP or JSON, or it would erase stored data that this
    /// client does not understand.
    #[error("the request cannot be sent: {0}")]
    InvalidRequest(String),
    /// The cluster refused it.
    #[error("{0}")]
    Refused(Box<Problem>),
    /// No node could do it within the deadline; nothing was done.
    #[error("no node could do it within {waited:.1?}; nothing was done; last, {cause}")]
    Unavailable {
        /// How long it was tried.
        waited: Duration,
        /// What the last attempt met.
        cause: Cause,
    },
    /// It was sent, and no definite answer came within the deadline: it may have been done, or be
    /// done yet.
    #[error("the outcome is unknown after {waited:.1?}; last, {cause}")]
    Unknown {
        /// Of a launch, the id of each job, whoever made it: the same launch with it can be sent
        /// again without launching twice, or the job be looked for. Of other calls, none.
        launched: Vec<String>,
        /// How long it was tried.
        waited: Duration,
        /// What the last attempt met.
        cause: Cause,
    },
    /// A node answered what the contract does not allow.
    #[error("{url} answered {status}, which was not understood: {detail}")]
    Unexpected {
        /// The node.
        url: String,
        /// The HTTP status.
        status: u16,
        /// Why it was not understood.
        detail: String,
    },
}

impl ClientError {
    /// The code of a refusal.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(problem) => Some(problem.code),
            _ => None,
        }
    }

    /// As the error of a launch of these jobs.
    pub(crate) fn of_launch(mut self, jobs: impl IntoIterator<Item = String>) -> Self {
        if let Self::Unknown { launched, .. } = &mut self {
            launched.extend(jobs);
        }
        self
    }

    /// What the last attempt met, of a call that no node settled.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        match self {
            Self::Unavailable { cause, .. } | Self::Unknown { cause, .. } => Some(cause),
            _ => None,
        }
    }
}

/// What one attempt of a call met.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Cause {
    /// No connection to the node.
    #[error("{url} could not be reached: {}", causes(source.as_ref()))]
    Connect {
        /// The node.
        url: String,
        /// Why.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The connection broke after the request was sent.
    #[error("{url} broke off: {}", causes(source.as_ref()))]
    Broken {
        /// The node.
        url: String,
        /// Why.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The node did not answer in time.
    #[error("{url} did not answer within {timeout:.1?}")]
    Timeout {
        /// The node.
        url: String,
        /// How long it had.
        timeout: Duration,
    },
    /// The node could not do it.
    #[error("{url} answered {status}: {detail}")]
    Answered {
        /// The node.
        url: String,
        /// The HTTP status.
        status: u16,
        /// The code of the problem; none: it was not understood.
        code: Option<ErrorCode>,
        /// The problem, as text.
        detail: String,
    },
    /// What answers there does not belong to the cluster that answered this client first, with which it
    /// stays. Where that was asked in vain for a minute, the call is refused instead (`wrong_cluster`).
    #[error("{url} belongs to another cluster")]
    OtherCluster {
        /// The node.
        url: String,
    },
    /// It was not sent: as many calls of this client as may be on their way
    /// ([`crate::ClientOptions::connections_max`]) were so until the deadline. That says nothing
    /// about the cluster.
    #[error("no connection of this client became free")]
    Busy,
}

impl Cause {
    /// Whether a confirmation came to nothing because the attempt's start action was not over.
    pub(crate) fn is_start_action_pending(&self) -> bool {
        let pending = Some(ErrorCode::StartActionPending);
        matches!(self, Self::Answered { code, .. } if *code == pending)
    }
}

/// An error with all that caused it: hyper's own message does not name the refused connection.
fn causes(error: &(dyn std::error::Error + 'static)) -> impl fmt::Display {
    let causes = successors(Some(error), |&error| error.source());
    let causes: Vec<String> = causes.map(ToString::to_string).collect();
    causes.join(": ")
}
