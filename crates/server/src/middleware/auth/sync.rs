//! Keeps this node's copy of the API keys current.
//!
//! A sync gets a read index from a leader with a quorum, and waits until it is applied here.
//! Heartbeats would not do: a follower still gets them when it is partitioned with its leader.
//!
//! Requests are checked against the local copy. Syncing it in the background bounds how long a
//! partitioned node accepts a revoked key.

use std::time::Duration;

use axum::body::Bytes;
use fermata_api::auth::AuthStatus;
use fermata_api::{headers, routes};
use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_replica::ForwardError;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Uri};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::config::AuthMode;
use crate::middleware::leader_forwarding::wire::{ForwardedRequest, ForwardedResponse};
use crate::protocol::actor::Actor;
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::access::{RECHECK_INTERVAL, unverifiable};

const SYNC_TIMEOUT: Duration = Duration::from_secs(3);
/// Background syncs per staleness limit.
const SYNCS_PER_LIMIT: u32 = 6;

/// Syncs in the background and ends requests that have lost access. Runs until it is aborted.
pub(crate) async fn maintain(app: AppState) {
    // Separate loops, so that an unresponsive leader does not delay the rechecks.
    let recheck = async {
        loop {
            app.access.wait_until_watched().await;
            app.recheck_access();
            sleep(RECHECK_INTERVAL).await;
        }
    };
    let refresh = async {
        let mut applied = app.replica.applied();
        loop {
            // A failure is retried in the next round.
            let _ = timeout(SYNC_TIMEOUT, record_requirement(&app)).await;
            let is_due = !app.keys_synced_within(app.key_staleness_max() / SYNCS_PER_LIMIT);
            let has_keys = app.replica.read(|state| state.keys("").next().is_some());
            if is_due && has_keys {
                let _ = sync(&app, Instant::now() + SYNC_TIMEOUT).await;
            }
            if !has_keys && app.options.auth.is_none() {
                // Only an entry can add the first key. This fails once the replica has closed.
                let _ = applied.changed().await;
            }
            sleep(RECHECK_INTERVAL).await;
        }
    };
    tokio::join!(recheck, refresh, report_optional_auth(&app));
}

/// Keeps the cluster status informed if this node runs with `--auth optional`.
async fn report_optional_auth(app: &AppState) {
    let mut since: Option<Instant> = None;
    while app.auth_status() == AuthStatus::Optional {
        if !app.replica.read(ClusterState::requires_keys) {
            since = None;
        } else if since.is_none() {
            since = Some(Instant::now());
            tracing::warn!("the cluster requires keys, but this node runs with --auth optional");
        }
        let seconds = since.map_or(0, |it| it.elapsed().as_secs());
        app.replica.report_optional_auth(seconds);
        sleep(RECHECK_INTERVAL).await;
    }
}

/// Waits until this node has every key change that was committed before the call.
pub(super) async fn sync(app: &AppState, until: Instant) -> Result<(), ApiError> {
    let called_at = Instant::now();
    let synced = async {
        let _turn = app.access.syncing.lock().await;
        if *app.access.synced_at.borrow() > Some(called_at) {
            return Some(());
        }
        let started_at = Instant::now();
        catch_up(app).await?;
        app.access.synced_at.send_replace(Some(started_at));
        Some(())
    };
    let synced = timeout_at(until.min(called_at + SYNC_TIMEOUT), synced).await;
    synced.ok().flatten().ok_or_else(unverifiable)
}

async fn catch_up(app: &AppState) -> Option<()> {
    // Any linearizable read will do, and leaders of every version serve this one.
    let read = request(Method::HEAD, routes::SETTINGS, "");
    let response = match app.replica.forward(read.encode(), SYNC_TIMEOUT).await {
        Err(ForwardError::Here) => return app.replica.confirm().await.ok(),
        response => ForwardedResponse::decode(&response.ok()?.into()).ok()?,
    };
    let index = response
        .headers
        .get(headers::APPLIED_INDEX)
        .filter(|_| response.status.is_success())?;
    let index: u64 = index.to_str().ok()?.parse().ok()?;
    let mut applied = app.replica.applied();
    applied.wait_for(|applied| *applied >= index).await.ok()?;
    Some(())
}

/// Records in the replicated state that this node requires keys.
async fn record_requirement(app: &AppState) {
    let mode = app.options.auth.as_ref().map(|auth| auth.mode);
    if mode != Some(AuthMode::Required) || app.replica.read(ClusterState::requires_keys) {
        return;
    }
    let actor = Actor::node(app.replica.status().node);
    let mut write = request(Method::PUT, routes::AUTH, r#"{"required":true}"#);
    actor.write(&mut write.headers);
    if let Err(ForwardError::Here) = app.replica.forward(write.encode(), SYNC_TIMEOUT).await {
        let command = Command::By {
            actor: actor.with_key(&Principal::bootstrap()).into_name(),
            command: Box::new(Command::RequireKeys(true)),
        };
        let _ = app.replica.propose(command).await;
    }
}

/// A request from this node itself to the leader.
fn request(method: Method, path: &'static str, body: &'static str) -> ForwardedRequest {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(headers::JSON));
    Principal::bootstrap().write(&mut headers);
    ForwardedRequest {
        method,
        uri: Uri::from_static(path),
        headers,
        body: Bytes::from_static(body.as_bytes()),
    }
}
