//! Identifies the sender by a bearer token, a session cookie or a header from a forwarding peer.

use std::sync::Arc;

use fermata_api::auth::{AuthStatus, Denial, Secret};
use fermata_api::headers::CSRF;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, BOOTSTRAP};
use fermata_replica::Leadership;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use subtle::ConstantTimeEq;
use tokio::time::Instant;

use super::sync::sync;
use super::token::Token;
use crate::config::auth::hash_secret;
use crate::middleware::leader_forwarding::Forwarded;
use crate::protocol::deadline::Deadline;
use crate::protocol::principal::{FORWARDED_KEY, Principal, tag};
use crate::protocol::response::ApiError;
use crate::protocol::session;
use crate::state::AppState;

/// Returns `None` if the node requires a key and the request has none.
pub(super) async fn authenticate(
    app: &AppState,
    parts: &Parts,
) -> Result<Option<Principal>, ApiError> {
    let headers = &parts.headers;
    if parts.extensions.get::<Forwarded>().is_some()
        && let Some(value) = headers.get(FORWARDED_KEY)
    {
        return by_peer(app, headers, value.to_str().unwrap_or_default())
            .await
            .map(Some);
    }
    let status = app.auth_status();
    if status == AuthStatus::Off {
        return Ok(Some(Principal::ANONYMOUS));
    }
    if let Some(secret) = bearer(headers) {
        return by_secret(app, headers, secret).await.map(Some);
    }
    match by_cookie(app, headers).await? {
        Some(_) if !parts.method.is_safe() && !headers.contains_key(CSRF) => {
            let detail = format!("a write with a session cookie needs the {CSRF} header");
            Err(ApiError::denied(Denial::Csrf, detail))
        }
        None if status == AuthStatus::Optional => {
            let mut principal = Principal::ANONYMOUS;
            principal.is_guest = app.replica.read(ClusterState::requires_keys);
            Ok(Some(principal))
        }
        principal => Ok(principal),
    }
}

/// Other schemes are ignored, because they may be meant for a reverse proxy.
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(AUTHORIZATION)?.as_bytes();
    let mut words = value.splitn(2, |byte| *byte == b' ');
    let is_bearer = words.next()?.eq_ignore_ascii_case(b"bearer");
    let secret = std::str::from_utf8(words.next().unwrap_or_default());
    is_bearer.then(|| secret.unwrap_or_default().trim())
}

pub(super) async fn by_secret(
    app: &AppState,
    headers: &HeaderMap,
    secret: &str,
) -> Result<Principal, ApiError> {
    let hash = hash_secret(secret);
    let auth = app.options.auth.as_ref();
    if auth.is_some_and(|auth| auth.bootstrap_hash.ct_eq(&hash).into()) {
        return Ok(Principal::bootstrap());
    }
    let found = match Secret::is_well_formed(secret) {
        true => find(app, headers, |state| state.key_with_hash(&hash).cloned()).await?,
        false => None,
    };
    valid(app, found)
}

/// The peer has checked the secret, but may not have seen a revocation or logout yet.
async fn by_peer(app: &AppState, headers: &HeaderMap, value: &str) -> Result<Principal, ApiError> {
    let (id, given) = value.split_once(' ').unwrap_or_default();
    let found = by_id(app, headers, id, |key| given.parse() == Ok(tag(key))).await?;
    let mut principal = valid(app, found)?;
    principal.session = session::read(headers);
    app.check_session(&principal)?;
    Ok(principal)
}

/// An outdated cookie counts as none, so that the browser can log in again.
async fn by_cookie(app: &AppState, headers: &HeaderMap) -> Result<Option<Principal>, ApiError> {
    let (Some(auth), Some(token)) = (&app.options.auth, Token::read(app, headers)) else {
        return Ok(None);
    };
    let is_signed = |key: &ApiKey| token.is_signed_for(auth, key);
    let Some(mut found) = by_id(app, headers, token.key, is_signed).await? else {
        return Ok(None);
    };
    found.session = Some(token.session);
    // This node may have missed a logout. The bootstrap key must work without a leader, though.
    let has_leader = || !matches!(*app.replica.leadership().borrow(), Leadership::Unknown);
    if !app.are_keys_fresh() && has_leader() {
        let deadline = Deadline::of(headers, Instant::now())?;
        let _ = Box::pin(sync(app, deadline.at)).await;
    }
    let is_valid = app.check_expiry(&found).is_ok() && app.check_session(&found).is_ok();
    Ok(is_valid.then_some(found))
}

/// The sender of a logout, unless its session is invalid already.
pub(super) async fn by_session(
    app: &AppState,
    parts: &Parts,
) -> Result<Option<Principal>, ApiError> {
    if parts.extensions.get::<Forwarded>().is_none() {
        return by_cookie(app, &parts.headers).await;
    }
    match authenticate(app, parts).await {
        Err(error) if error.denial == Some(Denial::Unauthenticated) => Ok(None),
        found => found,
    }
}

async fn by_id(
    app: &AppState,
    headers: &HeaderMap,
    id: &str,
    is_proven: impl Fn(&ApiKey) -> bool,
) -> Result<Option<Principal>, ApiError> {
    if id == BOOTSTRAP {
        let principal = Principal::bootstrap();
        return Ok(principal
            .key
            .as_deref()
            .is_some_and(is_proven)
            .then_some(principal));
    }
    let lookup = |state: &ClusterState| {
        Some(&state.key(id)?.key)
            .filter(|key| is_proven(key))
            .cloned()
    };
    find(app, headers, lookup).await
}

/// Looks up a replicated key. A miss is final only after a sync, since the key may be new.
async fn find(
    app: &AppState,
    headers: &HeaderMap,
    lookup: impl Fn(&ClusterState) -> Option<Arc<ApiKey>>,
) -> Result<Option<Principal>, ApiError> {
    let lookup = |state: &ClusterState| Some(Principal::of_stored(state, lookup(state)?));
    if app.are_keys_fresh()
        && let Some(principal) = app.replica.read(lookup)
    {
        return Ok(Some(principal));
    }
    let deadline = Deadline::of(headers, Instant::now())?;
    Box::pin(sync(app, deadline.at)).await?;
    Ok(app.replica.read(lookup))
}

fn valid(app: &AppState, found: Option<Principal>) -> Result<Principal, ApiError> {
    let detail = match app.options.auth {
        Some(_) => "the API key is unknown or was revoked",
        None => "the API key is unknown or was revoked, and this node has no bootstrap key",
    };
    let principal = found.ok_or_else(|| ApiError::denied(Denial::Unauthenticated, detail))?;
    app.check_expiry(&principal)?;
    Ok(principal)
}
