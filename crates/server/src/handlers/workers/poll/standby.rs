//! Lets a new worker wait while the previous one with its ID drains (S42).
//!
//! Committing its first poll would end the other's jobs as lost. Its polls get empty responses instead,
//! which workers of every release accept.

use std::time::Duration;

use axum::response::Response;
use fermata_api::servers::PollResponse;
use fermata_pool::ClusterState;
use fermata_pool::command::Holder;
use fermata_replica::WorkerLease;
use http::StatusCode;
use tokio::time::{Instant, sleep_until};

use super::millis;
use crate::protocol::response::json;
use crate::state::AppState;
use crate::state::polls::PollWait;

/// How soon the worker notices the end of the drain.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The lease to state if this worker has to wait. It holds no job, so nothing relies on it.
pub(super) fn lease(state: &ClusterState, holder: &Holder) -> Option<WorkerLease> {
    let worker = state.worker(&holder.worker)?;
    let is_new = *worker.incarnation.as_ref()? != holder.incarnation
        && !worker.superseded.contains(&holder.incarnation);
    (is_new && worker.draining && worker.online).then(|| WorkerLease::of(state))
}

pub(super) async fn respond(app: AppState, lease: WorkerLease, wait: PollWait) -> Response {
    sleep_until(wait.until(lease, WAIT_MAX).min(Instant::now() + WAIT_MAX)).await;
    let mut body = PollResponse::default();
    body.lease_ms = millis(lease.whole());
    body.server_timeout_ms = millis(lease.worker_timeout);
    body.standby = true;
    let mut response = json(StatusCode::OK, &body);
    app.set_leader_headers(response.headers_mut());
    response
}
