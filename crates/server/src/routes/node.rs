//! Routes outside `/v1`: probes, metrics, the OpenAPI document and the dashboard.

use axum::response::{IntoResponse, Response};
use fermata_api::headers::JSON;
use fermata_api::routes;
use http::header::CONTENT_TYPE;

use super::OPENAPI;
use super::route::{Route, get};
use crate::dashboard;
use crate::middleware::auth::policy::Access::{Asset, Public};
use crate::middleware::auth::scrape;
use crate::telemetry::health;

pub(super) fn routes() -> Vec<Route> {
    vec![
        get(routes::LIVEZ, Public, health::livez)
            .never_shed()
            .describe("livez", "Liveness probe", |it| {
                it.ok_as("text/plain").errors(&[403, 500])
            }),
        get(routes::READYZ, Public, health::readyz)
            .never_shed()
            .describe("readyz", "Readiness probe", |it| {
                it.ok_as("text/plain").errors(&[403, 503])
            }),
        get(routes::METRICS, Public, scrape::metrics)
            .never_shed()
            .describe("metrics", "Prometheus metrics", |it| {
                it.ok_as("text/plain").errors(&[403])
            }),
        get(routes::OPENAPI, Asset, openapi).never_shed().describe(
            "openapi",
            "This document",
            |it| it.ok_as("application/json"),
        ),
        get("/", Asset, dashboard::index).never_shed().describe(
            "dashboard",
            "The dashboard",
            |it| it.ok_as("text/html"),
        ),
        get("/assets/{id}", Asset, dashboard::asset)
            .never_shed()
            .describe("asset", "A file of the dashboard", |it| {
                it.ok_as("text/css")
                    .ok_as("text/javascript")
                    .ok_as("text/plain")
                    .ok_as("image/svg+xml")
                    .errors(&[400, 404])
            }),
    ]
}

async fn openapi() -> Response {
    ([(CONTENT_TYPE, JSON)], OPENAPI.as_str()).into_response()
}
