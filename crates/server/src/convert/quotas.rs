//! Converts costs, reports, takes, backoffs and tenants (S62-S73).

use std::collections::BTreeMap;

use fermata_api::problem::ProblemDetails;
use fermata_api::quotas::{BackoffView, TakeRequest, TenantView, Throttled};
use fermata_api::vendor;
use fermata_pool::attribute::Attribute;
use fermata_pool::format::Features;
use fermata_pool::id::check_key;
use fermata_pool::limits::RateLimit;
use fermata_pool::named_quota::{VendorReading, VendorRefusal};
use fermata_pool::quota::{Cost, Report, Take, Throttle};
use fermata_pool::scope::Gate;
use fermata_pool::time::Instant;
use fermata_pool::{Pool, query};

use super::from_api::{self, invalid};
use super::named_quotas::WindowLabel;
use super::rates::gate;
use super::to_api::{millis_until, time};

pub(super) fn costs(given: BTreeMap<String, u64>) -> Vec<Cost> {
    if given.is_empty() {
        return Vec::new();
    }
    let costs = given.into_iter().map(|(window, amount)| Cost {
        window: window.into(),
        amount,
    });
    costs.collect()
}

pub(crate) fn costs_by_window(costs: &[Cost]) -> BTreeMap<String, u64> {
    costs
        .iter()
        .map(|it| (it.window.to_string(), it.amount))
        .collect()
}

/// Builds a report without validating its window ids. A vendor can ask for any backoff, so a long
/// one is shortened to what the format allows.
pub(crate) fn report(
    cost: BTreeMap<String, u64>,
    throttled: Option<Throttled>,
    features: Features,
) -> Report {
    Report {
        costs: costs(cost),
        throttle: throttled.map(|it| Throttle {
            retry_after_s: it.retry_after_s.min(features.backoff_s_max()),
            window: it.window.map(Into::into),
        }),
    }
}

pub(crate) fn tenant_only(throttled: Option<&Throttled>) -> Option<Attribute> {
    throttled?.tenant.then_some(Attribute::TenantOnly)
}

pub(crate) fn vendor(given: Vec<vendor::VendorReading>) -> Option<Attribute> {
    let readings = Vec::from_iter(given.into_iter().map(|given| {
        let mut reading = VendorReading::default();
        (reading.unit, reading.limit, reading.remaining) =
            (given.unit.into(), given.limit, given.remaining);
        (reading.reset_ms, reading.per_seconds) = (given.reset_ms, given.per_seconds);
        reading
    }));
    (!readings.is_empty()).then_some(Attribute::Vendor(readings))
}

pub(crate) fn refused(given: &vendor::VendorRefusal) -> Attribute {
    let mut refusal = VendorRefusal::default();
    (refusal.is_repeat, refusal.retry_after_s) = (given.repeat, given.retry_after_s);
    Attribute::Refused(refusal)
}

pub(crate) fn usage_id(given: Option<String>) -> Result<Option<Attribute>, ProblemDetails> {
    given
        .iter()
        .try_for_each(|id| check_key("usage_id", id))
        .map_err(invalid)?;
    Ok(given.map(|id| Attribute::UsageId(id.into())))
}

pub(crate) fn take(body: TakeRequest, key: Box<str>) -> Result<Take, ProblemDetails> {
    let take = Take {
        limit: RateLimit {
            key,
            count: body.count,
            per_seconds: body.per_seconds,
            style: body.style.map(from_api::style),
            burst: body.burst,
            mode: None,
        },
        cost: body.cost.unwrap_or(1),
    };
    take.check().map_err(invalid)?;
    Ok(take)
}

pub(crate) fn backoff(pool: &Pool, id: &str, until: Instant, at: Instant) -> BackoffView {
    let mut view = BackoffView::new(id.to_owned(), time(until), millis_until(until, at));
    let label = WindowLabel::of(pool, id);
    (view.quota, view.tenant) = (label.quota, label.tenant);
    view.key = pool.backoff_key(id).map(str::to_owned);
    view
}

pub(crate) fn tenant(state: &Pool, pool: &str, view: &query::TenantView<'_>) -> TenantView {
    let (tenant, head) = (view.tenant.to_owned(), view.head.to_owned());
    let mut shown = TenantView::new(tenant, view.waiting, head, gate(state, view.gate, pool));
    shown.waits_for_tenant_slot = matches!(view.gate, Gate::TenantSlot | Gate::ParentTenantSlot(_));
    shown
}
