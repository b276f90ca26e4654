//! The HTTP server of a fermata node.
//!
//! The server makes no decisions about jobs. It converts requests to commands for the replica, and
//! outcomes to responses. Each module imports only from those listed after it:
//!
//! - `listener`, `tls`, `routes`, `openapi`: connections, handshakes, routing and the OpenAPI document.
//! - `middleware`: load shedding, long polls, format checks and leader forwarding.
//! - `handlers`, `stream`, `dashboard`, `telemetry`: the endpoints.
//! - `start_actions`: HTTP requests that the leader sends before it offers an attempt.
//! - `triggers`: the task with which the leader submits scheduled jobs, notifications and steps.
//! - `state`: the replica handle, capacity limits, notifications and the leader's bookkeeping.
//! - `protocol`, `idempotency`: extractors, responses, job ids and request fingerprints.
//! - `warnings`: the likely mistakes in an edit.
//! - `convert`, `config`: conversion between stored and HTTP types; limits and options.
//!
//! Tasks run on the runtime that calls [`serve`]. The binary uses a dedicated one, so that HTTP
//! load cannot starve Raft.
//!
//! # Caveats
//!
//! - Authentication and TLS are off unless [`Options`] turns them on.
//! - A retry must spell its numbers the same way: `1` and `1.0` are different requests (S40).

#![forbid(unsafe_code)]

mod config;
mod connection_slots;
mod convert;
mod dashboard;
mod handlers;
mod idempotency;
mod listener;
mod middleware;
mod openapi;
mod protocol;
mod routes;
mod start_actions;
mod state;
mod stream;
mod telemetry;
mod tls;
mod triggers;
mod waiting;
mod warnings;
mod write_timeout;

use std::future::Future;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::IntoResponse;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use futures_util::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use crate::member::Replica;
use crate::middleware::leader_forwarding;
use crate::middleware::leader_forwarding::wire;
use crate::protocol::actor::Actor;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::telemetry::audit_log::AuditLog;

pub use config::{
    AllowedHosts, Auth, AuthConfigError, AuthMode, InvalidHost, Options, PublicUrl, TlsMode,
};
pub use fermata_replica::RATE_SPANS_TARGET;
pub use fermata_replica::environment::bind;
pub use listener::ServeError;
pub use middleware::observe::REQUEST_SPANS_TARGET;
pub use tls::peers::PeerTransport;
pub use triggers::submit_triggered_jobs;
pub use waiting::serve_waiting;

/// Validates definitions without a cluster, and returns them as a `GET` would after a `PUT`.
///
/// Rules that depend on the cluster, such as whether a category exists, are not checked. The
/// `revision` is returned unchanged.
pub mod normalize {
    pub use crate::convert::normalize::{
        BUDGET_BYTES_DEFAULT, FAILED_RETENTION_S_DEFAULT, PLANS_MAX, category_definition,
        cluster_settings, cron_expression, event_definition, quota_definition, without_escapes,
    };
}

/// The types needed to open the replica that [`serve`] takes.
pub mod member {
    pub use fermata_replica::environment::Environment;
    pub use fermata_replica::{
        Config, FORMAT_LATEST, MEMBERS_MAX, Member, NodeId, Replica, ReplicaError, Start, Timer,
        Timers, TimersError, UpgradePolicy, Zone, automatic_id, backup,
    };
}

/// Serves clients on `listener`, and requests forwarded by other nodes, until `shutdown` resolves.
///
/// At shutdown the server stops accepting connections, ends long polls and gives other requests a
/// limited time to finish. The caller remains responsible for closing the replica.
///
/// # Errors
/// The listening socket failed permanently.
pub async fn serve(
    listener: TcpListener,
    replica: Replica,
    options: Options,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ServeError> {
    run_boxed(listener, replica, options, Box::pin(shutdown)).await
}

/// An `async fn` is compiled in each crate that awaits it. A boxed one is compiled only here.
#[inline(never)]
fn run_boxed(
    listener: TcpListener,
    replica: Replica,
    options: Options,
    shutdown: BoxFuture<'_, ()>,
) -> BoxFuture<'_, Result<(), ServeError>> {
    Box::pin(run(listener, replica, options, shutdown))
}

async fn run(
    listener: TcpListener,
    replica: Replica,
    options: Options,
    shutdown: BoxFuture<'_, ()>,
) -> Result<(), ServeError> {
    let (close, closing) = watch::channel(false);
    let app = AppState::new(replica.clone(), options.clone(), closing);
    let (stop_audit, audit_stopped) = oneshot::channel();
    let audit = tokio::spawn(AuditLog::new(replica.clone()).follow(audit_stopped));
    let router = routes::router(&app);
    let notifications = tokio::spawn(app.notifications.clone().follow(replica.clone()));
    let watches = tokio::spawn(app.notifications.watches.clone().expire(replica.clone()));
    let keys = tokio::spawn(middleware::auth::maintain(app.clone()));
    let metrics = tokio::spawn(telemetry::metrics::follow(app.clone()));
    let denials = tokio::spawn(state::denials::commit_periodically(app.clone()));
    let triggers = tokio::spawn(submit_triggered_jobs(replica.clone()));
    let tasks = tokio::spawn(handlers::definitions::tasks::follow_workers(app.clone()));
    let actions = tokio::spawn(start_actions::run(app));
    let forwarded = router.clone();
    // The replica invokes this on its own threads, so move the work to the server's runtime.
    let runtime = tokio::runtime::Handle::current();
    replica.answer_forwarded(Arc::new(move |call| {
        let answer = runtime.spawn(answer_forwarded(forwarded.clone(), call));
        Box::pin(async move { answer.await.unwrap_or_default() })
    }));
    let served = listener::listen(
        listener,
        router,
        options.connections_max,
        &options,
        shutdown,
        close,
    )
    .await;
    notifications.abort();
    watches.abort();
    keys.abort();
    metrics.abort();
    denials.abort();
    triggers.abort();
    tasks.abort();
    actions.abort();
    drop(stop_audit);
    let _ = audit.await;
    served
}

/// Handles a request forwarded by another node.
async fn answer_forwarded(router: routes::Router, call: Vec<u8>) -> Vec<u8> {
    let response = match wire::ForwardedRequest::decode(&call) {
        Ok(mut call) => {
            let mut request = Request::new(Body::from(call.body));
            if let Some(actor) = Actor::take(&mut call.headers) {
                request.extensions_mut().insert(actor);
            }
            *request.method_mut() = call.method;
            *request.uri_mut() = call.uri;
            *request.headers_mut() = call.headers;
            request
                .extensions_mut()
                .insert(leader_forwarding::Forwarded);
            router.handle(request).await
        }
        Err(error) => {
            tracing::error!(%error, "malformed forwarded request");
            let detail = format!("malformed forwarded request: {error}");
            ApiError::from(ProblemDetails::new(ErrorCode::Internal, detail)).into_response()
        }
    };
    leader_forwarding::encode_response(response).await
}
