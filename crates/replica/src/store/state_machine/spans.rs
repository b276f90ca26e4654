//! Tracing spans for rate limit checks (S44).
//!
//! Every node runs the checks during apply, but only the proposing leader emits spans. They have no
//! duration, and cost nothing unless a subscriber enables their target. Each is a child of the span that
//! submitted its job, however long the job waited and whichever node leads by then.

use fermata_pool::limits::Style;
use fermata_pool::outcome::RateCheck;
use fermata_pool::trace::TraceContext;
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use tracing::{Level, Span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// The tracing target of rate limit spans.
pub const RATE_SPANS_TARGET: &str = "fermata::rate_limit";

pub(crate) fn enabled() -> bool {
    tracing::span_enabled!(target: RATE_SPANS_TARGET, Level::INFO, "rate_limit_check")
}

/// Makes a span that was not yet entered a child of `parent`. Returns false if spans are not exported.
#[must_use]
pub fn set_remote_parent(span: &Span, parent: TraceContext) -> bool {
    let remote = SpanContext::new(
        TraceId::from_bytes(parent.trace_id),
        SpanId::from_bytes(parent.span_id),
        TraceFlags::new(parent.flags),
        true,
        TraceState::NONE,
    );
    let context = Context::new().with_remote_span_context(remote);
    span.set_parent(context).is_ok()
}

/// `traces` has the trace context of each check's job.
pub(crate) fn emit(checks: &[RateCheck], traces: &[Option<TraceContext>]) {
    for (check, trace) in checks.iter().zip(traces) {
        let style = match check.style {
            Style::Fixed => "fixed",
            Style::Sliding => "sliding",
            Style::TokenBucket => "token_bucket",
        };
        // OpenTelemetry would export unsigned numbers as strings.
        let span = tracing::info_span!(
            target: RATE_SPANS_TARGET,
            "rate_limit_check",
            rate_limit.key = &*check.key,
            rate_limit.count = i64::from(check.count),
            rate_limit.window_seconds = i64::from(check.window_s),
            rate_limit.style = style,
            rate_limit.outcome = check.outcome.word(),
        );
        if let Some(parent) = *trace {
            // A subscriber that only logs the span has no use for a parent.
            let _ = set_remote_parent(&span, parent);
        }
        span.in_scope(|| ());
    }
}
