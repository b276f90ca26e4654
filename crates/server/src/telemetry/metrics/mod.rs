//! `GET /metrics`, in the Prometheus text format. `docs/reference/metrics.md` lists the metrics.

mod events;
mod evictions;
mod jobs;
mod node;
mod pools;
mod recorder;
mod scrape;
mod triggers;
mod usage;

use axum::response::{IntoResponse, Response};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use http::header::CONTENT_TYPE;
use prometheus::{TEXT_FORMAT, TextEncoder};

pub(crate) use self::recorder::follow;
use self::scrape::Scrape;
use crate::protocol::response::ApiError;
use crate::state::AppState;

/// Reports the metrics of the local replica.
pub(crate) async fn metrics(app: &AppState, shows_pools: bool) -> Result<Response, ApiError> {
    let health = app.replica.health().await;
    let scrape = Scrape::default();
    node::collect(app, health, &scrape);
    jobs::collect(&app.replica, &scrape);
    evictions::collect(app, shows_pools, &scrape);
    triggers::collect(&app.replica, &scrape);
    if shows_pools {
        pools::collect(&app.replica, app.options.metrics_pools, &scrape);
        events::collect(&app.replica, app.options.metrics_pools, &scrape);
    } else {
        let help =
            "1 if the metrics of pools are left out, because the scrape has no suitable key.";
        scrape.gauge("pool_metrics_hidden", help, 1.0);
    }
    let mut families = scrape.finish();
    families.extend(app.metrics.registry.gather());
    let text = TextEncoder::new()
        .encode_to_string(&families)
        .map_err(|error| ProblemDetails::new(ErrorCode::Internal, error.to_string()))?;
    Ok(([(CONTENT_TYPE, TEXT_FORMAT)], text).into_response())
}

fn seconds(microseconds: i64) -> f64 {
    microseconds as f64 / 1e6
}
