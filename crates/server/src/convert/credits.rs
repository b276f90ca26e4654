//! Converts credits (S151).

use fermata_api::credits::{ClearCreditsRequest, CreditRequest, CreditView};
use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::ledger::QuotaCredit;
use fermata_pool::time::Instant;

use super::limits::limits;
use super::named_quotas::stored_rates;
use super::quota_controls::named_rate;
use super::visibility::Visibility;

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
pub(crate) fn view(state: &ClusterState, request: &QuotaCredit, at: Instant) -> CreditView {
    let tenant = request.tenant.as_deref();
    let mut own = limits(state, &request.quota, tenant, &Visibility::ALL, at);
    own.retain(|limit| limit.quota == *request.quota && limit.tenant.as_deref() == tenant);
    let named = request
        .rates
        .iter()
        .filter_map(|rate| own.iter().find(|limit| limit.name == rate.name()));
    let mut view = CreditView::default();
    (view.quota, view.tenant) = (request.quota.to_string(), tenant.map(str::to_owned));
    view.rates = named.map(|limit| limit.usage.clone()).collect();
    view
}
