//! Deferred responses, which finish outside the middleware stack.
//!
//! The futures of a request inside the stack take several KiB, and a waiting poll needs none of them.
//! Its handler returns a placeholder response that carries the remaining work, and [`Deferred::of`]
//! runs it once they are freed.
//!
//! # Caveats
//!
//! - Headers that middleware adds to the placeholder are discarded.
//! - Leader forwarding never retries the deferred part.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

use axum::response::{IntoResponse, Response};

type Continuation = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A response extension that marks a placeholder and carries the remaining work.
#[derive(Clone)]
pub(crate) struct Deferred(Arc<Mutex<Option<Continuation>>>);

impl Deferred {
    pub(crate) fn new(rest: impl Future<Output = Response> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Some(Box::pin(rest)))))
    }

    /// Resolves a placeholder. Any other response is returned unchanged.
    pub(crate) async fn of(mut response: Response) -> Response {
        let deferred = response.extensions_mut().remove::<Self>();
        let rest = deferred.and_then(|deferred| {
            // The value is only ever taken, so poisoning is harmless.
            let mut rest = deferred.0.lock().unwrap_or_else(PoisonError::into_inner);
            rest.take()
        });
        match rest {
            Some(rest) => {
                drop(response);
                rest.await
            }
            None => response,
        }
    }
}

impl IntoResponse for Deferred {
    fn into_response(self) -> Response {
        let mut response = Response::default();
        response.extensions_mut().insert(self);
        response
    }
}
