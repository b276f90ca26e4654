//! Runs the middleware that a route declares, and then its handler.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use http::HeaderValue;
use http::header::ALLOW;

use super::POLICY;
use super::route::{Endpoint, Routing};
use crate::middleware::auth::{guard, reject};
use crate::middleware::format_gate::reject_if_unsupported;
use crate::middleware::leader_forwarding::{
    LeaderHandler, ResponseMode, copy_for_handler, route_to_leader,
};
use crate::middleware::load_shedding::admit;
use crate::middleware::long_poll::long_poll;
use crate::middleware::observe::observe;
use crate::middleware::take_wait::wait_for_take;
use crate::protocol::extract::PathId;
use crate::protocol::principal::Principal;
use crate::protocol::request::BoxedRequest;
use crate::protocol::response::ApiError;
use crate::state::AppState;

impl Endpoint {
    pub(super) async fn respond(&self, app: AppState, mut request: BoxedRequest<Body>) -> Response {
        if let Some(id) = self.rule.id_range(request.parts.uri.path()) {
            request.parts.extensions.insert(PathId(id));
        }
        let app = &app;
        let admitted = |request: BoxedRequest<Body>| async move {
            if self.is_sheddable {
                return admit(app, request, |request| self.dispatch(app, request)).await;
            }
            match self.check_visibility(&request) {
                Ok(()) => (self.handler)(request.into_request(), app.clone()).await,
                Err(error) => error.into_response(),
            }
        };
        let guarded = |request| guard(app, &self.rule, request, admitted);
        observe(app, Some(&self.rule), request, guarded).await
    }

    fn check_visibility<B>(&self, request: &BoxedRequest<B>) -> Result<(), ApiError> {
        if !self.serves_own_readers
            && let Some(principal) = request.parts.extensions.get::<Principal>()
        {
            principal.visibility().require_all(self.rule.path)?;
        }
        Ok(())
    }

    // Each step is boxed separately, so that a request allocates only for the steps of its route.
    fn dispatch<'a>(&'a self, app: &'a AppState, request: BoxedRequest) -> BoxFuture<'a, Response> {
        if let Err(error) = self.check_visibility(&request) {
            return Box::pin(async move { error.into_response() });
        }
        let next = move |request| self.route(app, request);
        match self
            .format
            .filter(|needed| app.replica.applied_format() < *needed)
        {
            Some(format) => Box::pin(reject_if_unsupported(app, format, request, next)),
            None => next(request),
        }
    }

    fn route<'a>(&'a self, app: &'a AppState, request: BoxedRequest) -> BoxFuture<'a, Response> {
        let on_leader = move |mode, request| -> BoxFuture<'a, Response> {
            Box::pin(route_to_leader(
                app,
                mode,
                self.preconditions,
                request,
                self,
            ))
        };
        let next = move |request| on_leader(ResponseMode::Immediate, request);
        match self.routing {
            Routing::Local => (self.handler)(request.into_request(), app.clone()),
            Routing::Leader(mode) => on_leader(mode, request),
            // Only a query can ask for a wait.
            _ if request.parts.uri.query().is_none() => next(request),
            Routing::LeaderThenWait => Box::pin(long_poll(app, request, next)),
            Routing::LeaderThenTake => Box::pin(wait_for_take(app, request, next)),
        }
    }
}

impl LeaderHandler for &Endpoint {
    fn run(&self, app: &AppState, request: &BoxedRequest) -> impl Future<Output = Response> + Send {
        (self.handler)(copy_for_handler(request), app.clone())
    }
}

/// Responds to a request that has no route.
pub(super) async fn unmatched(
    app: AppState,
    request: BoxedRequest<Body>,
    error: ApiError,
) -> Response {
    let path = request.parts.uri.path();
    let (rule, allowed) = (POLICY.rules_for(path).next(), POLICY.allowed_methods(path));
    let app = &app;
    let rejected = |request| async move { reject(app, request, error) };
    let mut response = observe(app, rule, request, rejected).await;
    if let (Some(_), Ok(allowed)) = (rule, HeaderValue::try_from(allowed)) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    response
}
