//! Steps that run around the handlers. `routes` sets their order.
//!
//! The steps are plain functions, which take the remaining steps as a [`Continuation`]. Tower layers
//! would be cloned and boxed for every request.

pub(crate) mod auth;
pub(crate) mod format_gate;
pub(crate) mod generated_ids;
pub(crate) mod leader_forwarding;
pub(crate) mod load_shedding;
pub(crate) mod long_poll;
pub(crate) mod observe;
mod take_renewal;
pub(crate) mod take_wait;

use axum::body::Bytes;
use axum::response::Response;

use crate::protocol::request::BoxedRequest;

/// The remaining steps and the handler.
pub(crate) trait Continuation<B = Bytes>: Send {
    fn run(self, request: BoxedRequest<B>) -> impl Future<Output = Response> + Send;
}

impl<B, C, F> Continuation<B> for C
where
    C: FnOnce(BoxedRequest<B>) -> F + Send,
    F: Future<Output = Response> + Send,
{
    fn run(self, request: BoxedRequest<B>) -> impl Future<Output = Response> + Send {
        self(request)
    }
}
