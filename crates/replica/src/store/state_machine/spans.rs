//! Tracing spans for rate limit checks (S44).
//!
//! Every node runs the checks during apply, but only the proposing leader emits spans. They have no
//! duration, and cost nothing unless a subscriber enables their target.

use fermata_pool::limits::Style;
use fermata_pool::outcome::RateCheck;
use tracing::Level;

/// The tracing target of rate limit spans.
pub const RATE_SPANS_TARGET: &str = "fermata::rate_limit";

pub(crate) fn enabled() -> bool {
    tracing::span_enabled!(target: RATE_SPANS_TARGET, Level::INFO, "rate_limit_check")
}

pub(crate) fn emit(checks: &[RateCheck]) {
    for check in checks {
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
        span.in_scope(|| ());
    }
}
