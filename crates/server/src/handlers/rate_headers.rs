//! The IETF draft `RateLimit` and `RateLimit-Policy` headers of launch responses. They describe the
//! tightest rate limit of the job or batch.
//!
//! # Caveats
//!
//! - The values are a snapshot; other clients may use the remaining starts.
//! - Pool and bucket names are percent-encoded, because header strings cannot hold arbitrary UTF-8.

use std::cmp::Reverse;
use std::collections::HashSet;

use fermata_api::routes::encode;
use fermata_pool::Pool;
use fermata_pool::limits::Style;
use fermata_pool::query::{JobView, WindowView};
use fermata_pool::terms::{RateSettings, Rules};
use fermata_pool::time::{Calendar, Instant, SECOND_US};
use http::{HeaderMap, HeaderName, HeaderValue};

const POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const LIMIT: HeaderName = HeaderName::from_static("ratelimit");

/// The current state of one rate limit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rate {
    name: String,
    settings: RateSettings,
    /// Starts that are left.
    remaining: u32,
    /// Time until the full quota is available. If no starts are left, the time until the next one,
    /// as in `Retry-After`. Both take override expiry into account.
    resets_in_s: Option<u64>,
}

/// Returns the rate limit with the fewest remaining starts. The latest reset breaks ties.
pub(crate) fn tightest<'a>(
    pool: &Pool,
    jobs: impl Iterator<Item = JobView<'a>>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Rate> {
    // Jobs in a batch usually share their rate limits, so evaluate each once.
    let (mut seen, mut previous) = (HashSet::new(), None);
    let is_new = |view: &JobView<'_>| {
        let key = view.job.pool.map(|pool| (pool, view.job.terms));
        std::mem::replace(&mut previous, key) != key || key.is_none()
    };
    jobs.filter(is_new)
        .flat_map(|view| named_rates(pool, &view))
        .filter(|named| seen.insert(named.clone()))
        .map(|(name, settings)| {
            let (settings, remaining) = match pool.window(&name, at) {
                Some(window) => (window.settings, left(&window)),
                None => {
                    let settings = settings.under(pool.override_of(&name));
                    (settings, at_once(&settings))
                }
            };
            let resets_at = match remaining {
                0 => pool.rate_opens_at(&name, at, calendar),
                _ => pool.rate_resets_at(&name, at, calendar),
            };
            Rate {
                name,
                settings,
                remaining,
                resets_in_s: resets_at.map(|resets_at| {
                    let left_us = u64::try_from(resets_at.since_us(at)).unwrap_or(0);
                    left_us.div_ceil(SECOND_US as u64)
                }),
            }
        })
        .min_by_key(|rate| {
            (
                rate.remaining,
                Reverse(rate.resets_in_s.unwrap_or(u64::MAX)),
            )
        })
}

/// Returns the rate limits of the job's pool and buckets, by name.
fn named_rates(
    pool: &Pool,
    view: &JobView<'_>,
) -> impl Iterator<Item = (String, RateSettings)> + use<> {
    let rules = Rules::of(&view.terms.limits);
    let own = rules
        .rate
        .and_then(|rate| Some((pool.pool_name(view)?, rate)));
    let buckets = rules.buckets.into_iter();
    own.into_iter()
        .chain(buckets.map(|bucket| (bucket.name.into(), bucket.settings)))
}

/// Starts that are left in an open window.
fn left(window: &WindowView<'_>) -> u32 {
    match window.settings.style {
        Style::Fixed | Style::Sliding => window.max.saturating_sub(window.count),
        Style::TokenBucket => window.count,
    }
}

fn at_once(settings: &RateSettings) -> u32 {
    match settings.style {
        Style::Fixed | Style::Sliding => settings.rate,
        Style::TokenBucket => settings.burst,
    }
}

impl Rate {
    /// Returns the quota and its period in seconds. For a token bucket the period is the refill
    /// time, which differs from the window if the burst differs from the rate.
    fn pace(&self) -> (u32, u64) {
        let RateSettings { rate, window_s, .. } = self.settings;
        let (quota, window_s) = (at_once(&self.settings), u64::from(window_s));
        let fills_in_s = match self.settings.style {
            Style::TokenBucket if rate > 0 => {
                (u64::from(quota) * window_s).div_ceil(u64::from(rate))
            }
            Style::Fixed | Style::Sliding | Style::TokenBucket => window_s,
        };
        (quota, fills_in_s)
    }

    /// Describes the limit if no starts remain.
    pub(crate) fn exhausted(&self) -> Option<String> {
        let RateSettings {
            rate,
            window_s,
            burst,
            style,
            ..
        } = self.settings;
        let at_once = match style {
            Style::Fixed | Style::Sliding => String::new(),
            Style::TokenBucket => format!(", burst {burst}"),
        };
        (self.remaining == 0).then(|| {
            let name = &self.name;
            format!("{name} has used all {rate} starts per {window_s} s{at_once}")
        })
    }

    /// Sets both headers.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        let name = encode(&self.name);
        let (quota, window_s) = self.pace();
        let policy = format!("\"{name}\";q={quota};w={window_s}");
        let resets = self.resets_in_s.map(|seconds| format!(";t={seconds}"));
        let limit = format!(
            "\"{name}\";r={}{}",
            self.remaining,
            resets.unwrap_or_default()
        );
        for (header, text) in [(POLICY, policy), (LIMIT, limit)] {
            // Percent-encoded names and numbers are always valid header values.
            if let Ok(value) = HeaderValue::from_str(&text) {
                headers.insert(header, value);
            }
        }
    }
}
