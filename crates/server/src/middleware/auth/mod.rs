//! Checks the origin, key and role of every request before its body is read.
//!
//! The leader checks a forwarded request again. Bindings and ownership depend on the body, so the
//! handlers check those.

mod credentials;
pub(crate) mod logout;
pub(crate) mod policy;
pub(crate) mod scrape;
pub(crate) mod session;
mod sync;
mod token;

use std::net::IpAddr;
use std::pin::pin;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use fermata_api::auth::{AuthStatus, Denial};
use fermata_api::excerpt::excerpt;
use fermata_pool::access::ApiKey;
use http::header::{AUTHORIZATION, HOST, ORIGIN};
use http::request::Parts;
use http::{HeaderMap, Method};

use self::policy::{Access, Rule};
use crate::config::PublicUrl;
use crate::convert::keys;
use crate::middleware::Continuation;
use crate::middleware::load_shedding::drain_later;
use crate::protocol::deferred::Deferred;
use crate::protocol::extract::{decode_id, header_text};
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;
use crate::state::AppState;

pub(crate) use sync::maintain;

/// Attaches the [`Principal`] to a request, or rejects it.
pub(crate) async fn guard(
    app: &AppState,
    rule: &Rule,
    mut request: BoxedRequest<Body>,
    next: impl Continuation<Body>,
) -> Response {
    let principal = match authorize(app, rule, &request.parts).await {
        Ok(principal) => principal,
        Err(error) => return reject(app, request, error),
    };
    let parts = &mut *request.parts;
    if let Some(principal) = &principal {
        parts.extensions.insert(principal.clone());
    }
    let is_safe = parts.method.is_safe();
    // A `DELETE` never waits long, and a key may revoke itself.
    let revocable = principal.filter(|it| it.is_revocable() && parts.method != Method::DELETE);
    // Pinned, so that this large future is not copied into the next one.
    let handled = pin!(next.run(request));
    let Some(principal) = revocable else {
        return handled.await;
    };
    let response = while_authorized(app, &principal, is_safe, handled).await;
    if response.extensions().get::<Deferred>().is_none() {
        return response;
    }
    let app = app.clone();
    let rest =
        async move { while_authorized(&app, &principal, is_safe, Deferred::of(response)).await };
    Deferred::new(rest).into_response()
}

/// Responds to a request whose body has not been read.
pub(crate) fn reject(app: &AppState, request: BoxedRequest<Body>, error: ApiError) -> Response {
    drain_later(&request.parts, request.body);
    rejection(app, error)
}

/// Cancels the request, as a disconnect would, when the sender loses access.
async fn while_authorized(
    app: &AppState,
    principal: &Principal,
    is_safe: bool,
    response: impl Future<Output = Response>,
) -> Response {
    tokio::select! {
        biased;
        response = response => response,
        error = app.access_ended(principal) => match error.is_no_leader && !is_safe {
            // `no_leader` would promise that the write had no effect.
            true => rejection(app, ApiError::unknown()),
            false => rejection(app, error),
        },
    }
}

fn rejection(app: &AppState, error: ApiError) -> Response {
    let mut response = error.into_response();
    app.set_cluster_header(response.headers_mut());
    response
}

async fn authorize(
    app: &AppState,
    rule: &Rule,
    parts: &Parts,
) -> Result<Option<Principal>, ApiError> {
    let access = rule.access;
    check_host(app, parts)?;
    if access != Access::Asset {
        check_origin(app, &parts.headers)?;
    }
    if matches!(access, Access::Asset | Access::Public) {
        return Ok(None);
    }
    // A client of another cluster must hear that, and not that its key is wrong.
    app.check_cluster(&parts.headers)?;
    let principal = credentials::authenticate(app, parts).await?;
    if access == Access::Identified {
        return Ok(principal);
    }
    let principal = principal.ok_or_else(ApiError::missing_key)?;
    match &principal.key {
        Some(key) if key.is_billing() => check_billing(key, rule, parts.uri.path())?,
        _ => check_role(access, &principal)?,
    }
    match &principal.key {
        None if access == Access::AdminKey && app.auth_status() == AuthStatus::Off => {
            let detail = "authentication is off; start the nodes with --bootstrap-key-file";
            Err(ApiError::denied(Denial::Forbidden, detail))
        }
        None if access == Access::AdminKey => Err(ApiError::missing_key()),
        None if access == Access::Admin && principal.is_guest => {
            let detail = "the cluster requires keys, so this request needs an admin key even on a \
                node with --auth optional";
            Err(ApiError::denied(Denial::Unauthenticated, detail))
        }
        _ => Ok(Some(principal)),
    }
}

fn check_billing(key: &ApiKey, rule: &Rule, path: &str) -> Result<(), ApiError> {
    let quota = rule
        .id_range(path)
        .map(|range| decode_id(&path[range]))
        .transpose()?;
    let is_listed = quota.is_none_or(|name| key.capacity_keys.iter().any(|it| **it == *name));
    if rule.admits_billing && is_listed {
        return Ok(());
    }
    let detail = format!(
        "API key \"{}\" has the role billing, so it may only assign plans, grant credits and \
         read tenants in {:?}",
        key.id, key.capacity_keys
    );
    Err(ApiError::denied(Denial::Forbidden, detail))
}

/// Rejects a key whose role does not have this access.
pub(crate) fn check_role(access: Access, principal: &Principal) -> Result<(), ApiError> {
    let Some(key) = principal.key.as_ref().filter(|it| !access.allows(it.role)) else {
        return Ok(());
    };
    let (role, needed) = (keys::role(key.role), access.name());
    let detail = format!(
        "API key \"{}\" has the role {role}, but this request needs {needed}",
        key.id
    );
    Err(ApiError::denied(Denial::Forbidden, detail))
}

/// After DNS rebinding, a page of another site can read from a node that needs no key, and sends no `Origin`.
/// Its name is then in `Host`. A forwarded request has none, and was checked by the node that received it.
fn check_host(app: &AppState, parts: &Parts) -> Result<(), ApiError> {
    let given = parts.headers.get(HOST).map(header_text);
    let Some(given) = given.as_deref().or(parts.uri.host()) else {
        return Ok(());
    };
    let name = match given.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|it| it.is_ascii_digit()) => name,
        _ => given,
    };
    let name = name.trim_end_matches('.');
    // A page that has a key gains nothing from its name, and a wrong key is rejected later.
    let needs_key = || match app.auth_status() {
        AuthStatus::Required => true,
        status => status == AuthStatus::Optional && parts.headers.contains_key(AUTHORIZATION),
    };
    if name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || needs_key()
        || has_own_url(app, |url| url.has_host(name))
    {
        return Ok(());
    }
    let detail = format!(
        "host \"{0}\" is not a name of this cluster, which needs no API key; allow it with --public-url http://{0}",
        excerpt(given)
    );
    Err(ApiError::denied(Denial::ForeignOrigin, detail))
}

fn has_own_url(app: &AppState, matches: impl Fn(&PublicUrl) -> bool) -> bool {
    let members = app.replica.members().into_iter();
    let mut advertised = members.filter_map(|it| it.client_url.parse::<PublicUrl>().ok());
    app.options.public_urls.iter().any(&matches) || advertised.any(|url| matches(&url))
}

/// Rejects requests from other sites. `Host` proves nothing, because DNS rebinding makes it match.
fn check_origin(app: &AppState, headers: &HeaderMap) -> Result<(), ApiError> {
    let is_own = |origin: PublicUrl| has_own_url(app, |url| url.serves(&origin));
    let mut origins = headers.get_all(ORIGIN).iter().map(header_text);
    let Some(foreign) = origins.find(|origin| !origin.parse().is_ok_and(is_own)) else {
        return Ok(());
    };
    let detail = format!(
        "origin \"{}\" is not an address of this cluster; allow it with --public-url",
        excerpt(&foreign)
    );
    Err(ApiError::denied(Denial::ForeignOrigin, detail))
}
