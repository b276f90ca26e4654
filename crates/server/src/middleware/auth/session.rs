//! `/v1/session`: the sender's identity, and login.
//!
//! These handlers run outside load shedding, so that senders without a key cannot take its slots.

use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use cookie::{Cookie, SameSite};
use fermata_api::auth::{Denial, LoginRequest, SessionView};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::access::Role;
use fermata_pool::session::Session;
use http::header::{ORIGIN, SET_COOKIE};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use http_body_util::{BodyExt, Limited};
use tokio::time::timeout;

use super::{credentials, token};
use crate::config::OverTls;
use crate::convert::{keys, to_api};
use crate::handlers::access::keys::no_store;
use crate::middleware::load_shedding::drain_later;
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

const SESSION_S_MIN: u64 = 60;
/// The default, and the maximum for keys that can change anything.
const SESSION_S: u64 = 12 * 3_600;
/// Browsers keep a cookie for at most 400 days.
const VIEWER_SESSION_S_MAX: u64 = 365 * 86_400;
const LOGIN_BYTES_MAX: usize = 2_048;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn get(
    State(app): State<AppState>,
    principal: Option<Extension<Principal>>,
) -> Response {
    respond(&app, principal.as_deref())
}

pub(crate) async fn login(
    State(app): State<AppState>,
    parts: Parts,
    body: Body,
) -> Result<Response, ApiError> {
    let login = read_login(&parts, body).await.ok_or_else(|| {
        // A parser's message could quote the key.
        let detail =
            format!(
"expected {{\"key\": \"API_KEY\"}}, optionally with \"duration_s\": SECONDS, in at most \
            {LOGIN_BYTES_MAX} bytes"
);
        ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("key")
    })?;
    let Some(auth) = &app.options.auth else {
        let detail = "this node has no bootstrap key, so it cannot create sessions";
        return Err(ApiError::denied(Denial::Forbidden, detail));
    };
    let mut principal =
        credentials::by_secret(&app, &parts.headers, login.key.expose().trim()).await?;
    let key = principal.key.clone().ok_or_else(ApiError::missing_key)?;
    let duration_s = duration_s(login.duration_s, keys::role_of(&key))?;
    let now = app.replica.now();
    // A session is identified by its expiry. Jitter keeps two logins at the same cluster time
    // apart.
    let jitter_us = i64::from(rand::random::<u16>());
    let generation = app.replica.read(|state| state.session_generation(&key.id));
    let session = Session::new(now.plus_s(duration_s).plus_us(-jitter_us), generation);
    principal.session = Some(session);
    let key_s = key.expires_at.map(|at| at.since_us(now) / 1_000_000);
    let age_s = duration_s.cast_signed().min(key_s.unwrap_or(i64::MAX));
    let token = token::issue(auth, &key, session);
    let response = respond(&app, Some(&principal));
    Ok(with_cookie(&app, &parts, &token, age_s, response))
}

fn duration_s(given: Option<u64>, role: fermata_api::auth::Role) -> Result<u64, ProblemDetails> {
    let most = match role {
        fermata_api::auth::Role::Viewer => VIEWER_SESSION_S_MAX,
        _ => SESSION_S,
    };
    let duration_s = given.unwrap_or(SESSION_S);
    if (SESSION_S_MIN..=most).contains(&duration_s) {
        return Ok(duration_s);
    }
    let detail = format!(
        "invalid duration_s: got {duration_s}, expected {SESSION_S_MIN} to {SESSION_S}, or up to \
        {VIEWER_SESSION_S_MAX} for a viewer key"
    );
    Err(ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("duration_s"))
}

async fn read_login(parts: &Parts, mut body: Body) -> Option<LoginRequest> {
    let read = timeout(
        LOGIN_TIMEOUT,
        Limited::new(&mut body, LOGIN_BYTES_MAX).collect(),
    )
    .await;
    drain_later(parts, body);
    serde_json::from_slice(&read.ok()?.ok()?.to_bytes()).ok()
}

/// The cookie has no `Path`, so the browser uses `PREFIX/v1`, whatever prefix a proxy adds.
pub(super) fn with_cookie(
    app: &AppState,
    request: &Parts,
    value: &str,
    age_s: i64,
    mut response: Response,
) -> Response {
    // Behind a proxy, only `Origin` tells which scheme the browser uses.
    let is_secure = match request.headers.get(ORIGIN) {
        Some(origin) => origin.as_bytes().starts_with(b"https:"),
        None => request.extensions.get::<OverTls>().is_some(),
    };
    let cookie = Cookie::build((token::cookie_name(app), value))
        .http_only(true)
        .same_site(SameSite::Strict)
        .secure(is_secure)
        .max_age(cookie::time::Duration::seconds(age_s));
    // Names and tokens are ASCII.
    if let Ok(cookie) = HeaderValue::try_from(cookie.to_string()) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

fn respond(app: &AppState, principal: Option<&Principal>) -> Response {
    let mut view = SessionView::default();
    view.auth = app.auth_status();
    if let Some(principal) = principal {
        // A guest may not use admin routes, so the dashboard should not offer them.
        let role = match principal.is_guest {
            true => Role::Submitter,
            false => principal.role(),
        };
        view.role = Some(keys::role(role));
        view.limits = principal
            .key
            .as_ref()
            .is_none_or(|key| key.may_set_limits());
        view.expires_at = principal.expires_at().map(to_api::time);
        if let Some(key) = &principal.key {
            view.role = Some(keys::role_of(key));
            view.key = Some(key.id.to_string());
            view.events = keys::names(&key.events);
            view.capacity_keys = keys::names(&key.capacity_keys);
            view.server = key.worker.as_deref().map(str::to_owned);
            view.owner = Some(key.owner.to_string());
            keys::show_restrictions!(view, principal.restrictions(), principal.reads_bound);
        }
    }
    let mut response = no_store(json(StatusCode::OK, &view));
    app.set_cluster_header(response.headers_mut());
    response
}
