//! Warns when an edited quota does not act as its numbers suggest.

use std::collections::BTreeSet;

use fermata_api::named_quotas::{Period, Quota};
use fermata_api::query::PageQuery;
use fermata_api::why::{GateDetail, GateStatus};
use fermata_client::{Client, ClientError};
use fermata_ids as ids;

use super::changes::find;
use super::overrides::Overrides;
use crate::commands::impact::unless_refused;
use crate::config::quota_rate::format_rate;
use crate::output::logging::warn;
use crate::output::printer::Format;

/// Each tenant's head costs one request.
const TENANTS_MAX: u32 = 100;

/// The edit is already stored, so a failed lookup must not fail the command.
pub(super) async fn after_edit(client: &Client, name: &str, quota: &Quota, format: Format) {
    if let Err(error) = check(client, name, quota, format).await {
        let message = format!("cannot check the overrides and queue of quota {name}: {error}");
        warn(format, &message);
    }
}

/// A plan replaces all per-tenant limits, so one that it omits is lifted, even a monthly budget.
pub(super) fn about_plan(quota: &Quota, plan: &str, format: Format) {
    let (ordinary, own) = (quota.limits_of(None), quota.limits_of(Some(plan)));
    let bounds = [
        ("max", ordinary.max, own.max),
        ("queue", ordinary.queue, own.queue),
    ];
    let bounds = bounds
        .into_iter()
        .filter(|(.., own)| own.is_none())
        .filter_map(|(flag, most, _)| Some(format!("--tenant-{flag} {}", most?)));
    let rates = ordinary
        .rates
        .iter()
        .filter(|rate| find(&own.rates, rate).is_none())
        .map(|rate| format!("--tenant-rate {}", format_rate(rate)));
    for limit in bounds.chain(rates) {
        let message =
            format!("plan {plan} has no limit in place of {limit}, so its tenants are exempt");
        warn(format, &message);
    }
}

/// Reports follow one calendar, so a tenant's budget with another ends inside the month of its invoice.
pub(super) fn about_calendars(quota: &Quota, format: Format) {
    let Some(calendar) = quota.usage.as_ref().and_then(|it| it.calendar.as_ref()) else {
        return;
    };
    let (zone, day) = (calendar.time_zone.as_str(), calendar.starts_on);
    let rates = quota.tenant_rates();
    let different = rates.filter(|rate| {
        let own = (
            rate.time_zone.as_deref().unwrap_or("UTC"),
            rate.starts_on.unwrap_or(1),
        );
        rate.period == Some(Period::Month) && own != (zone, day)
    });
    for rate in BTreeSet::from_iter(different.map(format_rate)) {
        let message = format!(
            "the tenant rate {rate} has other months than the quota's reports; \
             to align them, give it time_zone={zone},starts_on={day}"
        );
        warn(format, &message);
    }
}

async fn check(
    client: &Client,
    name: &str,
    quota: &Quota,
    format: Format,
) -> Result<(), ClientError> {
    let overrides = Overrides::read(client).await?;
    for limit in overrides.describe(client, name).await? {
        let message = format!("an override takes precedence over the quota: {limit}");
        warn(format, &message);
    }
    if quota.usage.as_ref().is_some_and(|usage| usage.queued == 0) {
        return Ok(());
    }
    let mut jobs = heads(client, &ids::join(ids::CAPACITY, name)).await?;
    // A job that others pass is not a head.
    jobs.extend(
        quota
            .usage
            .iter()
            .filter_map(|usage| usage.oversized_job.clone()),
    );
    for job in jobs {
        let why = unless_refused(client.explain_job(&job).await)?;
        let gates = why.map(|why| why.gates).unwrap_or_default();
        if let Some(excess) = gates.iter().find_map(excess) {
            let message = format!("job {job} {excess}; raise the rate or cancel the job");
            warn(format, &message);
        }
    }
    Ok(())
}

/// The heads of the pool, of its jobs without a tenant, and of its largest tenants.
async fn heads(client: &Client, pool: &str) -> Result<BTreeSet<String>, ClientError> {
    let query = PageQuery {
        limit: Some(TENANTS_MAX),
        ..PageQuery::default()
    };
    let view = unless_refused(client.get_pool(pool).await)?.unwrap_or_default();
    let tenants = unless_refused(client.tenants_by_backlog(pool, &query).await)?;
    let tenants = tenants.into_iter().flat_map(|page| page.items);
    let heads = tenants.map(|tenant| tenant.head).chain(view.head);
    Ok(heads.chain(view.head_without_tenant).collect())
}

fn excess(gate: &GateStatus) -> Option<String> {
    let GateDetail::Rate { .. } = &gate.what else {
        return None;
    };
    let (cost, unit) = (
        gate.cost.unwrap_or(1),
        gate.unit.as_deref().unwrap_or("units"),
    );
    gate.oversized
        .then(|| format!("needs {cost} {unit}, more than its rate allows"))
}
