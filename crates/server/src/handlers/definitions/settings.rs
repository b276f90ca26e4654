//! `GET` and `PUT /v1/settings`.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use fermata_api::query::CallQuery;
use fermata_api::settings::Settings;
use fermata_pool::command::Command;
use http::HeaderMap;

use crate::convert::{from_api, to_api};
use crate::handlers::revisions::{Resource, with_etag};
use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{Json, Query};
use crate::protocol::response::ApiError;
use crate::state::AppState;

pub(crate) async fn put(
    State(app): State<AppState>,
    Extension(deadline): Extension<Deadline>,
    actor: Actor,
    Query(CallQuery { .. }): Query<CallQuery>,
    headers: HeaderMap,
    Json(body): Json<Settings>,
) -> Result<Response, ApiError> {
    let expected = app.expected(Resource::Settings, &headers, body.revision)?;
    let if_revision = expected.revision;
    let settings = Box::new(from_api::settings(body)?);
    let command = Command::PutSettings {
        settings,
        if_revision,
    };
    app.edit(actor, deadline, expected, command).await?;
    Ok(settings_response(&app))
}

pub(crate) async fn get(
    State(app): State<AppState>,
    Query(CallQuery { .. }): Query<CallQuery>,
) -> Response {
    settings_response(&app)
}

fn settings_response(app: &AppState) -> Response {
    let settings = app
        .replica
        .read(|state| to_api::settings(&state.stored_settings()));
    with_etag(&settings, settings.revision)
}
