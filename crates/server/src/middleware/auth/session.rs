//! `/v1/session`: the sender's identity, login and logout.
//!
//! These handlers run outside load shedding, so that senders without a key cannot take its slots.

use std::time::Duration;

use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::response::Response;
use cookie::{Cookie, SameSite};
use fermata_api::auth::{Denial, LoginRequest, SessionView};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::header::{ORIGIN, SET_COOKIE};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use tokio::time::timeout;

use super::{credentials, token};
use crate::config::OverTls;
use crate::convert::{keys, to_api};
use crate::handlers::keys::no_store;
use crate::protocol::principal::Principal;
use crate::protocol::response::{ApiError, json, no_content};
use crate::state::AppState;

const SESSION_S: u32 = 12 * 3_600;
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
    let login = read_login(body).await.ok_or_else(|| {
        // A parser's message could quote the key.
        let detail =
            format!("expected {{\"key\": \"API_KEY\"}} in at most {LOGIN_BYTES_MAX} bytes");
        ProblemDetails::new(ErrorCode::InvalidRequest, detail).with_field("key")
    })?;
    let Some(auth) = &app.options.auth else {
        let detail = "this node has no bootstrap key, so it cannot create sessions";
        return Err(ApiError::denied(Denial::Forbidden, detail));
    };
    let mut principal =
        credentials::by_secret(&app, &parts.headers, login.key.expose().trim()).await?;
    let ends_at = app.replica.now().plus_s(SESSION_S.into());
    principal.session_ends_at = Some(ends_at);
    let key = principal.key.as_deref().ok_or_else(ApiError::missing_key)?;
    let token = token::issue(auth, key, ends_at);
    Ok(with_cookie(
        &app,
        &parts,
        &token,
        SESSION_S,
        respond(&app, Some(&principal)),
    ))
}

pub(crate) async fn logout(State(app): State<AppState>, parts: Parts) -> Response {
    with_cookie(&app, &parts, "", 0, no_content())
}

async fn read_login(body: Body) -> Option<LoginRequest> {
    let bytes = timeout(LOGIN_TIMEOUT, to_bytes(body, LOGIN_BYTES_MAX)).await;
    serde_json::from_slice(&bytes.ok()?.ok()?).ok()
}

/// The cookie has no `Path`, so the browser uses `PREFIX/v1`, whatever prefix a proxy adds.
fn with_cookie(
    app: &AppState,
    request: &Parts,
    value: &str,
    age_s: u32,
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
        .max_age(cookie::time::Duration::seconds(age_s.into()));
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
        view.role = Some(keys::role(principal.role()));
        view.limits = principal
            .key
            .as_ref()
            .is_none_or(|key| key.may_set_limits());
        view.expires_at = principal.expires_at().map(to_api::time);
        if let Some(key) = &principal.key {
            view.key = Some(key.id.to_string());
            view.events = keys::names(&key.events);
            view.capacity_keys = keys::names(&key.capacity_keys);
            view.server = key.server.as_deref().map(str::to_owned);
        }
    }
    let mut response = no_store(json(StatusCode::OK, &view));
    app.set_cluster_header(response.headers_mut());
    response
}
