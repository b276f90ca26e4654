//! Tells a client the generated ids of a submission whose outcome is unknown, so that it can retry.
//!
//! The leader may die without responding, so the node with the client's connection picks the ids.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use fermata_api::jobs::LaunchBody;
use http::StatusCode;
use http::header::CONTENT_LENGTH;
use http_body_util::{BodyExt, Collected};
use serde_json::{Value, json};

use crate::idempotency::job_id::IdSeed;
use crate::middleware::Continuation;
use crate::middleware::leader_forwarding::Forwarded;
use crate::protocol::header_names::IDEMPOTENCY_KEY;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;

pub(crate) async fn assign(mut request: BoxedRequest, next: impl Continuation) -> Response {
    let parts = &mut *request.parts;
    let is_forwarded = parts.extensions.get::<Forwarded>().is_some();
    if is_forwarded || parts.headers.contains_key(IDEMPOTENCY_KEY) {
        return next.run(request).await;
    }
    let seed = IdSeed::generate();
    seed.write(&mut parts.headers);
    let submissions = request.body.clone();
    let response = next.run(request).await;
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let Ok(problem) = body.collect().await.map(Collected::to_bytes) else {
        return ApiError::unknown().into_response();
    };
    let body = with_ids(&problem, &submissions, seed).map_or_else(|| problem.into(), Body::from);
    parts.headers.remove(CONTENT_LENGTH);
    Response::from_parts(parts, body)
}

/// Returns `None` for other problems, and if the client chose every id.
fn with_ids(problem: &[u8], submissions: &[u8], seed: IdSeed) -> Option<String> {
    let mut problem: Value = serde_json::from_slice(problem).ok()?;
    if problem["code"] != "unknown_outcome" {
        return None;
    }
    let (is_batch, given) = match LaunchBody::decode(submissions).ok()? {
        LaunchBody::One(request) => (false, vec![request.id]),
        LaunchBody::Batch(items) => (
            true,
            items.into_iter().map(|it| it.request.ok()?.id).collect(),
        ),
    };
    if given.iter().all(Option::is_some) {
        return None;
    }
    let ids = given.into_iter().enumerate();
    let ids = Vec::from_iter(ids.map(|(position, id)| id.unwrap_or_else(|| seed.id(position))));
    let advice = if is_batch {
        problem["job_ids"] = json!(ids);
        "to retry safely, give each job its id from job_ids".to_owned()
    } else {
        let id = ids.first()?;
        problem["job_id"] = json!(id);
        format!("to retry safely, add \"id\": \"{id}\"")
    };
    problem["detail"] = json!(format!(
        "the submission may have been applied or may still be; {advice}"
    ));
    Some(problem.to_string())
}
