//! Builds JSON responses and error responses.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use fermata_api::auth::Denial;
use fermata_api::headers;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_replica::{HeardError, MembershipError, ProposeError};
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderValue, StatusCode};
use serde::Serialize;
use serde_json::Value;

use crate::convert::rejections;

/// Suggested retry delay after a transient error, such as an election or a full queue.
pub(crate) const RETRY_AFTER_MS: u64 = 1_000;

/// Fits a job with small parameters, so that the buffer rarely grows.
const BODY_BYTES_TYPICAL: usize = 1_024;
/// Fits the headers of the cluster and of a rate, so that the table is built once.
const HEADERS_TYPICAL: usize = 8;

/// A failed request.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub(crate) problem: Box<ProblemDetails>,
    /// The request had no effect because this node is not the leader, so it is safe to retry.
    pub(crate) is_no_leader: bool,
    /// Makes the response a 401 or 403.
    pub(crate) denial: Option<Denial>,
}

/// A response extension that carries [`ApiError::is_no_leader`] to the middleware.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoLeader;

impl ApiError {
    /// There is no leader, and the request had no effect.
    pub(crate) fn no_leader(detail: &str) -> Self {
        let mut error = Self::from(ProblemDetails::new(ErrorCode::NoLeader, detail));
        error.is_no_leader = true;
        error
    }

    /// A quorum did not confirm the leader in time. The request had no effect.
    pub(crate) fn quorum_timeout() -> Self {
        Self::no_leader("timed out waiting for a quorum to confirm the leader")
    }

    /// The request may or may not have been applied.
    pub(crate) fn unknown() -> Self {
        let detail = "the request timed out or the leader changed; it may have been applied or \
                      may still be, and retrying with the same id is safe";
        ProblemDetails::new(ErrorCode::UnknownOutcome, detail).into()
    }

    pub(crate) fn overloaded(detail: &str) -> Self {
        ProblemDetails::new(ErrorCode::Overloaded, detail).into()
    }
}

impl From<ProblemDetails> for ApiError {
    fn from(mut problem: ProblemDetails) -> Self {
        let is_transient = matches!(
            problem.code,
            ErrorCode::NoLeader
                | ErrorCode::NotLeader
                | ErrorCode::UnknownOutcome
                | ErrorCode::Overloaded
                | ErrorCode::StartActionPending
        );
        if is_transient && problem.retry_after_ms.is_none() {
            problem.retry_after_ms = Some(RETRY_AFTER_MS);
        }
        Self {
            problem: Box::new(problem),
            is_no_leader: false,
            denial: None,
        }
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { .. } => Self::no_leader("this node is no longer the leader"),
            ProposeError::Stopping => Self::no_leader("this node is shutting down"),
            ProposeError::Unknown => Self::unknown(),
            ProposeError::Overloaded => Self::overloaded("the proposal queue is full"),
            ProposeError::TooLarge { .. } => {
                ProblemDetails::new(ErrorCode::BodyTooLarge, error.to_string()).into()
            }
        }
    }
}

impl From<HeardError> for ApiError {
    fn from(error: HeardError) -> Self {
        match error {
            HeardError::Propose(error) => error.into(),
            HeardError::Refused(refusal) => rejections::refusal(refusal).into(),
            HeardError::Gone => {
                ProblemDetails::new(ErrorCode::UnknownOutcome, error.to_string()).into()
            }
        }
    }
}

impl From<MembershipError> for ApiError {
    fn from(error: MembershipError) -> Self {
        let detail = error.to_string();
        match error {
            MembershipError::NotLeader { .. } => Self::no_leader(&detail),
            MembershipError::Unknown => {
                ProblemDetails::new(ErrorCode::UnknownOutcome, detail).into()
            }
            MembershipError::UnderWay
            | MembershipError::NotCaughtUp { .. }
            | MembershipError::NoSuccessor
            | MembershipError::Needed { .. } => {
                ProblemDetails::new(ErrorCode::MembershipConflict, detail).into()
            }
            MembershipError::Invalid(_) => {
                ProblemDetails::new(ErrorCode::InvalidRequest, detail).into()
            }
            MembershipError::UnknownMember { .. } => {
                ProblemDetails::new(ErrorCode::UnknownMember, detail).into()
            }
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if let Some(denial) = self.denial {
            return denied(denial, &self.problem);
        }
        let mut response = problem(&self.problem);
        if self.is_no_leader {
            response.extensions_mut().insert(NoLeader);
        }
        response
    }
}

impl ApiError {
    /// The error as a part of a larger response.
    pub(crate) fn status_and_body(&self) -> (u16, Value) {
        match self.denial.map(|denial| denial_body(denial, &self.problem)) {
            Some((status, body)) => (status.as_u16(), body),
            None => (self.problem.code.status(), serde_json::json!(self.problem)),
        }
    }
}

pub(crate) fn problem(problem: &ProblemDetails) -> Response {
    extended_problem(problem.code.status(), problem.retry_after_ms, problem)
}

/// The response for a problem with any fields. `Retry-After` is rounded up so that clients never retry too early.
pub(crate) fn extended_problem(
    status: u16,
    retry_after_ms: Option<u64>,
    body: &impl Serialize,
) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = serialize(status, headers::PROBLEM_JSON, body);
    if let Some(after_ms) = retry_after_ms {
        let seconds = HeaderValue::from(after_ms.div_ceil(1_000).max(1));
        response.headers_mut().insert(headers::RETRY_AFTER, seconds);
    }
    response
}

/// No error code has status 401 or 403, so `reason` carries the precise cause.
pub(crate) fn denial_body(denial: Denial, problem: &ProblemDetails) -> (StatusCode, Value) {
    let (status, title) = match denial {
        Denial::Unauthenticated => (StatusCode::UNAUTHORIZED, "Authentication required"),
        _ => (StatusCode::FORBIDDEN, "Permission denied"),
    };
    let mut body = serde_json::json!(problem);
    body["status"] = status.as_u16().into();
    body["title"] = title.into();
    body["reason"] = serde_json::json!(denial);
    (status, body)
}

fn denied(denial: Denial, problem: &ProblemDetails) -> Response {
    let (status, body) = denial_body(denial, problem);
    let mut response = serialize(status, headers::PROBLEM_JSON, &body);
    if status == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Bearer realm=\"fermata\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

pub(crate) fn json<T: Serialize>(status: StatusCode, body: &T) -> Response {
    serialize(status, headers::JSON, body)
}

pub(crate) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

fn serialize<T: Serialize>(status: StatusCode, media_type: &'static str, body: &T) -> Response {
    serialize_sized(status, media_type, body, BODY_BYTES_TYPICAL)
}

/// Like [`json`], for a body of about this size.
pub(crate) fn large_json<T: Serialize>(status: StatusCode, body: &T, bytes: usize) -> Response {
    serialize_sized(status, headers::JSON, body, bytes)
}

fn serialize_sized<T: Serialize>(
    status: StatusCode,
    media_type: &'static str,
    body: &T,
    bytes: usize,
) -> Response {
    let mut json = Vec::with_capacity(bytes);
    let (status, body) = match serde_json::to_writer(&mut json, body) {
        Ok(()) => (status, Body::from(json)),
        Err(error) => {
            tracing::error!(%error, "cannot serialize the response");
            (StatusCode::INTERNAL_SERVER_ERROR, Body::empty())
        }
    };
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.reserve(HEADERS_TYPICAL);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
