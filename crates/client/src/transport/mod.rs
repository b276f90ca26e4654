//! Sends requests: node selection, timeouts and retries.

mod api_key;
mod attempt;
pub(crate) mod backoff;
pub(crate) mod builder;
pub(crate) mod combine;
mod connect;
pub(crate) mod denial;
pub(crate) mod download;
mod hedge;
pub(crate) mod job_watch;
mod leader_watch;
mod nodes;
pub(crate) mod options;
pub(crate) mod request;
mod support;
mod trace;
mod url;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use bytes::Bytes;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_tls::Connector;
use http::{HeaderValue, StatusCode};
use http_body_util::Full;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::error::{Cause, ClientError};
use crate::response::{decode, decode_problem, exact_code};
use crate::transport::api_key::ApiKey;
use crate::transport::backoff::{BACKOFF_MIN, jitter, next_backoff};
use crate::transport::combine::Combiner;
use crate::transport::download::StreamedResponse;
use crate::transport::job_watch::JobWatch;
use crate::transport::leader_watch::LeaderWatch;
use crate::transport::nodes::Nodes;
use crate::transport::options::{ClientOptions, TIME_MAX};
use crate::transport::request::{ApiRequest, RetryPolicy};

/// Maximum bytes of a response quoted in an error.
const QUOTE_BYTES_MAX: usize = 256;
/// The minimum response timeout, even for very short leases.
pub(crate) const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// A client for one cluster. Clones share connections and the known leader.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    traceparent: Option<HeaderValue>,
    /// The only epoch in which this clone sends requests.
    pinned_epoch: Option<u64>,
}

#[derive(Debug)]
struct Shared {
    http: hyper_util::client::legacy::Client<Connector, Full<Bytes>>,
    api_key: Arc<ApiKey>,
    nodes: Arc<Nodes>,
    leader_watch: LeaderWatch,
    combiner: Combiner,
    job_watch: JobWatch,
    /// The format that the leader last reported, or 0.
    format: AtomicU32,
    options: ClientOptions,
    slots: Semaphore,
    long_poll_slots: Semaphore,
    renewal_slots: Semaphore,
}

/// Until when, and to which cluster, a request may be sent.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    /// The end of the long poll. A retry on another node waits only for the remainder.
    held: Instant,
    /// The end of all attempts.
    all: Instant,
    /// See [`Nodes::epoch`].
    epoch: u64,
}

/// A final response, successful or not.
#[derive(Debug)]
pub(crate) struct ApiResponse {
    url: String,
    status: StatusCode,
    pub(crate) body: Bytes,
    /// Replaces `body` if a streamed request succeeded.
    stream: Option<Box<StreamedResponse>>,
    /// Whether another copy of the request, a hedge or an earlier attempt, may have been applied.
    pub(crate) is_copy_unknown: bool,
}

/// A failed attempt that may be retried.
struct AttemptError {
    cause: Cause,
    /// Whether the request may have been applied anyway.
    is_unknown: bool,
}

impl AttemptError {
    /// The request was not sent before its deadline.
    const BUSY: Self = Self {
        cause: Cause::Busy,
        is_unknown: false,
    };
}

impl Bounds {
    fn new(call: &ApiRequest, deadline: Duration, epoch: u64) -> Self {
        let held = Instant::now() + call.hold;
        Self {
            held,
            all: held + deadline.min(TIME_MAX),
            epoch,
        }
    }
}

/// Whether the node lacks a field or route that this client sent. The client has no fallback for that.
fn is_from_older_node(problem: &ProblemDetails) -> bool {
    let lacks_route = problem.code == ErrorCode::NotFound && problem.detail.starts_with("path ");
    lacks_route || problem.code == ErrorCode::UnknownField
}

impl ApiResponse {
    fn is_unauthenticated(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
    }

    /// Decodes the body, or returns the server's error.
    pub(crate) fn value<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        self.accepted()?;
        decode(&self.body).map_err(|error| self.unexpected(&error))
    }

    /// Returns a body that is not JSON, or the server's error.
    pub(crate) fn text(&self) -> Result<String, ClientError> {
        self.accepted()?;
        String::from_utf8(self.body.to_vec()).map_err(|error| self.unexpected(&error))
    }

    /// Checks for success without decoding a value.
    pub(crate) fn accepted(&self) -> Result<(), ClientError> {
        if self.status.is_success() {
            return Ok(());
        }
        Err(self.error())
    }

    fn error(&self) -> ClientError {
        match decode_problem(self.status, &self.body) {
            // An unknown code keeps its fallback and fields, since it may not be about the key.
            Ok(problem) if exact_code(&self.body).is_err() => problem.into(),
            Ok(ProblemDetails { detail, .. }) if self.is_unauthenticated() => {
                ClientError::Unauthenticated { detail }
            }
            Ok(ProblemDetails { detail, .. }) if self.status == StatusCode::FORBIDDEN => {
                ClientError::Forbidden { detail }
            }
            Ok(mut problem) => {
                if is_from_older_node(&problem) {
                    problem.detail += "; upgrade the nodes before their clients";
                }
                problem.into()
            }
            Err(error) => self.unexpected(&error),
        }
    }

    fn into_cause(self) -> Cause {
        Cause::Answered {
            detail: self.error().to_string(),
            code: exact_code(&self.body).ok(),
            status: self.status.as_u16(),
            url: self.url,
        }
    }

    fn unexpected(&self, error: &impl Display) -> ClientError {
        let start = &self.body[..self.body.len().min(QUOTE_BYTES_MAX)];
        ClientError::Unexpected {
            url: self.url.clone(),
            status: self.status.as_u16(),
            detail: format!("{error}, in {:?}", String::from_utf8_lossy(start)),
        }
    }
}

impl Client {
    /// Returns the effective options, after clamping.
    #[must_use]
    pub fn options(&self) -> ClientOptions {
        self.shared.options
    }

    /// Returns a clone that does not follow the client to a cluster that replaces the current one.
    pub(crate) fn pinned(&self) -> Self {
        Self {
            pinned_epoch: Some(self.shared.nodes.epoch()),
            ..self.clone()
        }
    }

    /// Whether this clone is pinned to a cluster that was replaced.
    pub(crate) fn is_orphaned(&self) -> bool {
        self.epoch().is_err()
    }

    /// The epoch for a new request.
    fn epoch(&self) -> Result<u64, ClientError> {
        let epoch = self.shared.nodes.epoch();
        if self.pinned_epoch.is_some_and(|pinned| pinned != epoch) {
            let detail = "the cluster was replaced by another at the same address";
            return Err(ProblemDetails::new(ErrorCode::WrongCluster, detail).into());
        }
        Ok(epoch)
    }

    /// Whether all long-poll slots are in use.
    pub(crate) fn long_polls_saturated(&self) -> bool {
        self.shared.long_poll_slots.available_permits() == 0
    }

    /// Retries the request until it gets a final response or the deadline passes.
    pub(crate) async fn send(&self, call: &ApiRequest) -> Result<ApiResponse, ClientError> {
        self.send_within(call, self.shared.options.deadline).await
    }

    /// Like [`Client::send`], with another deadline.
    pub(crate) async fn send_within(
        &self,
        call: &ApiRequest,
        deadline: Duration,
    ) -> Result<ApiResponse, ClientError> {
        call.validate()?;
        let began = Instant::now();
        let mut ends = Bounds::new(call, deadline, self.epoch()?);
        let mut pause = BACKOFF_MIN;
        let mut is_unknown = false;
        let mut has_warned = !call.warns_on_failure;
        let mut before: Option<Cause> = None;
        let mut untrusted = BTreeSet::new();
        loop {
            let failure = match self.attempt(call, ends).await {
                // The earlier attempt may have been applied while the key was still valid.
                Ok(answer)
                    if (is_unknown || answer.is_copy_unknown)
                        && answer.is_unauthenticated()
                        && !call.is_read =>
                {
                    let cause = answer.into_cause();
                    return Err(final_error(call, cause, true, began.elapsed()));
                }
                Ok(mut answer) => {
                    answer.is_copy_unknown |= is_unknown;
                    return Ok(answer);
                }
                Err(failure) => failure,
            };
            is_unknown |= failure.is_unknown;
            if let Cause::Tls { url, .. } = &failure.cause {
                untrusted.insert(url.clone());
            }
            // What the old cluster may have applied is never sent to its replacement.
            if !is_unknown || call.is_read {
                ends.epoch = self.epoch()?;
            }
            let is_over = Instant::now() + pause >= ends.all
                || ends.epoch != self.shared.nodes.epoch()
                || (is_unknown && call.repeat == RetryPolicy::OnceOnly)
                || self.shared.nodes.is_misconfigured(&untrusted);
            let cause = match before {
                Some(before) if self.explains_more(&before, &failure.cause) => before,
                _ => failure.cause,
            };
            if is_over {
                return Err(final_error(call, cause, is_unknown, began.elapsed()));
            }
            if has_warned {
                debug!(%cause, target = call.target, "retrying the request");
            } else {
                has_warned = true;
                warn!(%cause, "cannot reach the cluster; retrying");
            }
            before = Some(cause);
            sleep(jitter(pause)).await;
            pause = next_backoff(pause);
        }
    }

    /// Whether to report an earlier attempt's error in place of the latest.
    fn explains_more(&self, earlier: &Cause, latest: &Cause) -> bool {
        match (earlier, latest) {
            (_, Cause::Busy) => true,
            // A lost quorum is why the other nodes do not respond.
            (
                Cause::Answered {
                    code: Some(ErrorCode::NoLeader),
                    ..
                },
                Cause::Connect { .. } | Cause::Timeout { .. },
            ) => true,
            // The start action was still running, and the last attempt just ran out of time.
            (_, Cause::Timeout { .. }) => earlier.is_start_action_pending(),
            // Certificates are to blame only on configured nodes, and if no other node responds.
            (Cause::Tls { url, .. }, Cause::Connect { .. }) => self.shared.nodes.is_seed(url),
            (Cause::Connect { .. }, Cause::Tls { url, .. }) => !self.shared.nodes.is_seed(url),
            (_, Cause::Tls { .. }) => true,
            _ => false,
        }
    }

    /// Sends the request once, to the presumed leader.
    ///
    /// An unknown error code gets no fallback here: a refused poll or renewal stops running jobs.
    pub(crate) async fn send_once(
        &self,
        call: &ApiRequest,
        answer_timeout: Duration,
    ) -> Result<ApiResponse, ClientError> {
        call.validate()?;
        let began = Instant::now();
        let ends = Bounds::new(call, answer_timeout, self.epoch()?);
        let attempt = self.attempt(call, ends).await;
        let answer = attempt.map_err(|failure| {
            final_error(call, failure.cause, failure.is_unknown, began.elapsed())
        })?;
        if !answer.status.is_success() {
            exact_code(&answer.body).map_err(|error| answer.unexpected(&error))?;
        }
        Ok(answer)
    }

    /// Boxed, so that the HTTP stack is not compiled again in each crate that awaits a request.
    #[inline(never)]
    fn attempt<'a>(
        &'a self,
        call: &'a ApiRequest,
        ends: Bounds,
    ) -> Pin<Box<dyn Future<Output = Result<ApiResponse, AttemptError>> + Send + 'a>> {
        Box::pin(self.combined_attempt(call, ends))
    }
}

/// Builds the error for a request without a final response.
fn final_error(call: &ApiRequest, cause: Cause, is_unknown: bool, waited: Duration) -> ClientError {
    if is_unknown && !call.is_read {
        ClientError::Unknown {
            launched: Vec::new(),
            waited,
            cause,
        }
    } else {
        ClientError::Unavailable { waited, cause }
    }
}
