//! Counts, times and traces API requests.
//!
//! Labels and span attributes come from fixed sets. They never hold a path, query, header or body,
//! which could contain secrets and would make the number of series unbounded.

use std::time::Instant;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use fermata_pool::trace::TraceContext;
use fermata_replica::set_remote_parent;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use opentelemetry::trace::TraceContextExt;
use tracing::Span;
use tracing::field::Empty;
use tracing_opentelemetry::OpenTelemetrySpanExt;

use crate::middleware::Continuation;
use crate::middleware::auth::policy::Rule;
use crate::middleware::leader_forwarding::Forwarded;
use crate::protocol::deferred::Deferred;
use crate::protocol::header_names::TRACEPARENT;
use crate::protocol::request::BoxedRequest;
use crate::state::AppState;
use crate::telemetry::trace_context;

/// The tracing target of request spans.
pub const REQUEST_SPANS_TARGET: &str = "fermata::request";

const API_PREFIX: &str = "/v1/";
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "DELETE", "HEAD"];

/// `rule` is `None` for an unknown path.
pub(crate) async fn observe(
    app: &AppState,
    rule: Option<&Rule>,
    mut request: BoxedRequest<Body>,
    next: impl Continuation<Body>,
) -> Response {
    let is_api = request.parts.uri.path().starts_with(API_PREFIX);
    let observation = is_api.then(|| Observation::start(rule, &mut request.parts));
    let response = next.run(request).await;
    let Some(observation) = observation else {
        return response;
    };
    if response.extensions().get::<Deferred>().is_none() {
        return observation.finish(app, response);
    }
    let app = app.clone();
    let rest = async move { observation.finish(&app, Deferred::of(response).await) };
    Deferred::new(rest).into_response()
}

struct Observation {
    method: &'static str,
    route: &'static str,
    is_forwarded: bool,
    /// `None` for a long poll, whose duration says nothing about the server's speed.
    started: Option<Instant>,
    span: Span,
}

impl Observation {
    fn start(rule: Option<&Rule>, request: &mut Parts) -> Self {
        let method = method_label(&request.method);
        let route = rule.map_or("unmatched", |rule| rule.path);
        let is_forwarded = request.extensions.get::<Forwarded>().is_some();
        let is_background = rule.is_some_and(|rule| rule.is_background);
        let query = request.uri.query().unwrap_or_default();
        let waits = form_urlencoded::parse(query.as_bytes())
            .any(|(name, _)| matches!(&*name, "wait" | "timeout_s"));
        let span = if is_background {
            Span::none()
        } else {
            tracing::info_span!(
                target: REQUEST_SPANS_TARGET,
                "request",
                otel.name = format!("{method} {route}"),
                otel.kind = "server",
                otel.status_code = Empty,
                http.request.method = method,
                http.route = route,
                http.response.status_code = Empty,
                fermata.forwarded = is_forwarded,
            )
        };
        propagate(&span, &mut request.headers);
        Self {
            method,
            route,
            is_forwarded,
            started: (!is_background && !waits).then(Instant::now),
            span,
        }
    }

    fn finish(self, app: &AppState, response: Response) -> Response {
        let (status, span) = (response.status(), &self.span);
        span.record("http.response.status_code", i64::from(status.as_u16()));
        if status.is_server_error() {
            span.record("otel.status_code", "error");
        }
        // The node that the client reached counts the request.
        if !self.is_forwarded {
            let metrics = &app.metrics;
            let labels = [self.method, self.route, status.as_str()];
            metrics.requests.with_label_values(&labels).inc();
            if let Some(started) = self.started {
                let duration = metrics.request_duration.with_label_values(&labels[..2]);
                duration.observe(started.elapsed().as_secs_f64());
            }
        }
        response
    }
}

fn method_label(method: &Method) -> &'static str {
    let known = METHODS.into_iter().find(|known| method.as_str() == *known);
    known.unwrap_or("_OTHER")
}

/// Leaves at most one, valid `traceparent` for the leader and the job: that of the span if spans
/// are exported, and otherwise the caller's.
fn propagate(span: &Span, headers: &mut HeaderMap) {
    let caller = trace_context::of_headers(headers);
    let context = start_span(span, caller).or(caller);
    match context.and_then(|context| HeaderValue::try_from(context.to_string()).ok()) {
        Some(value) => headers.insert(TRACEPARENT, value),
        None => headers.remove(TRACEPARENT),
    };
}

/// Returns the span's own context, or `None` if spans are not exported.
fn start_span(span: &Span, parent: Option<TraceContext>) -> Option<TraceContext> {
    if span.is_disabled() {
        return None;
    }
    if parent.is_some_and(|parent| !set_remote_parent(span, parent)) {
        return None;
    }
    let own = span.context().span().span_context().clone();
    own.is_valid().then(|| TraceContext {
        trace_id: own.trace_id().to_bytes(),
        span_id: own.span_id().to_bytes(),
        flags: own.trace_flags().to_u8(),
    })
}
