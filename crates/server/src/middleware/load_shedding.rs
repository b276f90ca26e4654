//! Rejects requests beyond the node's capacity, before parsing them.
//!
//! A flood of requests must not cost the leader its leadership. Waiting is cheap, so a long poll
//! trades its request slot for one of the more numerous long-poll slots.
//!
//! A response outlives its slot, so its bytes have a limit of their own.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::response::{IntoResponse, Response};
use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::problem::{ErrorCode, ProblemDetails};
use futures_util::future::poll_immediate;
use http::header::{CONTENT_LENGTH, EXPECT};
use http::request::Parts;
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout};

use crate::middleware::Continuation;
use crate::middleware::leader_forwarding::Forwarded;
use crate::protocol::deadline::Deadline;
use crate::protocol::deferred::Deferred;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;
use crate::state::AppState;
use crate::state::capacity::too_large;

const BODY_TIMEOUT_MS: u64 = 30_000;
/// Maximum bytes of a rejected body to read before responding.
const DRAINED_BYTES_MAX: usize = 4 * BODY_BYTES_MAX;
/// Maximum time to spend reading a rejected body.
const DRAINED_MS_MAX: u64 = 2_000;

/// Assigns a slot and a deadline to the request and buffers its body, or rejects it.
pub(crate) async fn admit(
    app: &AppState,
    request: BoxedRequest<Body>,
    next: impl Continuation,
) -> Response {
    let BoxedRequest {
        mut parts,
        mut body,
    } = request;
    let reader = Reader::of(&parts);
    let mut response = match admitted(app, &mut parts, &mut body).await {
        Ok(body) => next.run(BoxedRequest { parts, body }).await,
        Err(error) => {
            Box::pin(drain(&mut body)).await;
            error.into_response()
        }
    };
    app.set_cluster_header(response.headers_mut());
    let Some(reader) = reader else {
        return response;
    };
    if response.extensions().get::<Deferred>().is_none() {
        return reader.count(app, response).await;
    }
    let app = app.clone();
    let rest = async move { reader.count(&app, Deferred::of(response).await).await };
    Deferred::new(rest).into_response()
}

/// The client that a response is buffered for.
struct Reader {
    owner: Option<Arc<str>>,
    is_read: bool,
}

impl Reader {
    /// `None` for a forwarded request, since the client's own node counts the response.
    fn of(parts: &Parts) -> Option<Self> {
        let is_forwarded = parts.extensions.get::<Forwarded>().is_some();
        (!is_forwarded).then(|| Self {
            owner: owner(parts).cloned(),
            is_read: parts.method.is_safe(),
        })
    }

    async fn count(&self, app: &AppState, response: Response) -> Response {
        let unread = &app.capacity.unread;
        let counted = unread.count(self.owner.as_ref(), self.is_read, response);
        counted.await.unwrap_or_else(|error| {
            let mut response = error.into_response();
            app.set_cluster_header(response.headers_mut());
            response
        })
    }
}

fn owner(parts: &Parts) -> Option<&Arc<str>> {
    Some(&parts.extensions.get::<Principal>()?.key.as_ref()?.owner)
}

async fn admitted(app: &AppState, parts: &mut Parts, body: &mut Body) -> Result<Bytes, ApiError> {
    let mut deadline = Deadline::of(&parts.headers, Instant::now())?;
    if !deadline.is_given {
        deadline.at += app.disk_allowance();
    }
    let is_forwarded = parts.extensions.get::<Forwarded>().is_some();
    let slot = app.capacity.admit(owner(parts), is_forwarded)?;
    let announced = parts.headers.get(CONTENT_LENGTH);
    let announced: Option<u64> = announced.and_then(|length| length.to_str().ok()?.parse().ok());
    if announced.is_some_and(|bytes| bytes > BODY_BYTES_MAX as u64) {
        return Err(too_large().into());
    }
    let body = in_time(app.capacity.read(body, &slot)).await??;
    parts.extensions.insert(deadline);
    parts.extensions.insert(slot);
    Ok(body)
}

async fn in_time<T>(read: impl Future<Output = T>) -> Result<T, ProblemDetails> {
    let mut read = pin!(read);
    // Most bodies arrive with their headers, and need no timer.
    if let Some(body) = poll_immediate(read.as_mut()).await {
        return Ok(body);
    }
    let body = timeout(Duration::from_millis(BODY_TIMEOUT_MS), read).await;
    body.map_err(|_| {
        let detail = format!("the request body did not arrive within {BODY_TIMEOUT_MS} ms");
        ProblemDetails::new(ErrorCode::InvalidRequest, detail)
    })
}

/// Discards a rejected body. A client that is still sending when its connection closes would never
/// see the error.
async fn drain(body: &mut Body) {
    let read = async {
        let mut left = DRAINED_BYTES_MAX;
        while let Some(Ok(frame)) = body.frame().await {
            let bytes = frame.data_ref().map_or(0, Bytes::len);
            match left.checked_sub(bytes) {
                Some(rest) => left = rest,
                None => return,
            }
        }
    };
    // Larger or slower bodies are cut off.
    let _ = timeout(Duration::from_millis(DRAINED_MS_MAX), read).await;
}

/// Like [`drain`], but does not delay the response. A connection with an unread body is closed, which
/// would also fail the next request that the client has sent on it.
pub(crate) fn drain_later(parts: &Parts, mut body: Body) {
    // Reading would tell a client that waits for `100 Continue` to send the body.
    if !body.is_end_stream() && !parts.headers.contains_key(EXPECT) {
        tokio::spawn(async move { drain(&mut body).await });
    }
}
