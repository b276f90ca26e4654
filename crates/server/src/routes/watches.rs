//! The route of watches.

use fermata_api::routes;
use fermata_api::watches::{WatchRequest, WatchResponse};

use super::route::{Route, post};
use crate::handlers::jobs::watch;
use crate::middleware::auth::policy::Access::Viewer;
use crate::openapi::schemas::of;

pub(super) fn routes() -> Vec<Route> {
    vec![
        post(routes::WATCH, Viewer, watch::watch)
            .filtered()
            .long_poll()
            .background()
            .describe("watch_jobs", "Wait for many jobs in one long poll", |it| {
                it.body(
                    &[of::<WatchRequest>],
                    r#"{"new": true, "end": ["sync-43"], "wait_ms": 10000}"#,
                )
                .ok(&[of::<WatchResponse>])
            }),
    ]
}
