//! Writes requests as the items of a batch, and splits its response.

use bytes::Bytes;
use fermata_api::batch::{ItemRequest, ItemResponse, Requests, Responses};
use fermata_api::headers::GENERATED_IDS;
use fermata_api::routes;
use http::{HeaderValue, Method, StatusCode};

use crate::transport::ApiResponse;
use crate::transport::request::ApiRequest;

/// Larger requests are sent alone.
const ITEM_BYTES_MAX: usize = 64 * 1024;
/// The field names and punctuation of an item.
const ENVELOPE_BYTES: usize = 64;

/// Returns an upper bound on the size of a request as an item, or `None` if it must be sent alone.
pub(super) fn item_bytes(call: &ApiRequest, traceparent: Option<&HeaderValue>) -> Option<usize> {
    let mut bytes = ENVELOPE_BYTES + call.target.len() + call.body.as_ref().map_or(0, Bytes::len);
    for header in idempotency_key(call).into_iter().chain(traceparent) {
        // HTTP trims a header, and allows bytes that JSON does not.
        let text = header.to_str().ok().filter(|text| text.trim() == *text)?;
        // Each character may need an escape.
        bytes += 2 * text.len();
    }
    (bytes <= ITEM_BYTES_MAX).then_some(bytes)
}

/// Combines requests that [`item_bytes`] has accepted, each with its `traceparent`.
pub(super) fn join<'a>(
    calls: impl Iterator<Item = (&'a ApiRequest, Option<&'a HeaderValue>)>,
) -> Option<ApiRequest> {
    let text = |header: &'a HeaderValue| header.to_str().ok().map(Into::into);
    let (mut has_generated_id, mut has_chosen_id) = (false, false);
    let items = calls.map(|(call, traceparent)| {
        has_generated_id |= call.preference == Some(GENERATED_IDS);
        has_chosen_id |= call.has_chosen_id;
        let mut item = ItemRequest::new(call.target.as_str());
        let body = call.body.as_deref().map(serde_json::from_slice);
        item.body = body.transpose().ok()?;
        item.idempotency_key = idempotency_key(call).and_then(text);
        item.traceparent = traceparent.and_then(text);
        Some(item)
    });
    let requests = Requests::new(items.collect::<Option<_>>()?);
    let batch = ApiRequest::new(Method::POST, routes::BATCH);
    batch
        .with_ids(has_generated_id && !has_chosen_id)
        .json(&requests)
        .ok()
}

/// Returns the response to each item, or `None` if the body is not that of a batch of `count`.
pub(in crate::transport) fn split(batch: &ApiResponse, count: usize) -> Option<Vec<ApiResponse>> {
    items(batch).filter(|items| items.len() == count)
}

/// Returns the response to each item, if `call` is a batch that was accepted.
pub(in crate::transport) fn batch_items(
    call: &ApiRequest,
    response: &ApiResponse,
) -> Option<Vec<ApiResponse>> {
    (call.target == routes::BATCH).then(|| items(response))?
}

fn items(batch: &ApiResponse) -> Option<Vec<ApiResponse>> {
    let Responses { responses, .. } = serde_json::from_slice(&batch.body).ok()?;
    let response = |item: ItemResponse<'_>| {
        Some(ApiResponse {
            url: batch.url.clone(),
            status: StatusCode::from_u16(item.status).ok()?,
            body: batch.body.slice_ref(item.body.get().as_bytes()),
            stream: None,
            is_copy_unknown: batch.is_copy_unknown,
        })
    };
    responses.into_iter().map(response).collect()
}

fn idempotency_key(call: &ApiRequest) -> Option<&HeaderValue> {
    call.header.as_ref().map(|(_, value)| value)
}
