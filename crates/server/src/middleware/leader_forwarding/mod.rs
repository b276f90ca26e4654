//! Routes each request to the leader.
//!
//! The leader handles a request locally; for reads and dry runs it first confirms its leadership
//! with a quorum. A follower forwards the request, or redirects with 307 if the client asks for
//! that. Without a leader, the request waits until its deadline.
//!
//! A request is retried only if it certainly had no effect. Otherwise the response is
//! `unknown_outcome` and the client decides what to do (F06).
//!
//! # Caveats
//!
//! - A request is forwarded at most once, so that two nodes cannot pass it back and forth.
//! - A stale read reports its age relative to the node's leader. If that leader has lost its
//!   quorum, the data is older.

pub(crate) mod wire;

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use fermata_api::bounds::POLL_WAIT_MS_MAX;
use fermata_api::excerpt::excerpt;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::{headers, routes};
use fermata_replica::{ForwardError, Leadership, Member};
use http::header::{CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, LOCATION};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use http_body_util::BodyExt;
use tokio::time::{Instant, sleep_until};

use crate::middleware::leader_forwarding::wire::{ForwardedRequest, ForwardedResponse};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{flag, header_text};
use crate::protocol::header_names;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::{ApiError, NoLeader};
use crate::state::AppState;
use crate::state::capacity::RequestSlot;

/// Retry interval when no leadership change is signalled.
const LEADER_RETRY_MS: u64 = 25;
/// The headers that are forwarded. [`copy_for_handler`] filters too, so a header missing from this
/// list fails on every node and not only after forwarding.
static ALLOWED_HEADERS: [HeaderName; 7] = [
    crate::idempotency::job_id::ID_SEED,
    CONTENT_TYPE,
    header_names::TRACEPARENT,
    header_names::IDEMPOTENCY_KEY,
    IF_MATCH,
    IF_NONE_MATCH,
    header_names::PREFER,
];
static PRECONDITIONS: [HeaderName; 2] = [IF_MATCH, IF_NONE_MATCH];

/// A request extension that marks a forwarded request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forwarded;

/// Whether a route responds immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResponseMode {
    Immediate,
    /// The leader may wait until it has an update.
    LongPoll,
}

/// Whether a route accepts `If-Match` and `If-None-Match`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preconditions {
    /// The resource has a revision.
    Supported,
    /// The resource has no revision, so a precondition is rejected instead of ignored.
    Unsupported,
}

/// What the leader does with a request. It may run again if it had no effect.
pub(crate) trait LeaderHandler: Send + Sync {
    fn run(&self, app: &AppState, request: &BoxedRequest) -> impl Future<Output = Response> + Send;
}

impl<H, F> LeaderHandler for H
where
    H: Fn() -> F + Send + Sync,
    F: Future<Output = Response> + Send,
{
    fn run(&self, _: &AppState, _: &BoxedRequest) -> impl Future<Output = Response> + Send {
        self()
    }
}

enum Attempt {
    Done(Response),
    /// The request had no effect and is safe to retry.
    Retry(Response),
}

/// Handles the request locally, forwards it or redirects it.
pub(crate) async fn route_to_leader(
    app: &AppState,
    mode: ResponseMode,
    conditions: Preconditions,
    mut request: BoxedRequest,
    handler: impl LeaderHandler,
) -> Response {
    let parts = &mut *request.parts;
    let deadline = match Deadline::of_request(&parts.extensions) {
        Ok(deadline) => deadline,
        Err(problem) => return ApiError::from(problem).into_response(),
    };
    if conditions == Preconditions::Unsupported
        && let Some(problem) = unsupported_precondition(parts)
    {
        return ApiError::from(problem).into_response();
    }
    if parts.method.is_safe() && flag(&parts.uri, "consistency", "stale") {
        let mut response = handler.run(app, &request).await;
        let principal = request.parts.extensions.get();
        // No leader checks this read, and a node that is catching up may require keys by now.
        if let Err(error) = app.check_access(principal.unwrap_or(&Principal::ANONYMOUS)) {
            return error.into_response();
        }
        app.set_staleness_headers(response.headers_mut());
        return response;
    }
    if mode == ResponseMode::LongPoll {
        detach(parts);
    }
    let routed = RoutedRequest {
        app,
        mode,
        deadline,
        is_read: parts.method.is_safe() || is_dry_run(&parts.uri),
        is_forwarded: parts.extensions.get::<Forwarded>().is_some(),
        request,
        handler,
    };
    routed.run().await
}

/// A copy for a handler that consumes its request.
pub(crate) fn copy_for_handler(request: &BoxedRequest) -> Request {
    let BoxedRequest { parts, body } = request;
    let mut copy = Request::new(Body::from(body.clone()));
    *copy.method_mut() = parts.method.clone();
    *copy.uri_mut() = parts.uri.clone();
    *copy.headers_mut() = allowed_headers(&parts.headers);
    *copy.extensions_mut() = parts.extensions.clone();
    copy
}

struct RoutedRequest<'a, H> {
    app: &'a AppState,
    mode: ResponseMode,
    deadline: Deadline,
    is_read: bool,
    is_forwarded: bool,
    request: BoxedRequest,
    handler: H,
}

impl<H: LeaderHandler> RoutedRequest<'_, H> {
    async fn run(&self) -> Response {
        let mut leadership = self.app.replica.leadership();
        loop {
            let now = leadership.borrow_and_update().clone();
            let no_leader = match now {
                Leadership::Leader { .. } => match self.handle_locally().await {
                    Attempt::Done(response) => return response,
                    Attempt::Retry(response) => response,
                },
                Leadership::Follower { .. } | Leadership::Unknown if self.is_forwarded => {
                    return ApiError::no_leader("this node is not the leader").into_response();
                }
                Leadership::Follower { leader } if self.wants_redirect() => {
                    return redirect(&leader, &self.request.parts.uri);
                }
                // Boxed to keep the future small for requests that the leader gets directly.
                Leadership::Follower { leader } => match Box::pin(self.forward(&leader)).await {
                    Attempt::Done(response) => return response,
                    Attempt::Retry(response) => response,
                },
                Leadership::Unknown => self.app.no_leader().into_response(),
            };
            let retry_at = Instant::now() + Duration::from_millis(LEADER_RETRY_MS);
            let is_hopeless = self.is_forwarded || self.app.replica.kept_out().is_some();
            if is_hopeless || retry_at >= self.deadline.at {
                return no_leader;
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() {
                    return no_leader;
                },
                () = sleep_until(retry_at) => {}
            }
        }
    }

    fn wants_redirect(&self) -> bool {
        flag(&self.request.parts.uri, "redirect", "true")
    }

    async fn handle_locally(&self) -> Attempt {
        if self.is_read
            && let Err(error) = Box::pin(self.app.confirm(self.deadline)).await
        {
            return Attempt::Retry(error.into_response());
        }
        let mut response = self.handler.run(self.app, &self.request).await;
        self.app.set_leader_headers(response.headers_mut());
        if response.extensions().get::<NoLeader>().is_some() {
            Attempt::Retry(response)
        } else {
            Attempt::Done(response)
        }
    }

    async fn forward(&self, leader: &Member) -> Attempt {
        let deadline = match self.mode {
            ResponseMode::LongPoll if !self.deadline.is_given => {
                self.deadline.left() + Duration::from_millis(POLL_WAIT_MS_MAX)
            }
            ResponseMode::LongPoll | ResponseMode::Immediate => self.deadline.left(),
        };
        if self.mode == ResponseMode::LongPoll
            && let Some(slot) = self
                .request
                .parts
                .extensions
                .get::<std::sync::Arc<RequestSlot>>()
            && let Err(error) = slot.hold_with_body()
        {
            return Attempt::Done(error.into_response());
        }
        let BoxedRequest { parts, body } = &self.request;
        let mut call = ForwardedRequest {
            method: parts.method.clone(),
            uri: parts.uri.clone(),
            headers: allowed_headers(&parts.headers),
            body: body.clone(),
        };
        write_sender(parts, &mut call.headers);
        if self.mode == ResponseMode::Immediate || self.deadline.is_given {
            // The leader's response must get back before the deadline here.
            let transit = self.app.replica.timers().round_trip_max().min(deadline / 4);
            let left_ms = u64::try_from((deadline - transit).as_millis()).unwrap_or(u64::MAX);
            let value = HeaderValue::from(left_ms);
            call.headers.insert(headers::TIMEOUT_MS, value);
        }
        let waits = self.mode == ResponseMode::LongPoll || self.is_read;
        let answer = tokio::select! {
            answer = self.app.replica.forward(call.encode(), deadline) => answer,
            // The previous leader may be frozen and never respond.
            () = replaced(self.app, leader), if waits => {
                return match self.is_read {
                    true => Attempt::Retry(self.app.no_leader().into_response()),
                    // The poll's reports may have been committed.
                    false => Attempt::Done(ApiError::unknown().into_response()),
                };
            }
            // End the long poll so that the client moves to another node.
            () = self.app.detached(), if self.mode == ResponseMode::LongPoll => {
                Err(ForwardError::Unanswered)
            }
        };
        // A leader that stops during the request sends an empty response.
        let answer = answer.and_then(|bytes| {
            (!bytes.is_empty())
                .then_some(bytes)
                .ok_or(ForwardError::Unanswered)
        });
        let response = match answer {
            Ok(bytes) => match ForwardedResponse::decode(&bytes.into()) {
                Ok(answer) if answer.is_no_leader => return Attempt::Retry(relay(answer, leader)),
                Ok(answer) if self.mode == ResponseMode::LongPoll => relay(answer, leader),
                Ok(answer) => Box::pin(relay_within_capacity(
                    self.app,
                    answer,
                    leader,
                    self.is_read,
                ))
                .await
                .into_response(),
                Err(error) => {
                    tracing::error!(%error, leader = leader.node, "malformed leader response");
                    ApiError::unknown().into_response()
                }
            },
            Err(ForwardError::Unanswered) if !self.is_read => ApiError::unknown().into_response(),
            Err(error @ ForwardError::TooLarge { .. }) => ApiError::from(ProblemDetails::new(
                ErrorCode::BodyTooLarge,
                error.to_string(),
            ))
            .into_response(),
            Err(
                error @ (ForwardError::NoLeader
                | ForwardError::Here
                | ForwardError::Unreachable(_)
                | ForwardError::Unanswered
                | ForwardError::Overloaded),
            ) => {
                return Attempt::Retry(ApiError::no_leader(&error.to_string()).into_response());
            }
        };
        Attempt::Done(response)
    }
}

/// Resolves once `leader` has a successor and has had time to say so itself. After a transfer its
/// own response is more precise than an unknown outcome.
async fn replaced(app: &AppState, leader: &Member) {
    const GRACE: Duration = Duration::from_millis(200);
    let is_another = |now: &Leadership| match now {
        Leadership::Leader { .. } => true,
        Leadership::Follower { leader: now } => now.node != leader.node,
        Leadership::Unknown => false,
    };
    // An error means that the replica has stopped, so no response will come either.
    drop(app.replica.leadership().wait_for(is_another).await);
    tokio::time::sleep(GRACE + app.replica.timers().round_trip_max()).await;
}

/// Tells the leader who sent the request.
fn write_sender(parts: &Parts, headers: &mut HeaderMap) {
    let principal = parts.extensions.get().unwrap_or(&Principal::ANONYMOUS);
    principal.write(headers);
    if let Some(actor) = parts.extensions.get::<Actor>() {
        actor.with_key(principal).write(headers);
    }
}

fn unsupported_precondition(parts: &Parts) -> Option<ProblemDetails> {
    let mut names = PRECONDITIONS.iter();
    let (name, value) = names.find_map(|name| Some((name, parts.headers.get(name)?)))?;
    let detail = format!(
        "invalid {name}: got {}, but {} has no revision; only quotas, events, categories, \
                servers and settings do",
        excerpt(&header_text(value)),
        excerpt(parts.uri.path())
    );
    let problem = ProblemDetails::new(ErrorCode::InvalidRequest, detail);
    (!parts.method.is_safe()).then(|| problem.with_field(name.as_str()))
}

/// Copies the URI and headers out of the connection's 8 KiB read buffer, which a long poll would
/// otherwise keep alive.
fn detach(parts: &mut Parts) {
    parts.headers = allowed_headers(&parts.headers);
    for value in parts.headers.values_mut() {
        // Copying a valid value cannot fail.
        if let Ok(copy) = HeaderValue::from_bytes(value.as_bytes()) {
            *value = copy;
        }
    }
    if let Ok(copy) = Uri::try_from(parts.uri.to_string()) {
        parts.uri = copy;
    }
}

fn allowed_headers(given: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in given {
        if ALLOWED_HEADERS.contains(name) {
            headers.append(name.clone(), value.clone());
        }
    }
    headers
}

/// Limits the relayed bytes that slow clients can keep on this node. The response is already in
/// memory, so it does not wait for capacity. It counts half instead, which leaves room for all that
/// the leader builds at once.
async fn relay_within_capacity(
    app: &AppState,
    answer: ForwardedResponse,
    leader: &Member,
    is_read: bool,
) -> Result<Response, ApiError> {
    let bytes = answer.body.len();
    match app
        .capacity
        .reserve_response(bytes / 2, Instant::now())
        .await
    {
        Ok(reservation) => {
            reservation
                .covering(bytes)
                .attach(relay(answer, leader))
                .await
        }
        Err(overloaded) if is_read => Err(overloaded),
        Err(_) => Err(ApiError::unknown()),
    }
}

/// Converts the leader's response and adds the leader's URL.
fn relay(answer: ForwardedResponse, leader: &Member) -> Response {
    let mut response = Response::new(Body::from(answer.body));
    *response.status_mut() = answer.status;
    *response.headers_mut() = answer.headers;
    if answer.is_no_leader {
        response.extensions_mut().insert(NoLeader);
    } else if let Ok(url) = HeaderValue::from_str(&leader.client_url) {
        response.headers_mut().insert(headers::LEADER, url);
    }
    response
}

fn redirect(leader: &Member, uri: &Uri) -> Response {
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let url = format!("{}{target}", leader.client_url.trim_end_matches('/'));
    let (Ok(location), Ok(leader)) = (
        HeaderValue::from_str(&url),
        HeaderValue::from_str(&leader.client_url),
    ) else {
        tracing::error!(leader = leader.node, "leader URL is not a valid header");
        return ApiError::no_leader("the leader has no valid URL to redirect to").into_response();
    };
    let mut response = StatusCode::TEMPORARY_REDIRECT.into_response();
    response.headers_mut().insert(LOCATION, location);
    response.headers_mut().insert(headers::LEADER, leader);
    response
}

fn is_dry_run(uri: &Uri) -> bool {
    uri.path() == routes::JOBS && flag(uri, "dry_run", "true")
}

/// Encodes a response for the node that forwarded the request.
pub(crate) async fn encode_response(response: Response) -> Vec<u8> {
    let (parts, body) = response.into_parts();
    let body = match body.collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => {
            tracing::error!(%error, "cannot read the response body");
            return Vec::new();
        }
    };
    ForwardedResponse {
        status: parts.status,
        is_no_leader: parts.extensions.get::<NoLeader>().is_some(),
        headers: parts.headers,
        body,
    }
    .encode()
}
