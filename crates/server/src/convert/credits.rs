//! Converts credits (S151).

use fermata_api::credits::{ClearCreditsRequest, CreditRequest, CreditView};
use fermata_api::problem::ProblemDetails;
use fermata_pool::Pool;
use fermata_pool::ledger::QuotaCredit;
use fermata_pool::time::Instant;

use super::named_quotas::{rate_usage, stored_rates};
use super::quota_controls::named_rate;

pub(crate) fn stored_credit(
    quota: &str,
    body: CreditRequest,
) -> Result<QuotaCredit, ProblemDetails> {
    let rates = body.rates.into_iter();
    let rates = rates.map(|rate| named_rate(rate.unit, rate.per_seconds, rate.period, rate.count));
    let mut request = QuotaCredit::default();
    (request.quota, request.tenant) = (quota.into(), body.tenant.map(Into::into));
    request.rates = stored_rates("rates", rates.collect())?;
    request.note = body.note.unwrap_or_default().into();
    Ok(request)
}

pub(crate) fn stored_withdrawal(
    quota: &str,
    body: ClearCreditsRequest,
) -> Result<QuotaCredit, ProblemDetails> {
    let rates = body.rates.into_iter();
    let rates = rates.map(|rate| named_rate(rate.unit, rate.per_seconds, rate.period, 0));
    let mut request = QuotaCredit::default();
    (request.quota, request.tenant) = (quota.into(), body.tenant.map(Into::into));
    (request.rates, request.clears) = (stored_rates("rates", rates.collect())?, true);
    Ok(request)
}

/// Omits a budget that has been removed since.
pub(crate) fn view(pool: &Pool, request: &QuotaCredit, at: Instant) -> CreditView {
    let tenant = request.tenant.as_deref();
    let current = || {
        let quota = pool.quota(&request.quota)?.definition;
        let rates = tenant.map_or(&quota.rates, |it| &pool.tenant_limits(quota, it).rates);
        let usage = pool.quota_usage(&request.quota, tenant, at)?;
        Some(Vec::from_iter(rates.iter().zip(usage.rates)))
    };
    let current = current().unwrap_or_default();
    let named = request.rates.iter();
    let named = named.filter_map(|named| current.iter().find(|it| it.0.name() == named.name()));
    let mut view = CreditView::default();
    (view.quota, view.tenant) = (request.quota.to_string(), tenant.map(str::to_owned));
    view.rates = named.cloned().map(rate_usage).collect();
    view
}
