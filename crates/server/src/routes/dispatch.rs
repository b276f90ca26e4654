//! Runs the middleware that a route declares, and then its handler.

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::IntoResponse;

use super::route::{Endpoint, ResponseFuture, Routing};
use crate::middleware::format_gate::reject_if_unsupported;
use crate::middleware::leader_forwarding::{ResponseMode, route_to_leader};
use crate::middleware::long_poll::long_poll;
use crate::middleware::take_wait::wait_for_take;
use crate::protocol::principal::Principal;
use crate::state::AppState;

// Each step is boxed separately, so that a request allocates only for the steps of its route.
impl Handler<(), AppState> for &'static Endpoint {
    type Future = ResponseFuture;

    fn call(self, request: Request, app: AppState) -> ResponseFuture {
        if !self.serves_own_readers
            && let Some(principal) = request.extensions().get::<Principal>()
            && let Err(error) = principal.visibility().require_all(self.rule.path)
        {
            return Box::pin(std::future::ready(error.into_response()));
        }
        let Some(needed) = self.format else {
            return route(self, request, app);
        };
        Box::pin(async move {
            let next = |request| route(self, request, app.clone());
            reject_if_unsupported(&app, needed, request, next).await
        })
    }
}

fn route(endpoint: &'static Endpoint, request: Request, app: AppState) -> ResponseFuture {
    match endpoint.routing {
        Routing::Local => (endpoint.handler)(request, app),
        Routing::Leader(mode) => on_leader(endpoint, mode, request, app),
        Routing::LeaderThenWait => Box::pin(async move {
            let next = |request| on_leader(endpoint, ResponseMode::Immediate, request, app.clone());
            long_poll(&app, request, next).await
        }),
        Routing::LeaderThenTake => Box::pin(async move {
            let next = |request| on_leader(endpoint, ResponseMode::Immediate, request, app.clone());
            wait_for_take(&app, request, next).await
        }),
    }
}

fn on_leader(
    endpoint: &'static Endpoint,
    mode: ResponseMode,
    request: Request,
    app: AppState,
) -> ResponseFuture {
    Box::pin(async move {
        let handler = |request| (endpoint.handler)(request, app.clone());
        route_to_leader(&app, mode, endpoint.preconditions, request, handler).await
    })
}
