//! Converts the usage history (S102–S104).

use std::cmp::Reverse;
use std::ops::Range;

use fermata_api::problem::ProblemDetails;
use fermata_api::usage::{
    QuotaSpending, RatePeak, Spending, TenantCounts, UsageCounts, UsageFigures, UsageGap,
    UsageHistory, UsagePoint, UsageQuery, UsageStep,
};
use fermata_ids::amount::MONEY;
use fermata_pool::ledger::Gap;
use fermata_pool::limits::InvalidField;
use fermata_pool::query::{self, Figures, Resolution};
use fermata_pool::series::{Counts, RateSample, Span};
use fermata_pool::time::{Instant, SECOND_US};

use super::from_api::invalid;
use super::to_api::time;

const HOUR_US: i64 = 3_600 * SECOND_US;

/// The range and resolution of a query, with its defaults.
pub(crate) fn range(
    query: &UsageQuery,
    now: Instant,
) -> Result<(Range<Instant>, Resolution), ProblemDetails> {
    let [since, until] =
        [query.since, query.until].map(|it| it.map(|at| Instant::from_ms(at.unix_ms())));
    if let Some((since, until)) = since.zip(until).filter(|(since, until)| since >= until) {
        let allowed = format!("a time later than since ({since})");
        return Err(invalid(InvalidField::new("until", until, allowed)));
    }
    if let Some(month) = query.month.filter(|_| since.or(until).is_some()) {
        let allowed = "no value together with since or until";
        return Err(invalid(InvalidField::new("month", month, allowed)));
    }
    let until = until.unwrap_or(now.plus_us(1));
    let since = since.unwrap_or(until.plus_us(-24 * HOUR_US));
    let resolution = match query.step {
        Some(UsageStep::Minute) => Resolution::Minute,
        Some(UsageStep::Day) => Resolution::Day,
        None if query.month.is_some() => Resolution::Day,
        // The extra minute lets a request for the last three hours still get minutes when it
        // arrives a little later.
        None if now.since_us(since) <= 3 * HOUR_US + 60 * SECOND_US => Resolution::Minute,
        _ => Resolution::Hour,
    };
    Ok((since..until, resolution))
}

/// The response for a pool, without the fields of its quota.
pub(crate) fn history(
    id: &str,
    (range, resolution): (Range<Instant>, Resolution),
    history: Option<query::UsageHistory>,
    by_tenant: bool,
) -> UsageHistory {
    let mut shown = UsageHistory::default();
    shown.pool = id.to_owned();
    shown.step = match resolution {
        Resolution::Minute => UsageStep::Minute,
        Resolution::Day => UsageStep::Day,
        _ => UsageStep::Hour,
    };
    shown.step_s = resolution.seconds();
    shown.recorded_since = history.as_ref().map(|it| time(it.recorded_since));
    let history = history.unwrap_or_default();
    let is_empty = history.points.is_empty() && history.total.counts.units.is_empty();
    let covered = if is_empty {
        range
    } else {
        history.since..history.until
    };
    (shown.since, shown.until) = (time(covered.start), time(covered.end.max(covered.start)));
    shown.incomplete = history.incomplete.iter().map(|it| gap(*it)).collect();
    shown.total = figures(&history.total);
    shown.points = Vec::from_iter(history.points.iter().map(|(at, it)| {
        let mut point = UsagePoint::default();
        (point.at, point.figures) = (time(*at), figures(it));
        point
    }));
    shown.ranked_by = history.ranked_by.map(String::from);
    let mut amounts = history.amounts.into_iter();
    let tenants = history.tenants.iter().map(|(name, it)| {
        let mut tenant = TenantCounts::default();
        tenant.amounts = amounts.next().unwrap_or_default();
        let month = history.tenant_months.get(name);
        (tenant.since, tenant.until) = month.map(|it| (time(it.start), time(it.end))).unzip();
        (tenant.tenant, tenant.counts) = (name.to_string(), counts(it));
        tenant
    });
    shown.tenants = by_tenant.then(|| tenants.collect());
    shown.other = by_tenant.then(|| counts(&history.other));
    shown
}

/// Leaves out the time before the first point, unless the total has usage from then.
pub(crate) fn begin_at_first_point(history: &mut UsageHistory) {
    if let Some(first) = history.points.first()
        && history.points_cover_total()
    {
        history.since = first.at;
    }
}

fn gap(gap: Gap) -> UsageGap {
    match gap {
        Gap::Full => UsageGap::LedgerFull,
        Gap::LargestOnly => UsageGap::LargestOnly,
        Gap::Limit => UsageGap::Limit,
        _ => UsageGap::Expired,
    }
}

fn figures(figures: &Figures) -> UsageFigures {
    let mut shown = UsageFigures::default();
    shown.counts = counts(&figures.counts);
    shown.peak_running = figures.peaks.running;
    shown.peak_queued = figures.peaks.queued;
    shown.peaks = figures.peaks.rates.iter().map(peak).collect();
    shown
}

fn counts(counts: &Counts) -> UsageCounts {
    let mut shown = UsageCounts::default();
    shown.starts = counts.starts;
    let units = counts.units.iter();
    shown.units = units.map(|(unit, sum)| (unit.to_string(), *sum)).collect();
    shown.failures = counts.failures;
    shown.throttles = counts.throttles;
    shown.backoffs = counts.backoffs;
    shown.denials = counts.denials;
    shown.wait_mean_ms = counts.wait_us / counts.starts.max(1) / 1_000;
    shown.wait_max_ms = counts.wait_max_us / 1_000;
    shown
}

fn peak(sample: &RateSample) -> RatePeak {
    let mut shown = RatePeak::default();
    shown.rate = match sample.span {
        Span::Seconds(seconds) => format!("{}/{seconds}s", sample.unit),
        Span::Period(period) => format!("{}/{}", sample.unit, period.word()),
    };
    shown.unit = sample.unit.to_string();
    (shown.used, shown.limit) = (sample.used, sample.limit);
    shown
}

/// The sums and range of a report by quota.
pub(crate) fn spending(found: &query::Spending) -> Spending {
    let mut shown = Spending::default();
    (shown.since, shown.until) = (time(found.range.start), time(found.range.end));
    shown.total = counts(&found.total);
    shown.incomplete = found.incomplete.iter().copied().map(gap).collect();
    for (name, sums) in &found.quotas {
        let mut part = QuotaSpending::default();
        (part.quota, part.counts) = (name.to_string(), counts(sums));
        shown.quotas.push(part);
    }
    let unit = shown
        .total
        .units
        .iter()
        .max_by_key(|(unit, sum)| (*unit == MONEY, **sum));
    let unit = unit.map(|(unit, _)| unit.clone());
    shown.quotas.sort_by_key(|part| {
        let amount = unit.as_ref().and_then(|unit| part.counts.units.get(unit));
        Reverse((amount.copied(), part.counts.starts))
    });
    shown.ranked_by = unit;
    shown
}
