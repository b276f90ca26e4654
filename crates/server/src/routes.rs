//! Which path is which call, and what is wrapped around it.
//!
//! From the outside in: admission (every call, known or not), holding (launches and looks that
//! wait), steering (whatever is the leader's to do), the call. Probes have none of them.

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use fermata_api::problem::{ErrorCode, Problem};
use fermata_api::routes;
use fermata_pool::format::FORMAT_LATEST;
use tokio::time::Instant;
use tower::Service;

use crate::admission::admit;
use crate::calls::{
    attempts, audit, cluster, definitions, jobs, poll, pools, probes, servers, upgrade, why,
};
use crate::edge::Edge;
use crate::format_gate::{FormatNeeded, reject_if_unsupported};
use crate::held::hold;
use crate::later::Later;
use crate::refused::Refused;
use crate::steer::{Conditions, Manner, steer};

/// The router of a node.
pub(crate) fn router(edge: &Edge) -> Router {
    let calls = Router::new()
        .merge(definitions(edge))
        .merge(jobs_and_servers(edge))
        .merge(rates(edge))
        .merge(members(edge))
        .fallback(not_found)
        .method_not_allowed_fallback(method_not_allowed)
        // The bound of the contract is kept where the body is read.
        .layer(DefaultBodyLimit::disable())
        .layer(from_fn_with_state(edge.clone(), admit));
    let probes = Router::new()
        .route(routes::LIVEZ, get(probes::livez))
        .route(routes::READYZ, get(probes::readyz))
        .route(routes::METRICS, get(probes::metrics))
        .method_not_allowed_fallback(method_not_allowed);
    calls.merge(probes).with_state(edge.clone())
}

/// Calls that are the leader's to do.
fn led(edge: &Edge, calls: MethodRouter<Edge>) -> MethodRouter<Edge> {
    steered(edge, calls, Manner::Prompt, Conditions::Refused)
}

/// The same, about what has a revision.
fn revised(edge: &Edge, calls: MethodRouter<Edge>) -> MethodRouter<Edge> {
    steered(edge, calls, Manner::Prompt, Conditions::Kept)
}

/// The same, where the answer may be held for a job.
fn held(edge: &Edge, calls: MethodRouter<Edge>) -> MethodRouter<Edge> {
    led(edge, calls).route_layer(from_fn_with_state(edge.clone(), hold))
}

/// Leader requests that a leader with an older binary would not understand.
fn gated(edge: &Edge, needed: FormatNeeded, calls: MethodRouter<Edge>) -> MethodRouter<Edge> {
    let gate = from_fn_with_state((edge.clone(), needed), reject_if_unsupported);
    led(edge, calls).route_layer(gate)
}

fn steered(
    edge: &Edge,
    calls: MethodRouter<Edge>,
    manner: Manner,
    conditions: Conditions,
) -> MethodRouter<Edge> {
    calls.route_layer(from_fn_with_state(
        (edge.clone(), manner, conditions),
        steer,
    ))
}

fn definitions(edge: &Edge) -> Router<Edge> {
    let event = put(definitions::put_event)
        .get(definitions::get_event)
        .delete(definitions::delete_event);
    let category = put(definitions::put_category)
        .get(definitions::get_category)
        .delete(definitions::delete_category);
    let settings = get(definitions::get_settings).put(definitions::put_settings);
    Router::new()
        .route(routes::EVENT, revised(edge, event))
        .route(routes::EVENTS, revised(edge, get(definitions::list_events)))
        .route(routes::CATEGORY, revised(edge, category))
        .route(
            routes::CATEGORIES,
            revised(edge, get(definitions::list_categories)),
        )
        .route(routes::SETTINGS, revised(edge, settings))
}

fn jobs_and_servers(edge: &Edge) -> Router<Edge> {
    let jobs = held(edge, post(jobs::launch)).merge(led(edge, get(jobs::list)));
    let server = put(servers::put).get(servers::get).delete(servers::delete);
    let poll = steered(edge, post(poll::poll), Manner::Held, Conditions::Refused);
    Router::new()
        .route(routes::JOBS, jobs)
        .route(routes::JOB, held(edge, get(jobs::get)))
        .route(routes::JOB_WHY, led(edge, get(why::get)))
        .route(routes::JOB_CANCEL, led(edge, post(attempts::cancel)))
        .route(routes::JOB_STARTED, led(edge, post(attempts::started)))
        .route(routes::JOB_HEARTBEAT, led(edge, post(attempts::heartbeat)))
        .route(routes::JOB_COMPLETED, led(edge, post(attempts::completed)))
        .route(routes::SERVER, revised(edge, server))
        .route(routes::SERVERS, led(edge, get(servers::list)))
        .route(routes::SERVER_DRAIN, led(edge, post(servers::drain)))
        .route(routes::SERVER_LEAVE, led(edge, post(servers::leave)))
        .route(routes::SERVER_POLL, poll)
}

fn rates(edge: &Edge) -> Router<Edge> {
    let windows = get(pools::list_windows).delete(pools::reset_windows);
    let window = get(pools::get_window).delete(pools::reset_window);
    let overriding = put(pools::put_override)
        .get(pools::get_override)
        .delete(pools::delete_override);
    let stats = get(pools::stats).delete(pools::reset_stats);
    Router::new()
        .route(routes::POOL, led(edge, get(pools::get)))
        .route(routes::POOLS, led(edge, get(pools::list)))
        .route(routes::WINDOW, led(edge, window))
        .route(routes::WINDOWS, led(edge, windows))
        .route(routes::OVERRIDE, led(edge, overriding))
        .route(routes::OVERRIDES, led(edge, get(pools::list_overrides)))
        .route(routes::STATS, led(edge, stats))
        .route(
            routes::AUDIT,
            gated(edge, audit::format_needed, get(audit::list)),
        )
}

fn members(edge: &Edge) -> Router<Edge> {
    Router::new()
        // Every node says how it sees the cluster, also where there is no leader.
        .route(routes::CLUSTER, get(cluster::get))
        .route(routes::FORMAT, get(upgrade::format))
        .route(
            routes::UPGRADE,
            gated(edge, |_| FORMAT_LATEST, post(upgrade::upgrade)),
        )
        .route(routes::MEMBERS, led(edge, post(cluster::add_member)))
        .route(routes::MEMBER, led(edge, delete(cluster::remove_member)))
        .route(routes::TRANSFER, led(edge, post(cluster::transfer)))
}

/// Does a call, and logs it once: what it was and how it was answered, never what it carried (F39).
pub(crate) fn answer(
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
            Ok(response) => Later::of(response).await,
            Err(never) => match never {},
        };
        if let Some((method, path, begun)) = logged {
            let status = response.status().as_u16();
            let took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            tracing::debug!(%method, path, status, took_ms, "answered");
        }
        response
    }
}

async fn not_found(request: Request) -> Response {
    let detail = format!("there is no {}", request.uri().path());
    Refused::from(Problem::new(ErrorCode::NotFound, detail)).into_response()
}

async fn method_not_allowed(request: Request) -> Response {
    let detail = format!(
        "{} does not know the method {}; the header Allow names those that it knows",
        request.uri().path(),
        request.method()
    );
    Refused::from(Problem::new(ErrorCode::MethodNotAllowed, detail)).into_response()
}
