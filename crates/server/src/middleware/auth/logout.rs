//! `DELETE /v1/session`: ends a session on all nodes (S112).
//!
//! The receiving node verifies the cookie, so only a valid session reaches the leader.

use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use fermata_api::auth::Denial;
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use tokio::time::Instant;

use super::credentials;
use super::session::with_cookie;
use super::sync::sync;
use super::token::Token;
use crate::middleware::leader_forwarding::{Preconditions, ResponseMode, route_to_leader};
use crate::protocol::deadline::Deadline;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::{ApiError, no_content};
use crate::state::AppState;

/// Says that the logout has ended the session for every copy of the cookie.
const EFFECT: HeaderName = HeaderName::from_static("fermata-session");

/// Keeps the cookie after an error, so that the browser can retry.
pub(crate) async fn logout(State(app): State<AppState>, parts: Parts) -> Response {
    let mut response = end_session(&app, parts.clone()).await.into_response();
    if response.status() != StatusCode::NO_CONTENT {
        return response;
    }
    response
        .headers_mut()
        .insert(EFFECT, HeaderValue::from_static("ended"));
    with_cookie(&app, &parts, "", 0, response)
}

async fn end_session(app: &AppState, mut parts: Parts) -> Result<Response, ApiError> {
    if app.options.auth.is_none()
        && Token::read(app, &parts.headers).is_some()
        && app.replica.read(ClusterState::requires_keys)
    {
        let detail = "this node has no bootstrap key, so it cannot end sessions; use another node";
        return Err(ApiError::denied(Denial::Forbidden, detail));
    }
    let principal = credentials::by_session(app, &parts).await?;
    let Some(command) = principal.as_ref().and_then(command_for) else {
        return Ok(no_content());
    };
    let deadline = Deadline::of(&parts.headers, Instant::now())?;
    parts.extensions.insert(deadline);
    parts
        .extensions
        .insert(principal.unwrap_or(Principal::ANONYMOUS));
    let command = &command;
    let propose = move || async move {
        let ended = app.propose(deadline, command.clone()).await;
        ended.map(|_| no_content()).into_response()
    };
    let request = BoxedRequest {
        parts: Box::new(parts),
        body: Bytes::new(),
    };
    let (mode, conditions) = (ResponseMode::Immediate, Preconditions::Unsupported);
    let response = Box::pin(route_to_leader(app, mode, conditions, request, propose)).await;
    if response.status() == StatusCode::NO_CONTENT {
        // The session has ended even if this node fails to catch up.
        let _ = sync(app, deadline.at).await;
        app.recheck_access();
    }
    Ok(response)
}

fn command_for(principal: &Principal) -> Option<Command> {
    Some(Command::EndSession {
        key: Box::from(&*principal.key.as_ref()?.id),
        ends_at: principal.session?.ends_at,
    })
}
