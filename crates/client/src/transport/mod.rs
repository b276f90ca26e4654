//! Sends requests: node selection, timeouts and retries.

mod api_key;
pub(crate) mod backoff;
pub(crate) mod builder;
mod confirm_support;
mod connect;
pub(crate) mod denial;
pub(crate) mod download;
mod leader_watch;
mod nodes;
pub(crate) mod options;
pub(crate) mod request;
mod trace;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fermata_api::headers as names;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_tls::Connector;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use serde::de::DeserializeOwned;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, warn};

use crate::error::{Cause, ClientError};
use crate::response::{decode, decode_problem, exact_code};
use crate::transport::api_key::ApiKey;
use crate::transport::backoff::{BACKOFF_MIN, jitter, next_backoff};
use crate::transport::confirm_support::ConfirmSupport;
use crate::transport::connect::{Handshake, classify};
use crate::transport::download::{STALL_MAX, StreamedResponse};
use crate::transport::leader_watch::LeaderWatch;
use crate::transport::nodes::{Nodes, Origin, is_same_node};
use crate::transport::options::{ClientOptions, TIME_MAX};
use crate::transport::request::{ApiRequest, RequestClass, RetryPolicy, request};

/// Maximum size of a response body: room for a full batch of jobs with the largest params.
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Maximum bytes of a response quoted in an error.
const QUOTE_BYTES_MAX: usize = 256;
/// The minimum response timeout, even for very short leases.
pub(crate) const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// A client for one cluster. Clones share connections and the known leader.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    traceparent: Option<HeaderValue>,
}

#[derive(Debug)]
struct Shared {
    http: hyper_util::client::legacy::Client<Connector, Full<Bytes>>,
    api_key: Arc<ApiKey>,
    nodes: Arc<Nodes>,
    leader_watch: LeaderWatch,
    confirm_support: ConfirmSupport,
    options: ClientOptions,
    slots: Semaphore,
    long_poll_slots: Semaphore,
    renewal_slots: Semaphore,
}

#[derive(Clone, Copy, Debug)]
struct Deadlines {
    /// The end of the long poll. A retry on another node waits only for the remainder.
    held: Instant,
    /// The end of all attempts.
    all: Instant,
}

/// A final response, successful or not.
#[derive(Debug)]
pub(crate) struct ApiResponse {
    url: String,
    status: StatusCode,
    pub(crate) body: Bytes,
    /// Replaces `body` if a streamed request succeeded.
    stream: Option<Box<StreamedResponse>>,
}

/// A failed attempt that may be retried.
struct AttemptError {
    cause: Cause,
    /// Whether the request may have been applied anyway.
    is_unknown: bool,
}

impl Shared {
    /// Waits for a free slot. Returns `None` on timeout.
    async fn acquire(
        &self,
        class: RequestClass,
        ends: Instant,
    ) -> Option<Option<SemaphorePermit<'_>>> {
        let slots = match class {
            RequestClass::Ordinary => &self.slots,
            RequestClass::LongPoll => &self.long_poll_slots,
            RequestClass::Renewal => &self.renewal_slots,
            RequestClass::Unlimited => return Some(None),
        };
        let taken = timeout_at(ends, slots.acquire()).await.ok()?;
        taken.ok().map(Some)
    }
}

impl Deadlines {
    fn new(call: &ApiRequest, deadline: Duration) -> Self {
        let held = Instant::now() + call.hold;
        Self {
            held,
            all: held + deadline.min(TIME_MAX),
        }
    }
}

impl ApiResponse {
    fn is_of_another_cluster(&self) -> bool {
        self.status == StatusCode::MISDIRECTED_REQUEST
    }

    fn is_unauthenticated(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
    }

    /// Decodes the body, or returns the server's error.
    pub(crate) fn value<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        self.accepted()?;
        decode(&self.body).map_err(|error| self.unexpected(&error))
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
            Ok(problem) => problem.into(),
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

    fn unexpected(&self, error: &serde_json::Error) -> ClientError {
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

    /// Whether all long-poll slots are in use.
    pub(crate) fn long_polls_saturated(&self) -> bool {
        self.shared.long_poll_slots.available_permits() == 0
    }

    /// Retries the request until it gets a final response or the deadline passes.
    pub(crate) async fn send(&self, call: &ApiRequest) -> Result<ApiResponse, ClientError> {
        call.validate()?;
        let began = Instant::now();
        let ends = Deadlines::new(call, self.shared.options.deadline);
        let mut pause = BACKOFF_MIN;
        let mut is_unknown = false;
        let mut has_warned = !call.warns_on_failure;
        let mut before: Option<Cause> = None;
        let mut untrusted = BTreeSet::new();
        loop {
            let failure = match self.attempt(call, ends).await {
                // A rejection by another cluster does not resolve an unknown outcome in ours.
                Ok(answer) if is_unknown && answer.is_of_another_cluster() => AttemptError {
                    cause: Cause::OtherCluster { url: answer.url },
                    is_unknown,
                },
                // The earlier attempt may have been applied while the key was still valid.
                Ok(answer) if is_unknown && answer.is_unauthenticated() && !call.is_read => {
                    let cause = answer.into_cause();
                    return Err(final_error(call, cause, is_unknown, began.elapsed()));
                }
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            is_unknown |= failure.is_unknown;
            if let Cause::Tls { url, .. } = &failure.cause {
                untrusted.insert(url.clone());
            }
            let is_over = Instant::now() + pause >= ends.all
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
        let ends = Deadlines::new(call, answer_timeout);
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
        ends: Deadlines,
    ) -> Pin<Box<dyn Future<Output = Result<ApiResponse, AttemptError>> + Send + 'a>> {
        Box::pin(self.run_attempt(call, ends))
    }

    async fn run_attempt(
        &self,
        call: &ApiRequest,
        ends: Deadlines,
    ) -> Result<ApiResponse, AttemptError> {
        let shared = &*self.shared;
        let Some(_slot) = shared.acquire(call.class, ends.all).await else {
            return Err(AttemptError {
                cause: Cause::Busy,
                is_unknown: false,
            });
        };
        let term = shared.leader_watch.term();
        // Choose the node after queueing, since another request may have found the leader.
        let url = shared.nodes.target();
        let now = Instant::now();
        // The response timeout is added to the remaining long-poll time.
        let hold = ends.held.saturating_duration_since(now);
        let left = ends.all.saturating_duration_since(now);
        let time = match call.is_streamed {
            true => left + STALL_MAX,
            false => left.min(shared.options.answer_timeout + hold),
        };
        let key = shared.api_key.header();
        let mut request = request(call, &url, key.as_ref(), hold, time);
        self.add_traceparent(&mut request);
        // Keep other clusters from applying the request.
        if let Some(cluster) = shared.nodes.cluster() {
            request.headers_mut().insert(names::CLUSTER, cluster);
        }
        let handshake = Handshake::watch(&mut request);
        // TCP and TLS get one connect timeout each.
        let connected_by = now + time.min(2 * shared.options.connect_timeout);
        let result = tokio::select! {
            biased;
            failure = handshake.timed_out(&url, connected_by) => Ok(Err(failure)),
            result = timeout(time, self.exchange(request, &url, call.is_streamed)) => result,
            leader = shared.leader_watch.new_leader(&url, term), if call.is_replayable() => {
                shared.nodes.failed(&url);
                shared.nodes.set_leader_hint(&leader);
                let cause = Cause::LeaderChanged { url: url.clone() };
                return Err(AttemptError { cause, is_unknown: true });
            }
        };
        let result = match result {
            Ok(Ok(answer))
                if answer.is_unauthenticated() && shared.api_key.replace(key.as_ref()) =>
            {
                Err(AttemptError {
                    cause: answer.into_cause(),
                    // A revocation also ends a long poll whose write was applied.
                    is_unknown: !call.hold.is_zero(),
                })
            }
            Ok(result) => result,
            Err(_) => Err(AttemptError {
                cause: Cause::Timeout {
                    url: url.clone(),
                    timeout: time,
                },
                is_unknown: true,
            }),
        };
        // `exchange` has already recorded the failure and leader hint of an error response.
        if let Err(failure) = &result
            && !matches!(failure.cause, Cause::Answered { .. })
        {
            let is_unreachable = match failure.cause {
                Cause::Connect { .. } | Cause::Tls { .. } | Cause::OtherCluster { .. } => true,
                // The attempt may have timed out before the connect timeout.
                Cause::Timeout { .. } => !shared.nodes.has_responded(&url),
                _ => false,
            };
            if is_unreachable {
                shared.nodes.unreachable(&url);
            }
            shared.nodes.failed(&url);
        }
        result
    }

    async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
        url: &str,
        is_streamed: bool,
    ) -> Result<ApiResponse, AttemptError> {
        let shared = &*self.shared;
        let response = shared.http.request(request).await;
        let response = response.map_err(|error| classify(url, error))?;
        let header = |name| response.headers().get(name)?.to_str().ok();
        let status = response.status();
        // Only a 421 shows that another cluster did not apply the request.
        let is_refused = status == StatusCode::MISDIRECTED_REQUEST;
        let origin = shared
            .nodes
            .origin(url, response.headers().get(names::CLUSTER));
        let leader = match origin {
            Origin::Ours => {
                shared.nodes.responded(url);
                if let Some(members) = header(names::MEMBERS) {
                    shared.nodes.set_members(members);
                }
                header(names::LEADER).map(str::to_owned)
            }
            Origin::Replacement if is_refused => {
                // Return the error, but try another node next time.
                shared.nodes.failed(url);
                None
            }
            Origin::Replacement | Origin::Other => {
                return Err(AttemptError {
                    cause: Cause::OtherCluster {
                        url: url.to_owned(),
                    },
                    is_unknown: !is_refused,
                });
            }
        };
        if is_streamed && status.is_success() {
            let stream: StreamedResponse = response.map(|body| body.map_err(Into::into).boxed());
            return Ok(ApiResponse {
                url: url.to_owned(),
                status,
                body: Bytes::new(),
                stream: Some(Box::new(stream)),
            });
        }
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX)
            .collect()
            .await
            .map_err(|source| AttemptError {
                cause: Cause::Broken {
                    url: url.to_owned(),
                    source,
                },
                is_unknown: true,
            })?
            .to_bytes();
        let answer = ApiResponse {
            url: url.to_owned(),
            status,
            body,
            stream: None,
        };
        let failure = retryable_error(&answer);
        // Another node may accept the key, for example while the bootstrap key is being replaced.
        let has_failed = failure.is_some() || answer.is_unauthenticated();
        if has_failed {
            shared.nodes.failed(url);
        }
        match leader {
            // Ignore a hint that points to the node that just failed.
            Some(leader) if !has_failed || !is_same_node(&leader, url) => {
                shared.nodes.set_leader_hint(&leader);
            }
            _ => {}
        }
        failure.map_or(Ok(answer), Err)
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

/// Returns an error if the request may succeed later or on another node.
fn retryable_error(answer: &ApiResponse) -> Option<AttemptError> {
    if !answer.status.is_server_error() {
        return None;
    }
    let problem = decode_problem(answer.status, &answer.body).ok();
    let code = problem.as_ref().and(exact_code(&answer.body).ok());
    let is_unknown = match code {
        Some(
            ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::Overloaded
            | ErrorCode::StartActionPending,
        ) => false,
        // An unknown or internal error may have occurred after the commit.
        Some(ErrorCode::UnknownOutcome | ErrorCode::Internal) | None => true,
        // A definite rejection, such as `no_server` or `cluster_full`.
        Some(_) => return None,
    };
    let cause = Cause::Answered {
        url: answer.url.clone(),
        status: answer.status.as_u16(),
        code,
        detail: problem.map_or_else(String::new, |problem| problem.to_string()),
    };
    Some(AttemptError { cause, is_unknown })
}
