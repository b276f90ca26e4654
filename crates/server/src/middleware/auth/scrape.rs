//! `/metrics` needs no key, but pool names must not reach a key with `read: "own"` (S113).

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use fermata_pool::ClusterState;
use http::request::Parts;
use tokio::time::timeout;

use super::credentials::authenticate;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::telemetry;

/// Without a leader a key cannot be checked, and that is when the other metrics matter most.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Once a key has `read: "own"`, the metrics of single pools need a key that reads everything.
pub(crate) async fn metrics(
    State(app): State<AppState>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let shows_pools = app.options.metrics_pools == 0
        || !app.replica.read(has_own_readers)
        || reads_all(&app, &parts).await;
    let response = telemetry::metrics::metrics(&app, shows_pools).await?;
    let unread = &app.capacity.unread_scrapes;
    unread.count(None, true, response).await
}

fn has_own_readers(state: &ClusterState) -> bool {
    let mut restrictions = state.keys("").filter_map(|it| state.restrictions(&it.key));
    restrictions.any(|it| it.reads_own)
}

async fn reads_all(app: &AppState, parts: &Parts) -> bool {
    let sender = timeout(AUTHENTICATION_TIMEOUT, authenticate(app, parts)).await;
    let Ok(Ok(Some(sender))) = sender else {
        return false;
    };
    sender.own_reader().is_none() && sender.key.is_none_or(|key| !key.is_billing())
}
