//! Limits the bytes of responses that clients have not read yet.
//!
//! A response is counted from when it is complete until hyper drops its bytes. It is in memory by
//! then, so one that does not fit is replaced by an error instead of waiting.

use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use axum::response::Response;
use http_body_util::BodyExt;

use crate::protocol::response::ApiError;
use crate::state::budget::Budget;

/// Smaller bodies fit in a socket's buffer. Leaving them out keeps errors and leases working while
/// the budget is full.
const COUNTED_BYTES_MIN: usize = 16 << 10;

/// A response extension with the body bytes that another limit has counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counted(pub(crate) usize);

#[derive(Debug)]
pub(crate) struct UnreadResponses {
    budget: Arc<Budget>,
    /// A larger body counts as this much, so that it can be sent at all. Only one fits at a time.
    share_max: usize,
}

impl UnreadResponses {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            // An owner's part of the reserve must fit the largest response to a worker's poll.
            budget: Budget::with_reserve(bytes_max, bytes_max / 4),
            share_max: bytes_max / 2,
        }
    }

    /// Counts the body until it is freed. Streams have no length, and their own limits.
    pub(crate) async fn count(
        &self,
        owner: Option<&Arc<str>>,
        is_read: bool,
        response: Response,
    ) -> Result<Response, ApiError> {
        let length = response.body().size_hint().exact().unwrap_or(0);
        let counted = response.extensions().get::<Counted>().map_or(0, |it| it.0);
        let bytes = usize::try_from(length).unwrap_or(usize::MAX);
        let bytes = bytes.saturating_sub(counted);
        if bytes < COUNTED_BYTES_MIN {
            return Ok(response);
        }
        match self.budget.take(owner, bytes.min(self.share_max)) {
            Some(share) => keep_until_freed(response, share).await,
            None if is_read => Err(ApiError::overloaded(
                "too many unread response bytes on this node",
            )),
            // `overloaded` would promise that the write had no effect.
            None => Err(ApiError::unknown()),
        }
    }
}

/// Drops `guard` with the response's bytes.
pub(super) async fn keep_until_freed(
    response: Response,
    guard: impl Send + 'static,
) -> Result<Response, ApiError> {
    let (parts, body) = response.into_parts();
    let body = body.collect().await.map_err(|_| ApiError::unknown())?;
    let bytes = Bytes::from_owner(GuardedBytes {
        bytes: body.to_bytes(),
        _guard: guard,
    });
    Ok(Response::from_parts(parts, Body::from(bytes)))
}

struct GuardedBytes<G> {
    bytes: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for GuardedBytes<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use fermata_api::problem::ErrorCode;

    use super::*;

    const TOTAL: usize = 16 * COUNTED_BYTES_MIN;

    fn response(bytes: usize) -> Response {
        Response::new(vec![b' '; bytes].into())
    }

    #[tokio::test]
    async fn full_budget_fails_large_responses_only() {
        let unread = UnreadResponses::new(TOTAL);
        let mut held = Vec::new();
        while let Ok(counted) = unread.count(None, true, response(COUNTED_BYTES_MIN)).await {
            held.push(counted);
        }
        assert_eq!(held.len(), 16);
        let code = async |is_read: bool, bytes: usize| {
            let error = unread.count(None, is_read, response(bytes)).await.err();
            error.map(|error| error.problem.code)
        };
        assert_eq!(code(true, TOTAL).await, Some(ErrorCode::Overloaded));
        assert_eq!(code(false, TOTAL).await, Some(ErrorCode::UnknownOutcome));
        assert_eq!(code(false, COUNTED_BYTES_MIN - 1).await, None);
    }

    #[tokio::test]
    async fn oversized_response_is_counted_until_its_bytes_are_freed() {
        let unread = UnreadResponses::new(TOTAL);
        let count = || unread.count(None, true, response(2 * TOTAL));
        let body = count().await.unwrap().into_body();
        let bytes = body.collect().await.unwrap().to_bytes();
        assert_eq!(bytes.len(), 2 * TOTAL);
        assert!(count().await.is_err());
        drop(bytes);
        assert!(count().await.is_ok());
    }

    #[tokio::test]
    async fn reserved_bytes_are_not_counted_twice() {
        let unread = UnreadResponses::new(TOTAL);
        let mut reserved = response(TOTAL + COUNTED_BYTES_MIN);
        reserved.extensions_mut().insert(Counted(TOTAL));
        let _held = unread.count(None, false, reserved).await.unwrap();
        assert_eq!(unread.budget.used(), COUNTED_BYTES_MIN);
    }
}
