//! Declares every route, and derives the router, the access policy and the OpenAPI document.
//!
//! To add a route, add its path to `fermata_api::routes` and its declaration to the resource's file
//! here. `route.rs` has the options.
//!
//! A request passes, from the outside in: metrics, access control, load shedding, the format check,
//! the long poll for a job or take, leader forwarding, and the handler.

mod access;
mod batch;
mod cluster;
mod definitions;
mod dispatch;
mod jobs;
mod named_quotas;
mod node;
mod pools;
mod quotas;
mod route;
mod servers;
mod usage;
mod watches;

use std::sync::LazyLock;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::routing::on;
use http::StatusCode;
use tokio::time::Instant;
use tower::Service;

use self::route::Route;
use crate::middleware::auth::guard;
use crate::middleware::auth::policy::Policy;
use crate::middleware::load_shedding::admit;
use crate::middleware::observe::observe;
use crate::openapi;
use crate::protocol::deferred::Deferred;
use crate::state::AppState;

/// The policy is searched in this order, so the busiest resources come first.
static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let resources = [
        batch::routes(),
        jobs::routes(),
        jobs::incident_routes(),
        watches::routes(),
        servers::routes(),
        named_quotas::routes(),
        quotas::routes(),
        definitions::routes(),
        pools::routes(),
        usage::routes(),
        cluster::routes(),
        access::routes(),
        node::routes(),
    ];
    resources.into_iter().flatten().collect()
});

static POLICY: LazyLock<Policy> =
    LazyLock::new(|| Policy::new(ROUTES.iter().map(|route| route.endpoint.rule).collect()));

static OPENAPI: LazyLock<String> = LazyLock::new(|| {
    let document = openapi::document(ROUTES.iter().map(Route::operation).collect());
    format!("{document:#}\n")
});

pub(crate) fn router(app: &AppState) -> Router {
    let (mut sheddable, mut others) = (Router::new(), Router::new());
    for Route { endpoint, .. } in ROUTES.iter() {
        let mut handler = on(endpoint.filter, endpoint);
        if let Some(setup) = endpoint.setup {
            handler = setup(app, handler);
        }
        if endpoint.is_sheddable {
            sheddable = sheddable.route(endpoint.rule.path, handler);
        } else {
            others = others.route(endpoint.rule.path, handler);
        }
    }
    let sheddable = sheddable.layer(from_fn_with_state(app.clone(), admitted));
    // The guard responds first. An explicit fallback keeps its layer in the merge below.
    let others = others
        .fallback(StatusCode::NOT_FOUND)
        .layer(from_fn_with_state(app.clone(), guarded));
    sheddable.merge(others).with_state(app.clone())
}

async fn guarded(State(app): State<AppState>, request: Request, next: Next) -> Response {
    let guarded = |request| guard(&app, &POLICY, request, |request| next.run(request));
    observe(&app, &POLICY, request, guarded).await
}

async fn admitted(State(app): State<AppState>, request: Request, next: Next) -> Response {
    let admitted = |request| admit(&app, request, |request| next.run(request));
    let guarded = |request| guard(&app, &POLICY, request, admitted);
    observe(&app, &POLICY, request, guarded).await
}

/// Handles a request and logs its method, path and status, but never its content (F39).
pub(crate) fn handle(
    mut router: Router,
    request: Request,
) -> impl Future<Output = Response> + Send + 'static {
    let logged = tracing::enabled!(tracing::Level::DEBUG).then(|| {
        let path = request.uri().path().to_owned();
        (request.method().clone(), path, Instant::now())
    });
    let answered = Service::<Request>::call(&mut router, request);
    async move {
        let response = match answered.await {
            Ok(response) => Deferred::of(response).await,
            Err(never) => match never {},
        };
        if let Some((method, path, begun)) = logged {
            let status = response.status().as_u16();
            let took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            tracing::debug!(%method, path, status, took_ms, "request completed");
        }
        response
    }
}

#[cfg(test)]
mod tests;
