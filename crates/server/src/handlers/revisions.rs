//! Optimistic concurrency for definitions: preconditions, conditional edits and the `ETag` header.

use axum::response::Response;
use fermata_api::headers::ETAG;
use fermata_api::problem::ProblemDetails;
use fermata_pool::command::Command;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::Serialize;

use crate::protocol::actor::Actor;
use crate::protocol::deadline::Deadline;
use crate::protocol::extract::{self, ExpectedRevision};
use crate::protocol::response::{ApiError, json};
use crate::state::AppState;

/// A resource with a revision.
#[derive(Clone, Copy)]
pub(crate) enum Resource<'a> {
    Event(&'a str),
    Category(&'a str),
    Worker(&'a str),
    Quota(&'a str),
    Settings,
}

impl AppState {
    /// Reduces a request's preconditions to one revision, which the command then checks atomically.
    pub(crate) fn expected(
        &self,
        resource: Resource<'_>,
        headers: &HeaderMap,
        body: Option<u64>,
    ) -> Result<ExpectedRevision, ProblemDetails> {
        let current = self.replica.read(|state| match resource {
            Resource::Event(id) => state.event(id).map(|it| it.revision),
            Resource::Category(id) => state.category(id).map(|it| it.revision),
            Resource::Worker(id) => state.worker(id).map(|it| it.revision),
            Resource::Quota(name) => state.quota(name).map(|it| it.revision),
            Resource::Settings => Some(state.stored_settings().revision),
        });
        extract::expected(headers, body, current)
    }

    /// Commits an edit if the definition has the expected revision.
    pub(crate) async fn edit(
        &self,
        actor: Actor,
        deadline: Deadline,
        expected: ExpectedRevision,
        command: Command,
    ) -> Result<(), ApiError> {
        let proposed = self.propose_by(actor, deadline, command).await;
        proposed.map_err(|error| expected.annotate(error))?;
        Ok(())
    }
}

/// A definition with its revision as `ETag`.
pub(crate) fn with_etag<T: Serialize>(definition: &T, revision: Option<u64>) -> Response {
    let mut response = json(StatusCode::OK, definition);
    let revision = revision.unwrap_or_default();
    if let Ok(tag) = HeaderValue::from_str(&format!("\"{revision}\"")) {
        response.headers_mut().insert(ETAG, tag);
    }
    response
}
