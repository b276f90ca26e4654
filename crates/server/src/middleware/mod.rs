//! Steps that run around the handlers. `routes` sets their order.
//!
//! axum clones all inner services at each layer, on every request. The steps are therefore plain
//! functions, which take the remaining steps as a [`Continuation`].

pub(crate) mod auth;
pub(crate) mod format_gate;
pub(crate) mod launch_ids;
pub(crate) mod leader_forwarding;
pub(crate) mod load_shedding;
pub(crate) mod long_poll;
pub(crate) mod observe;
pub(crate) mod take_wait;

use axum::extract::Request;
use axum::response::Response;

/// The remaining steps and the handler.
pub(crate) trait Continuation: Send {
    fn run(self, request: Request) -> impl Future<Output = Response> + Send;
}

impl<C, F> Continuation for C
where
    C: FnOnce(Request) -> F + Send,
    F: Future<Output = Response> + Send,
{
    fn run(self, request: Request) -> impl Future<Output = Response> + Send {
        self(request)
    }
}
