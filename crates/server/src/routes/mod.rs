//! Declares every route, and derives the router, the access policy and the OpenAPI document.
//!
//! To add a route, add its path to `fermata_api::routes` and its declaration to the resource's file
//! here. `route.rs` has the options.
//!
//! A request passes, from the outside in: metrics, access control, load shedding, the format check,
//! the long poll for a job or take, leader forwarding, and the handler.

mod access;
mod batch;
mod cluster;
mod definitions;
mod dispatch;
mod jobs;
mod named_quotas;
mod node;
mod pauses;
mod pools;
mod rates;
mod route;
mod usage;
mod watches;
mod workers;

use std::sync::{Arc, LazyLock};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use http::header::CONTENT_LENGTH;
use http::{HeaderValue, Method};
use tokio::time::Instant;

use self::route::{ResponseFuture, Route};
use crate::middleware::auth::policy::Policy;
use crate::openapi;
use crate::protocol::deferred::Deferred;
use crate::protocol::request::BoxedRequest;
use crate::state::AppState;

/// The policy is searched in this order, so the busiest resources come first.
static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let resources = [
        batch::routes(),
        jobs::routes(),
        jobs::child_routes(),
        jobs::incident_routes(),
        watches::routes(),
        workers::routes(),
        named_quotas::routes(),
        rates::routes(),
        definitions::event_routes(),
        definitions::task_routes(),
        definitions::routes(),
        pools::routes(),
        pauses::routes(),
        usage::routes(),
        cluster::routes(),
        access::routes(),
        node::routes(),
    ];
    resources.into_iter().flatten().collect()
});

static POLICY: LazyLock<Policy> =
    LazyLock::new(|| Policy::new(ROUTES.iter().map(|route| route.endpoint.rule).collect()));

static OPENAPI: LazyLock<String> = LazyLock::new(|| {
    let document = openapi::document(ROUTES.iter().map(Route::operation).collect());
    format!("{document:#}\n")
});

/// The policy's lookup also finds the endpoint, so no handler can run without its access rule.
pub(crate) fn router(app: &AppState) -> Router {
    let set_up = |route: &Route| route.endpoint.setup.map(|setup| setup(app));
    let extensions: Vec<_> = ROUTES.iter().map(set_up).collect();
    let app = app.clone();
    Router::new(move |mut request| {
        let parts = &mut *request.parts;
        match POLICY.find(&parts.method, parts.uri.path()) {
            Ok(index) => {
                if let Some(extensions) = &extensions[index] {
                    parts.extensions.extend(extensions.clone());
                }
                Box::pin(ROUTES[index].endpoint.respond(app.clone(), request))
            }
            Err(problem) => Box::pin(dispatch::unmatched(app.clone(), request, problem.into())),
        }
    })
}

/// The entry point for requests from clients and from other nodes.
#[derive(Clone)]
pub(crate) struct Router(Arc<dyn Fn(BoxedRequest<Body>) -> ResponseFuture + Send + Sync>);

impl Router {
    pub(crate) fn new(
        respond: impl Fn(BoxedRequest<Body>) -> ResponseFuture + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(respond))
    }

    /// Handles a request and logs its method, path and status, but never its content (F39).
    pub(crate) fn handle(&self, request: Request) -> impl Future<Output = Response> + Send + use<> {
        let logged = tracing::enabled!(tracing::Level::DEBUG).then(|| {
            let path = request.uri().path().to_owned();
            (request.method().clone(), path, Instant::now())
        });
        let is_head = request.method() == Method::HEAD;
        let responding = self.0(request.into());
        async move {
            let response = responding.await;
            let mut response = Deferred::of(response).await;
            if is_head {
                remove_body(&mut response);
            }
            if let Some((method, path, begun)) = logged {
                let status = response.status().as_u16();
                let took_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
                tracing::debug!(%method, path, status, took_ms, "request completed");
            }
            response
        }
    }
}

/// Keeps the length, which a forwarded response already has in its header.
fn remove_body(response: &mut Response) {
    let body = std::mem::take(response.body_mut());
    if let Some(length) = body.size_hint().exact() {
        let header = response.headers_mut().entry(CONTENT_LENGTH);
        header.or_insert(HeaderValue::from(length));
    }
}

#[cfg(test)]
mod tests;
