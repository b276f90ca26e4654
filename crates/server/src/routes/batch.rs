//! The route of batches, whose items have the access rules of their own routes.

use std::sync::LazyLock;

use axum::extract::{Request, State};
use axum::response::Response;
use fermata_api::batch::{JobSummary, Requests, Responses};
use fermata_api::routes;
use serde_json::Value;

use super::ROUTES;
use super::route::{Endpoint, Route, post};
use crate::handlers::batch;
use crate::middleware::auth::check_role;
use crate::middleware::auth::policy::Access::{Admin, Executor};
use crate::openapi::schemas::{Schemas, of};
use crate::protocol::principal::Principal;
use crate::protocol::response::ApiError;
use crate::state::AppState;

const EXAMPLE: &str = r#"{"requests": [
    {"path": "/v1/jobs", "body": {"id": "sync-44", "event": "sync"}},
    {"path": "/v1/quotas/openai/take", "body": {"cost": {"tokens": 1200}}, "idempotency_key": "a1"}]}"#;

static POSTS: LazyLock<Vec<&'static Endpoint>> = LazyLock::new(|| {
    let endpoints = ROUTES.iter().map(|route| &route.endpoint);
    endpoints.filter(|it| it.rule.method == "POST").collect()
});

pub(super) fn routes() -> Vec<Route> {
    vec![post(routes::BATCH, Executor, handle).filtered().describe(
        "send_batch",
        "Send several requests in one",
        |it| {
            it.body(&[of::<Requests<'static>>], EXAMPLE)
                .ok(&[responses])
                .headers(&["Prefer", "traceparent"], &["Preference-Applied"])
        },
    )]
}

/// Also registers the summary, which the untyped bodies do not refer to.
fn responses(schemas: &mut Schemas) -> Value {
    of::<JobSummary>(schemas);
    of::<Responses<'static>>(schemas)
}

async fn handle(State(app): State<AppState>, request: Request) -> Result<Response, ApiError> {
    batch::batch(&app, request, authorize).await
}

fn authorize(path: &'static str, principal: &Principal) -> Result<(), ApiError> {
    if principal.restricted_key().is_none() {
        return Ok(());
    }
    let endpoint = POSTS.iter().find(|it| it.rule.path == path);
    check_role(endpoint.map_or(Admin, |it| it.rule.access), principal)?;
    match endpoint.is_some_and(|it| it.serves_own_readers) {
        true => Ok(()),
        false => principal.visibility().require_all(path),
    }
}
