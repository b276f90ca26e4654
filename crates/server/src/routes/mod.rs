//! Maps paths to handlers and middleware.
//!
//! From the outside in: metrics, access control, load shedding, long polls or the format check,
//! leader forwarding, and the handler. A route is reachable only if `auth::policy` lists it.

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use fermata_api::routes;
use fermata_pool::format::{API_KEYS, FORMAT_LATEST, MEMORY_BUDGET, QUOTAS};
use futures_util::FutureExt;
use http::StatusCode;
use tokio::time::Instant;
use tower::Service;

use crate::handlers::{
    attempts, audit, backoffs, backup, bulk_cancel, cluster, definitions, impact, jobs, keys,
    launch, leader, memory, poll, pools, servers, take, upgrade, why,
};
use crate::middleware::auth::{guard, session};
use crate::middleware::format_gate::{FormatNeeded, reject_if_unsupported};
use crate::middleware::launch_ids;
use crate::middleware::leader_forwarding::{Preconditions, ResponseMode, route_to_leader};
use crate::middleware::load_shedding::admit;
use crate::middleware::long_poll::long_poll;
use crate::middleware::observe::observe;
use crate::protocol::deferred::Deferred;
use crate::state::AppState;
use crate::telemetry::{health, metrics};

pub(crate) fn router(app: &AppState) -> Router {
    let handlers = Router::new()
        .merge(definitions(app))
        .merge(jobs_and_servers(app))
        .merge(rates(app))
        .merge(quotas(app))
        .merge(members(app))
        .merge(access(app))
        .route(routes::STREAM, crate::stream::start(app))
        .layer(from_fn_with_state(app.clone(), admitted));
    let others = Router::new()
        .route(
            routes::SESSION,
            get(session::get)
                .post(session::login)
                .delete(session::logout),
        )
        // The guard responds first. An explicit fallback keeps its layer in the merge below.
        .fallback(StatusCode::NOT_FOUND)
        .layer(from_fn_with_state(app.clone(), observed));
    let public = Router::new()
        .route(routes::LIVEZ, get(health::livez))
        .route(routes::READYZ, get(health::readyz))
        .route(routes::METRICS, get(metrics::metrics))
        .route(routes::OPENAPI, get(crate::openapi::get))
        .merge(crate::dashboard::router())
        .layer(from_fn_with_state(app.clone(), guarded));
    handlers.merge(others).merge(public).with_state(app.clone())
}

async fn guarded(State(app): State<AppState>, request: Request, next: Next) -> Response {
    guard(&app, request, |request| next.run(request)).await
}

async fn observed(State(app): State<AppState>, request: Request, next: Next) -> Response {
    let guarded = |request| guard(&app, request, |request| next.run(request));
    observe(&app, request, guarded).await
}

async fn admitted(State(app): State<AppState>, request: Request, next: Next) -> Response {
    let admitted = |request| admit(&app, request, |request| next.run(request));
    observe(&app, request, |request| guard(&app, request, admitted)).await
}

/// The busiest route, with its steps composed statically.
async fn launch_route(State(app): State<AppState>, request: Request) -> Response {
    let app = &app;
    let (mode, conditions) = (ResponseMode::Immediate, Preconditions::Unsupported);
    let handler = |request| launch::launch(app, request).map(IntoResponse::into_response);
    let routed = |request| route_to_leader(app, mode, conditions, request, handler);
    long_poll(app, request, |request| {
        launch_ids::assign(app, request, routed)
    })
    .await
}

/// Requests that the leader handles.
fn on_leader(app: &AppState, handlers: MethodRouter<AppState>) -> MethodRouter<AppState> {
    routed(
        app,
        handlers,
        ResponseMode::Immediate,
        Preconditions::Unsupported,
    )
}

/// Leader requests that accept revision preconditions.
fn with_revision(app: &AppState, handlers: MethodRouter<AppState>) -> MethodRouter<AppState> {
    routed(
        app,
        handlers,
        ResponseMode::Immediate,
        Preconditions::Supported,
    )
}

/// Leader requests that can wait for a job.
fn with_long_poll(app: &AppState, handlers: MethodRouter<AppState>) -> MethodRouter<AppState> {
    let layer = |State(app): State<AppState>, request: Request, next: Next| async move {
        long_poll(&app, request, |request| next.run(request)).await
    };
    on_leader(app, handlers).route_layer(from_fn_with_state(app.clone(), layer))
}

/// Leader requests that a leader with an older binary would not understand.
fn gated(
    app: &AppState,
    needed: FormatNeeded,
    handlers: MethodRouter<AppState>,
) -> MethodRouter<AppState> {
    let gate = from_fn_with_state((app.clone(), needed), reject_if_unsupported);
    on_leader(app, handlers).route_layer(gate)
}

fn routed(
    app: &AppState,
    handlers: MethodRouter<AppState>,
    mode: ResponseMode,
    conditions: Preconditions,
) -> MethodRouter<AppState> {
    let layer = move |State(app): State<AppState>, request: Request, next: Next| async move {
        route_to_leader(&app, mode, conditions, request, |request| next.run(request)).await
    };
    handlers.route_layer(from_fn_with_state(app.clone(), layer))
}

fn definitions(app: &AppState) -> Router<AppState> {
    let event = put(definitions::put_event)
        .get(definitions::get_event)
        .delete(definitions::delete_event);
    let category = put(definitions::put_category)
        .get(definitions::get_category)
        .delete(definitions::delete_category);
    let settings = get(definitions::get_settings).put(definitions::put_settings);
    Router::new()
        .route(routes::EVENT, with_revision(app, event))
        .route(
            routes::EVENTS,
            with_revision(app, get(definitions::list_events)),
        )
        .route(routes::CATEGORY, with_revision(app, category))
        .route(
            routes::CATEGORIES,
            with_revision(app, get(definitions::list_categories)),
        )
        .route(routes::SETTINGS, with_revision(app, settings))
        .route(
            routes::MEMORY,
            gated(app, |_| MEMORY_BUDGET, get(memory::get).put(memory::put)),
        )
}

fn jobs_and_servers(app: &AppState) -> Router<AppState> {
    let jobs = post(launch_route).merge(on_leader(app, get(jobs::list)));
    let server = put(servers::put).get(servers::get).delete(servers::delete);
    let poll = routed(
        app,
        post(poll::poll),
        ResponseMode::LongPoll,
        Preconditions::Unsupported,
    );
    Router::new()
        .route(routes::JOBS, jobs)
        .route(routes::CANCEL, on_leader(app, post(bulk_cancel::step)))
        .route(routes::JOB, with_long_poll(app, get(jobs::get)))
        .route(routes::JOB_WHY, on_leader(app, get(why::get)))
        .route(routes::JOB_CANCEL, on_leader(app, post(attempts::cancel)))
        .route(routes::JOB_STARTED, on_leader(app, post(attempts::started)))
        .route(
            routes::JOB_HEARTBEAT,
            on_leader(app, post(attempts::heartbeat)),
        )
        .route(
            routes::JOB_COMPLETED,
            on_leader(app, post(attempts::completed)),
        )
        .route(routes::SERVER, with_revision(app, server))
        .route(routes::SERVERS, on_leader(app, get(servers::list)))
        .route(routes::SERVER_DRAIN, on_leader(app, post(servers::drain)))
        .route(routes::SERVER_LEAVE, on_leader(app, post(servers::leave)))
        .route(routes::SERVER_POLL, poll)
}

fn rates(app: &AppState) -> Router<AppState> {
    let windows = get(pools::list_windows).delete(pools::reset_windows);
    let window = get(pools::get_window).delete(pools::reset_window);
    let overriding = put(pools::put_override)
        .get(pools::get_override)
        .delete(pools::delete_override);
    let stats = get(pools::stats).delete(pools::reset_stats);
    Router::new()
        .route(routes::POOL, on_leader(app, get(pools::get)))
        .route(routes::POOL_IMPACT, on_leader(app, get(impact::get)))
        .route(routes::POOLS, on_leader(app, get(pools::list)))
        .route(routes::WINDOW, on_leader(app, window))
        .route(routes::WINDOWS, on_leader(app, windows))
        .route(routes::OVERRIDE, on_leader(app, overriding))
        .route(
            routes::OVERRIDES,
            on_leader(app, get(pools::list_overrides)),
        )
        .route(routes::STATS, on_leader(app, stats))
        .route(
            routes::AUDIT,
            gated(app, audit::format_needed, get(audit::list)),
        )
}

fn quotas(app: &AppState) -> Router<AppState> {
    let with_quotas = |handlers| gated(app, |_| QUOTAS, handlers);
    let backoff = post(backoffs::extend).delete(backoffs::clear);
    Router::new()
        .route(routes::RATE_TAKE, with_quotas(post(take::take)))
        .route(routes::WINDOW_BACKOFF, with_quotas(backoff))
        .route(routes::BACKOFFS, with_quotas(get(backoffs::list)))
        .route(routes::POOL_TENANTS, with_quotas(get(pools::list_tenants)))
}

fn access(app: &AppState) -> Router<AppState> {
    let with_keys = |handlers| gated(app, |_| API_KEYS, handlers);
    Router::new()
        .route(routes::KEYS, with_keys(get(keys::list).post(keys::create)))
        .route(routes::KEY, with_keys(delete(keys::revoke)))
        .route(
            routes::AUTH,
            with_keys(get(keys::get_settings).put(keys::put_settings)),
        )
}

fn members(app: &AppState) -> Router<AppState> {
    Router::new()
        // Each node reports its own view, even without a leader.
        .route(routes::CLUSTER, get(cluster::get))
        .route(routes::FORMAT, get(upgrade::format))
        .route(routes::BACKUP, get(backup::get))
        .route(routes::LEADER, get(leader::get))
        .route(
            routes::UPGRADE,
            gated(app, |_| FORMAT_LATEST, post(upgrade::upgrade)),
        )
        .route(routes::MEMBERS, on_leader(app, post(cluster::add_member)))
        .route(
            routes::MEMBER,
            on_leader(app, delete(cluster::remove_member)),
        )
        .route(routes::TRANSFER, on_leader(app, post(cluster::transfer)))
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
