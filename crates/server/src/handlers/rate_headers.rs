//! The IETF draft `RateLimit` and `RateLimit-Policy` headers of submissions and takes. They describe
//! the tightest rate limit of the job or batch.
//!
//! # Caveats
//!
//! - The values are a snapshot; other clients may use the remaining units.
//! - Pool and bucket names are percent-encoded, because header strings cannot hold arbitrary UTF-8.

use std::collections::HashSet;
use std::fmt::Write;

use axum::response::Response;
use fermata_api::routes::encode;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::UNIT_DEFAULT;
use fermata_pool::query::{JobRate, JobView};
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::{ClusterState, quota};
use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderName, HeaderValue};

const POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const LIMIT: HeaderName = HeaderName::from_static("ratelimit");
/// The largest integer in a structured header (RFC 9651).
const INTEGER_MAX: u64 = 999_999_999_999_999;

/// The current state of one rate limit.
pub(crate) struct Rate {
    state: JobRate,
    resets_in_s: Option<u64>,
}

/// Returns the rate limit that would run out first. The latest reset breaks ties.
pub(crate) fn tightest<'a>(
    state: &ClusterState,
    mut jobs: impl Iterator<Item = JobView<'a>>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Rate> {
    if jobs.size_hint().1 == Some(1) {
        return tightest_of(state, state.job_rates(&jobs.next()?, at), at, calendar);
    }
    // Jobs in a batch usually share their rate limits, so evaluate each once.
    let (mut seen, mut previous) = (HashSet::new(), None);
    let is_new = |view: &JobView<'_>| {
        let key = view.job.pool.map(|state| (state, view.job.spec));
        std::mem::replace(&mut previous, key) != key || key.is_none()
    };
    let rates = jobs
        .filter(is_new)
        .flat_map(|view| state.job_rates(&view, at))
        .filter(|rate| seen.insert((rate.window.clone(), rate.remaining)));
    tightest_of(state, rates, at, calendar)
}

/// Like [`tightest`], for the rates of one request.
pub(crate) fn tightest_of(
    cluster_state: &ClusterState,
    rates: impl IntoIterator<Item = JobRate>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Rate> {
    let state = cluster_state.scarcest(rates, at, calendar)?;
    let resets_in_s = cluster_state.recovers_in_s(&state, at, calendar);
    Some(Rate { state, resets_in_s })
}

pub(crate) fn with_rate(rate: Option<Rate>, mut response: Response) -> Response {
    if let Some(rate) = rate {
        rate.write(response.headers_mut());
    }
    response
}

fn retry_after_s(headers: &HeaderMap) -> Option<u64> {
    headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()
}

impl Rate {
    /// Returns the quota and its period in seconds. For a token bucket the period is the refill
    /// time, which differs from the window if the burst differs from the rate.
    fn pace(&self) -> (u64, u64) {
        let quota::Rate {
            count, window_s, ..
        } = self.state.rate;
        let (quota, window_s) = (self.state.rate.capacity(), u64::from(window_s));
        let fills_in_s = match self.state.rate.style {
            Style::TokenBucket if count > 0 => (quota * window_s).div_ceil(count),
            Style::Fixed | Style::Sliding | Style::TokenBucket => window_s,
        };
        (quota, fills_in_s.min(INTEGER_MAX))
    }

    /// Sets both headers. The response must already have its `Retry-After`, if any.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        let name = encode(&self.state.window);
        let (quota, window_s) = self.pace();
        let mut text = String::with_capacity(name.len() + 64);
        // Writing to a string cannot fail.
        let _ = write!(text, "\"{name}\";q={quota};w={window_s}");
        // Without it, clients take the quota to count requests.
        if let Some(unit) = self
            .state
            .unit
            .as_deref()
            .filter(|unit| *unit != UNIT_DEFAULT)
        {
            let _ = write!(text, ";qu=\"{}\"", encode(unit));
        }
        let policy_bytes = text.len();
        let _ = write!(text, "\"{name}\";r={}", self.state.available());
        if let Some(seconds) = self.resets_in_s {
            // The IETF draft says that `t` should not outlast `Retry-After`, which may come from
            // something else: waiting work, a slot or another rate.
            let seconds = seconds.min(retry_after_s(headers).unwrap_or(u64::MAX));
            let _ = write!(text, ";t={seconds}");
        }
        let (policy, limit) = text.split_at(policy_bytes);
        for (header, text) in [(POLICY, policy), (LIMIT, limit)] {
            // Percent-encoded names and numbers are always valid header values.
            if let Ok(value) = HeaderValue::from_str(text) {
                headers.insert(header, value);
            }
        }
    }
}
