//! The IETF draft `RateLimit` and `RateLimit-Policy` headers of launches and takes. They describe
//! the tightest rate limit of the job or batch.
//!
//! # Caveats
//!
//! - The values are a snapshot; other clients may use the remaining units.
//! - Pool and bucket names are percent-encoded, because header strings cannot hold arbitrary UTF-8.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::fmt::Write;

use fermata_api::named_quotas::Period;
use fermata_api::routes::encode;
use fermata_pool::id::QuotaWindow;
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{UNIT_DEFAULT, pool_of};
use fermata_pool::query::{JobRate, JobView};
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::{Pool, quota};
use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::convert::named_quotas::WindowLabel;
use crate::convert::names;
use crate::convert::status;
use crate::convert::to_api::{millis_until, time};
use crate::convert::visibility::Visibility;

const POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
const LIMIT: HeaderName = HeaderName::from_static("ratelimit");
/// The largest integer in a structured header (RFC 9651).
const INTEGER_MAX: u64 = 999_999_999_999_999;

/// The current state of one rate limit.
pub(crate) struct Rate {
    name: String,
    settings: quota::Rate,
    unit: Option<Box<str>>,
    /// Set only to describe a shortfall.
    period: Option<Period>,
    /// For a quota's rate: the cost of the request, and the units that it must leave unused (S85).
    need: (u64, u64),
    /// Units that are left; 0 during a backoff.
    remaining: u64,
    backoff_until: Option<Instant>,

    /// Time until more units are available, and at least enough for the request. It takes override
    /// expiry into account.
    resets_in_s: Option<u64>,
}

/// Returns the rate limit that would run out first. The latest reset breaks ties.
pub(crate) fn tightest<'a>(
    pool: &Pool,
    mut jobs: impl Iterator<Item = JobView<'a>>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Rate> {
    if jobs.size_hint().1 == Some(1) {
        return tightest_of(pool, pool.job_rates(&jobs.next()?, at), at, calendar);
    }
    // Jobs in a batch usually share their rate limits, so evaluate each once.
    let (mut seen, mut previous) = (HashSet::new(), None);
    let is_new = |view: &JobView<'_>| {
        let key = view.job.pool.map(|pool| (pool, view.job.terms));
        std::mem::replace(&mut previous, key) != key || key.is_none()
    };
    let rates = jobs
        .filter(is_new)
        .flat_map(|view| pool.job_rates(&view, at))
        .filter(|rate| seen.insert((rate.window.clone(), rate.remaining)));
    tightest_of(pool, rates, at, calendar)
}

/// Like [`tightest`], for the rates of one request.
pub(crate) fn tightest_of(
    pool: &Pool,
    rates: impl IntoIterator<Item = JobRate>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<Rate> {
    // Reset times need a search of the window and only break ties, so most rates skip them.
    let requests = |rate: &JobRate| {
        let remaining = rate.backoff_until.map_or(rate.remaining, |_| 0);
        requests_left(remaining, need_of(rate))
    };
    let rates = Vec::from_iter(rates);
    let fewest = rates.iter().map(requests).min()?;
    rates
        .into_iter()
        .filter(|rate| requests(rate) == fewest)
        .map(|rate| Rate::of_job(pool, rate, at, calendar))
        .min_by_key(Rate::slack)
}

/// Describes the rate limit, backoff or reservation that blocks a job or take in this pool.
pub(crate) fn blocking(
    pool: &Pool,
    rates: Vec<JobRate>,
    (pool_name, tenant): (Option<&str>, Option<&str>),
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<String> {
    let reserved = rates.iter().find_map(|rate| {
        let holder = rate.reserved_by.as_ref()?;
        let name = names::quota_rate(pool, &rate.window).unwrap_or_else(|| rate.window.clone());
        Some(if visibility.sees_job_id(pool, holder) {
            format!("{name} is reserved for job \"{holder}\"")
        } else {
            format!("{name} is reserved for another job")
        })
    });
    let slowed = slowdown(pool, &rates, pool_name, at);
    let shared = rates
        .iter()
        .find(|rate| rate.paced_until.is_some())
        .and_then(|rate| {
            let name = names::quota_rate(pool, &rate.window)?;
            Some(format!(
                "{name} spreads its starts evenly while tenants compete for it"
            ))
        });
    let short = rates.into_iter().filter_map(|rate| {
        let cost = rate.cost;
        let period = rate
            .unit
            .as_ref()
            .and_then(|_| WindowLabel::of(pool, &rate.window).period);
        let rate = Rate {
            period,
            name: names::owner(pool, &rate.window),
            ..Rate::of_job(pool, rate, at, calendar)
        };
        Some((rate.slack(), rate.shortfall(cost)?))
    });
    // A pool or tenant can back off without having a rate.
    let backoff = |id: &str| {
        pool.backoff_until(id, at)
            .map(|until| backing_off(&names::owner(pool, id), until))
    };
    let pool_backoff = || {
        backoff(pool_name?).or_else(|| {
            let mut lineage = pool.quota_lineage(&pool.quota_of_pool(pool_name?)?.name);
            lineage.find_map(|quota| {
                backoff(&pool_of(&quota.name))
                    .or_else(|| backoff(&QuotaWindow::whole_tenant(&quota.name, tenant?)))
            })
        })
    };
    let short = short.min_by_key(|(slack, _)| *slack).map(|(_, text)| text);
    short
        .or_else(pool_backoff)
        .or(reserved)
        .or(slowed)
        .or(shared)
}

fn slowdown(
    pool: &Pool,
    rates: &[JobRate],
    pool_name: Option<&str>,
    at: Instant,
) -> Option<String> {
    let slowed = rates.iter().find_map(|rate| {
        let count = pool.vendor_limit(&rate.window, at)?.count;
        Some(format!(
            "{} follows its vendor, and spreads {count} evenly",
            names::quota_rate(pool, &rate.window)?
        ))
    });
    // A quota can be slowed without having a rate.
    slowed.or_else(|| {
        let mut lineage = pool.quota_lineage(&pool.quota_of_pool(pool_name?)?.name);
        let quota = lineage.find(|quota| pool.slowed_until(&quota.name, at).is_some())?;
        Some(status::slowed(pool, &pool_of(&quota.name)))
    })
}

/// The cost and reserve by which a rate is compared. One without a unit compares by its units left.
fn need_of(rate: &JobRate) -> (u64, u64) {
    rate.unit
        .as_ref()
        .map_or((1, 0), |_| (rate.cost, rate.reserve))
}

fn requests_left(remaining: u64, (cost, reserve): (u64, u64)) -> u64 {
    remaining
        .saturating_sub(reserve)
        .checked_div(cost)
        .unwrap_or(u64::MAX)
}

fn retry_after_s(headers: &HeaderMap) -> Option<u64> {
    headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()
}

fn backing_off(name: &str, until: Instant) -> String {
    format!("{name} is backing off until {}", time(until))
}

impl Rate {
    fn of_job(pool: &Pool, rate: JobRate, at: Instant, calendar: Calendar<'_>) -> Self {
        let (units, need) = ((rate.remaining, rate.cost + rate.reserve), need_of(&rate));
        let mut shown = Self::new(pool, rate.window, rate.rate, units, at, calendar);
        shown.unit = rate.unit;
        shown.need = need;
        shown
    }

    /// The state of a bucket, which has the `declared` settings unless a window is open.
    pub(crate) fn of_bucket(
        pool: &Pool,
        name: String,
        (declared, cost): (quota::Rate, u64),
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Self {
        let (settings, remaining) = match pool.window_usage(&name, at) {
            Some(usage) => (usage.rate, usage.remaining),
            None => {
                let settings = pool.rate_under_override(&name, declared);
                (settings, settings.capacity())
            }
        };
        Self::new(pool, name, settings, (remaining, cost), at, calendar)
    }

    fn new(
        pool: &Pool,
        name: String,
        settings: quota::Rate,
        (remaining, needed): (u64, u64),
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Self {
        let backoff_until = pool.backoff_until(&name, at);
        let remaining = backoff_until.map_or(remaining, |_| 0);

        let is_full = remaining > 0 && remaining >= settings.capacity();
        let resets_at = if is_full {
            pool.rate_resets_at(&name, at, calendar)
        } else {
            pool.rate_allows_at(&name, needed.max(remaining + 1), at, calendar)
        };
        Self {
            name,
            settings,
            unit: None,
            period: None,
            need: (1, 0),
            remaining,
            backoff_until,

            resets_in_s: resets_at.map(|end| millis_until(end, at).div_ceil(1_000)),
        }
    }

    pub(crate) fn remaining(&self) -> u64 {
        self.remaining
    }

    /// Sorts the tightest rate limit first. A quota's rates have different units, so they compare by
    /// which would run out first if the request were repeated.
    fn slack(&self) -> (u64, Reverse<u64>) {
        let resets_in_s = self.resets_in_s.unwrap_or(u64::MAX);
        (
            requests_left(self.remaining, self.need),
            Reverse(resets_in_s),
        )
    }

    /// Returns the quota and its period in seconds. For a token bucket the period is the refill
    /// time, which differs from the window if the burst differs from the rate.
    fn pace(&self) -> (u64, u64) {
        let quota::Rate {
            count, window_s, ..
        } = self.settings;
        let (quota, window_s) = (self.settings.capacity(), u64::from(window_s));
        let fills_in_s = match self.settings.style {
            Style::TokenBucket if count > 0 => (quota * window_s).div_ceil(count),
            Style::Fixed | Style::Sliding | Style::TokenBucket => window_s,
        };
        (quota, fills_in_s.min(INTEGER_MAX))
    }

    /// Describes the limit if it does not allow `cost` units.
    pub(crate) fn shortfall(&self, cost: u64) -> Option<String> {
        let (name, remaining) = (&self.name, self.remaining);
        if let Some(until) = self.backoff_until {
            return Some(backing_off(name, until));
        }
        let quota::Rate {
            count,
            window_s,
            burst,
            style,
            ..
        } = self.settings;
        let per = match (self.period, style) {
            (Some(period), _) => format!("per {}", period.as_str()),
            (None, Style::Fixed | Style::Sliding) => format!("per {window_s} s"),
            (None, Style::TokenBucket) => format!("per {window_s} s, burst {burst}"),
        };
        let ((_, reserve), unit) = (self.need, self.unit.as_deref());
        if cost == 0 || remaining >= cost + reserve {
            return None;
        }
        if (cost, remaining) == (1, 0) {
            let unit = unit.unwrap_or("starts");
            return Some(format!("{name} has used all {count} {unit} {per}"));
        }
        let unit = unit.map_or_else(String::new, |unit| format!(" {unit}"));
        let short =
            format!("the cost is {cost}, but {name} has {remaining} left of {count}{unit} {per}");
        Some(match reserve {
            0 => short,
            _ => format!("{short}, and a negative priority must leave {reserve}"),
        })
    }

    /// Sets both headers. The response must already have its `Retry-After`, if any.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        let name = encode(&self.name);
        let (quota, window_s) = self.pace();
        let mut text = String::with_capacity(name.len() + 64);
        // Writing to a string cannot fail.
        let _ = write!(text, "\"{name}\";q={quota};w={window_s}");
        // Without it, clients take the quota to count requests.
        if let Some(unit) = self.unit.as_deref().filter(|unit| *unit != UNIT_DEFAULT) {
            let _ = write!(text, ";qu=\"{}\"", encode(unit));
        }
        let policy_bytes = text.len();
        let _ = write!(text, "\"{name}\";r={}", self.remaining);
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
