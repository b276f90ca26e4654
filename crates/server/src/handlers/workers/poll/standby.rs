//! Lets a new worker wait while the previous one with its server's ID drains (S42).
//!
//! Committing its first poll would end the other's jobs as lost. Its polls get empty responses instead,
//! which workers of every release accept.

use std::time::Duration;

use axum::response::Response;
use fermata_api::servers::PollResponse;
use fermata_pool::Pool;
use fermata_pool::command::Holder;
use fermata_replica::ServerLease;
use http::StatusCode;
use tokio::time::{Instant, sleep_until};

use super::millis;
use crate::protocol::response::json;
use crate::state::AppState;
use crate::state::polls::PollWait;

/// How soon the worker notices the end of the drain.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The lease to state if this worker has to wait. It holds no job, so nothing relies on it.
pub(super) fn lease(pool: &Pool, worker: &Holder) -> Option<ServerLease> {
    let server = pool.server(&worker.server)?;
    let is_new = *server.incarnation.as_ref()? != worker.incarnation
        && !server.superseded.contains(&worker.incarnation);
    (is_new && server.draining && server.online).then(|| ServerLease::of(pool))
}

pub(super) async fn respond(app: AppState, lease: ServerLease, wait: PollWait) -> Response {
    sleep_until(wait.until(lease, WAIT_MAX).min(Instant::now() + WAIT_MAX)).await;
    let mut body = PollResponse::default();
    body.lease_ms = millis(lease.whole());
    body.server_timeout_ms = millis(lease.server_timeout);
    body.standby = true;
    let mut response = json(StatusCode::OK, &body);
    app.set_leader_headers(response.headers_mut());
    response
}
