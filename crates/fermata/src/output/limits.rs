//! Formats limits as text (S2–S5, S49, S50).

use fermata_api::limits::{JobLimit, Limit, RateLimit, Style};
use fermata_api::named_quotas::Period;
use fermata_api::pools::Window;
use fermata_ids::amount::{MONEY, part};

use crate::text::json_name;

/// What the unit `requests` counts. The cluster does not see the calls that a job makes.
pub(crate) const REQUESTS_COUNTED: &str = "1 per job, permit or take, unless it has a cost";

/// For example `5 concurrent, 30 per 10 s (fixed, utc)`.
pub(crate) fn limit(limit: &Limit) -> String {
    let (is_enabled, text) = match limit {
        Limit::Job(limit) => (limit.enabled, job(limit)),
        Limit::Queue(limit) => (limit.enabled, format!("queue of {}", limit.amount)),
        Limit::Rate(limit) => (limit.enabled, rate(limit)),
        Limit::Time(limit) => (limit.enabled, format!("time limit {} s", limit.duration)),
        Limit::Retry(limit) => {
            let noun = if limit.amount == 1 {
                "retry"
            } else {
                "retries"
            };
            let text = format!("{} {noun} after {} s", limit.amount, limit.duration);
            let text = match limit.backoff {
                Some(backoff) => format!("{text} (backoff factor {backoff})"),
                None => text,
            };
            (limit.enabled, text)
        }
    };
    if is_enabled {
        text
    } else {
        format!("disabled: {text}")
    }
}

/// A window's count and capacity, with what they count. A token bucket counts what is left.
pub(crate) fn counted(window: &Window, separator: &str, default_unit: &str) -> String {
    let (Window { count, max, .. }, is_bucket) = (window, window.style == Style::TokenBucket);
    let left = if is_bucket { " left" } else { "" };
    match window.unit.as_deref() {
        Some(MONEY) => part(MONEY, *count, *max) + left,
        Some(unit) => format!("{count}{separator}{max} {unit}{left}"),
        None if is_bucket => format!("{count}{separator}{max} tokens"),
        None => format!("{count}{separator}{max} {default_unit}"),
    }
}

/// The length of a window. With a calendar period, its seconds are nominal.
pub(crate) fn length(window_s: u64, period: Option<Period>) -> String {
    period.map_or_else(|| format!("{window_s} s"), |it| it.as_str().to_owned())
}

fn job(limit: &JobLimit) -> String {
    let mut parts = Vec::new();
    if limit.amount > 0 {
        let mode = limit.mode.as_ref().filter(|_| limit.rate == 0);
        let mode = parenthesized([mode.map(json_name)]);
        parts.push(format!("{} concurrent{mode}", limit.amount));
    }
    if limit.rate > 0 {
        let window = limit.window.map_or_else(String::new, |s| format!(" {s} s"));
        let shape = [
            limit.style.as_ref().map(json_name),
            limit.align.as_ref().map(json_name),
            limit.burst.map(|burst| format!("burst {burst}")),
            limit.mode.as_ref().map(json_name),
        ];
        parts.push(format!(
            "{} per{window}{}",
            limit.rate,
            parenthesized(shape)
        ));
    }
    if let Some(key) = limit.cap_key.as_deref().filter(|key| !key.is_empty()) {
        parts.push(format!("key {key}"));
    }
    if let Some(weight) = limit.weight {
        parts.push(format!("weight {weight}"));
    }
    if parts.is_empty() {
        "no job limit".to_owned()
    } else {
        parts.join(", ")
    }
}

fn rate(limit: &RateLimit) -> String {
    let shape = [
        limit.style.as_ref().map(json_name),
        limit.burst.map(|burst| format!("burst {burst}")),
        limit.mode.as_ref().map(json_name),
    ];
    let RateLimit {
        key,
        count,
        per_seconds,
        ..
    } = limit;
    format!("{key}: {count} per {per_seconds} s{}", parenthesized(shape))
}

fn parenthesized(parts: impl IntoIterator<Item = Option<String>>) -> String {
    let parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        String::new()
    } else {
        format!(" ({})", parts.join(", "))
    }
}
