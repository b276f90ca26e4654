//! Request errors.

use std::iter::successors;
use std::time::Duration;

use fermata_api::jobs::Job;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use thiserror::Error;

/// Why a request failed.
///
/// If the cluster rejected the request, [`code`](Self::code), [`problem`](Self::problem) and
/// [`job`](Self::job) say why.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// A node's URL is not `http[s]://HOST:PORT`, or none was given.
    #[error("invalid node URL {url:?}: {reason}, expected http://HOST:PORT or https://HOST:PORT")]
    InvalidUrl {
        /// The invalid URL.
        url: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The request cannot be written as HTTP or JSON, or it would erase stored data that this
    /// client does not understand.
    #[error("the request cannot be sent: {0}")]
    InvalidRequest(String),
    /// The cluster rejected the request.
    #[error("{0}")]
    Refused(Box<ProblemDetails>),
    /// The API key is missing, unknown, expired or revoked (HTTP 401). If this ends a wait for a
    /// job, the job may exist.
    #[error("authentication failed: {detail}")]
    #[non_exhaustive]
    Unauthenticated {
        /// The node's explanation.
        detail: String,
    },
    /// The API key does not allow the request (HTTP 403).
    #[error("permission denied: {detail}")]
    #[non_exhaustive]
    Forbidden {
        /// The node's explanation.
        detail: String,
    },
    /// No node could handle the request before the deadline. It was not applied.
    #[error("{}", unavailable(*waited, cause))]
    Unavailable {
        /// The time spent trying.
        waited: Duration,
        /// The error of the last attempt.
        cause: Cause,
    },
    /// The request was sent but got no definite response before the deadline. It may have been
    /// applied or may still be. Reads and dry runs never end this way.
    #[error("the outcome is unknown after {waited:.1?}; last error: {cause}")]
    Unknown {
        /// The job ids of a submission, including generated ones. Use them to look the jobs up or to
        /// retry without duplicates. Empty for other requests.
        launched: Vec<String>,
        /// The time spent trying.
        waited: Duration,
        /// The error of the last attempt.
        cause: Cause,
    },
    /// A node sent a response that the client cannot decode.
    #[error("unexpected {status} response from {url}: {detail}")]
    Unexpected {
        /// The node.
        url: String,
        /// The HTTP status.
        status: u16,
        /// The decoding error.
        detail: String,
    },
}

impl From<Box<ProblemDetails>> for ClientError {
    fn from(problem: Box<ProblemDetails>) -> Self {
        Self::Refused(problem)
    }
}

impl From<ProblemDetails> for ClientError {
    fn from(problem: ProblemDetails) -> Self {
        Box::new(problem).into()
    }
}

/// Rejections.
impl ClientError {
    /// Whether the cluster rejected the request.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.code().is_some()
    }

    /// Returns the error code if the cluster rejected the request.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused(problem) => Some(problem.code),
            _ => None,
        }
    }

    /// Returns a copy of the error response if the cluster rejected the request.
    #[must_use]
    pub fn problem(&self) -> Option<ProblemDetails> {
        match self {
            Self::Refused(problem) => Some(ProblemDetails::clone(problem)),
            _ => None,
        }
    }

    /// Converts a rejection to its error response.
    ///
    /// # Errors
    /// Returns any other error unchanged.
    pub fn into_problem(self) -> Result<Box<ProblemDetails>, Self> {
        match self {
            Self::Refused(problem) => Ok(problem),
            error => Err(error),
        }
    }

    /// Returns the job if its submission was aborted or a request about it was rejected.
    #[must_use]
    pub fn job(&self) -> Option<Job> {
        self.problem()?.job.map(|job| *job)
    }

    /// Returns how long to wait before a retry may succeed, if the rejection says so.
    ///
    /// A rejected submission has used up its id, so the retry needs a new one. A repeat of that submission,
    /// such as the client sends after a lost response, returns `None`.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.problem()?.retry_after_ms.map(Duration::from_millis)
    }
}

/// Other failures.
impl ClientError {
    /// Whether the API key is missing, unknown, expired or revoked (HTTP 401).
    #[must_use]
    pub fn is_unauthenticated(&self) -> bool {
        matches!(self, Self::Unauthenticated { .. })
    }

    /// Whether the API key is valid but does not allow the request (HTTP 403).
    #[must_use]
    pub fn is_forbidden(&self) -> bool {
        matches!(self, Self::Forbidden { .. })
    }

    /// Whether the request was never sent because a TLS handshake failed, usually over an
    /// untrusted certificate.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        matches!(
            self,
            Self::Unavailable {
                cause: Cause::Tls { .. },
                ..
            }
        )
    }

    pub(crate) fn is_denial(&self) -> bool {
        self.is_unauthenticated() || self.is_forbidden()
    }

    /// Attaches the job ids to an unknown outcome.
    pub(crate) fn of_launch(mut self, jobs: impl IntoIterator<Item = String>) -> Self {
        if let Self::Unknown { launched, .. } = &mut self {
            launched.extend(jobs);
        }
        self
    }

    /// Returns the last attempt's error if there was no definite response.
    #[must_use]
    pub fn cause(&self) -> Option<&Cause> {
        match self {
            Self::Unavailable { cause, .. } | Self::Unknown { cause, .. } => Some(cause),
            _ => None,
        }
    }
}

/// Why one attempt of a request failed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Cause {
    /// The client could not connect.
    #[error("{url} could not be reached: {}", causes(source.as_ref()))]
    Connect {
        /// The node.
        url: String,
        /// The underlying error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The node's certificate is not acceptable, or the node does not speak TLS.
    #[error("TLS handshake with {url} failed: {detail}")]
    Tls {
        /// The node.
        url: String,
        /// What went wrong.
        detail: String,
    },
    /// Another node reported a new leader while the request was waiting for its response.
    #[error("the leader changed before {url} responded")]
    LeaderChanged {
        /// The node that got the request.
        url: String,
    },
    /// The connection was lost after the request was sent.
    #[error("connection to {url} lost: {}", causes(source.as_ref()))]
    Broken {
        /// The node.
        url: String,
        /// The underlying error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The node did not respond in time.
    #[error("{url} did not respond within {timeout:.1?}")]
    Timeout {
        /// The node.
        url: String,
        /// The timeout that expired.
        timeout: Duration,
    },
    /// The node returned a server error, or rejected the key of a retry.
    #[error("{url} returned {status}: {detail}")]
    Answered {
        /// The node.
        url: String,
        /// The HTTP status.
        status: u16,
        /// The error code, if recognized.
        code: Option<ErrorCode>,
        /// The problem, as text.
        detail: String,
    },
    /// The node is not in the cluster that the request is meant for.
    #[error("{url} belongs to another cluster")]
    OtherCluster {
        /// The node.
        url: String,
    },
    /// The request was not sent, because all connections
    /// ([`crate::ClientOptions::connections_max`]) or all batches stayed busy until the deadline.
    /// The cluster may be healthy.
    #[error("timed out waiting for a free client connection")]
    Busy,
}

impl Cause {
    /// Copies the failure of a shared request for one of its callers. A source becomes its text.
    pub(crate) fn duplicate(&self) -> Self {
        match self {
            Self::Connect { url, source } => Self::Connect {
                url: url.clone(),
                source: causes(source.as_ref()).into(),
            },
            Self::Tls { url, detail } => Self::Tls {
                url: url.clone(),
                detail: detail.clone(),
            },
            Self::LeaderChanged { url } => Self::LeaderChanged { url: url.clone() },
            Self::Broken { url, source } => Self::Broken {
                url: url.clone(),
                source: causes(source.as_ref()).into(),
            },
            Self::Timeout { url, timeout } => Self::Timeout {
                url: url.clone(),
                timeout: *timeout,
            },
            Self::Answered {
                url,
                status,
                code,
                detail,
            } => Self::Answered {
                url: url.clone(),
                status: *status,
                code: *code,
                detail: detail.clone(),
            },
            Self::OtherCluster { url } => Self::OtherCluster { url: url.clone() },
            Self::Busy => Self::Busy,
        }
    }

    /// Whether a confirmation failed because the start action had not finished.
    pub(crate) fn is_start_action_pending(&self) -> bool {
        let pending = Some(ErrorCode::StartActionPending);
        matches!(self, Self::Answered { code, .. } if *code == pending)
    }
}

fn unavailable(waited: Duration, cause: &Cause) -> String {
    match cause {
        Cause::Tls { .. } => cause.to_string(),
        _ => format!(
            "cluster unavailable for {waited:.1?}; the request was not applied; last error: {cause}"
        ),
    }
}

/// Formats the whole error chain, since hyper's own message omits the cause.
fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = successors(Some(error), |&error| error.source());
    let causes: Vec<String> = causes.map(ToString::to_string).collect();
    causes.join(": ")
}
