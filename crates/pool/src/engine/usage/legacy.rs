//! What the usage history records of a quota before format 5, whose ledger took that over.

use alloc::sync::Arc;

use super::Recorder;
use super::activity::Amount;
use crate::model::format::Features;
use crate::model::job::ScopeNumber;
use crate::model::named_quota::{RATES_MAX, UNIT_DEFAULT};
use crate::model::quota::{Cost, JobOptions};
use crate::model::series::Activity;
use crate::model::time::Instant;
use crate::parts::gates::{Applicant, Level};

/// The rates of a quota and of its tenants, and the default unit.
const UNITS_MAX: usize = 2 * RATES_MAX + 1;

/// Adds an activity with its units to a job's quota and to each ancestor.
pub(super) fn record_quota_costs(
    recorder: &mut Recorder<'_>,
    job: &Applicant,
    at: Instant,
    activity: Activity<'_>,
    actual: &[Cost],
    amount: Amount<'_>,
) {
    for level in job.levels() {
        let (units, count) = quota_units(job, level, recorder.header.features(), actual, amount);
        let (tenant, units) = (job.queue.tenant.as_ref(), &units[..count]);
        recorder.record(level.pool, at, tenant, &Activity { units, ..activity });
    }
}

/// Adds an activity to its tenant's total of the day (S130).
pub(super) fn add_to_daily_total(
    recorder: &mut Recorder<'_>,
    pool: ScopeNumber,
    at: Instant,
    tenant: Option<&Arc<str>>,
    activity: &Activity<'_>,
) {
    let definitions = recorder.definitions;
    if let Some((stored, tenant)) = definitions.quota_at(pool).zip(tenant) {
        let midnight_after = |at| definitions.midnight_after(&stored.quota, at);
        recorder
            .usage
            .add_to_day(&stored.quota.name, at, tenant, activity, midnight_after);
    }
}

/// The amount of each unit of a quota, and their number, for a start that the ledger does not have.
///
/// A cost by window ID can be a reservation that mirrors a vendor's limiter, so it counts only if the
/// unit itself has no cost, and only for the unit's first rate. Format 3 prefers it.
fn quota_units<'a>(
    job: &'a Applicant,
    level: Level<'a>,
    features: Features,
    actual: &[Cost],
    amount: Amount<'_>,
) -> ([(&'a str, i64); UNITS_MAX], usize) {
    let (mut units, mut count) = ([("", 0); UNITS_MAX], 0);
    let mut add = |unit: &'a str, window: &str| {
        if count < UNITS_MAX && units[..count].iter().all(|(known, _)| *known != unit) {
            let (preferred, fallback) = if features.records_usage_by_unit() {
                (unit, window)
            } else {
                (window, unit)
            };
            let estimate = job.cost_of_rate(preferred, fallback);
            let actual = JobOptions::named_cost(actual, preferred, fallback);
            units[count] = (unit, amount(estimate, actual));
            count += 1;
        }
    };
    let (stored, quota) = (level.stored, &level.stored.quota);
    for (rate, (_, window)) in quota.rates.iter().zip(&stored.windows) {
        add(&rate.unit, window);
    }
    let mut costs = job.options().costs.iter().chain(actual);
    let names_window = costs.any(Cost::names_window);
    let tenant = job.queue.tenant.as_deref().filter(|_| names_window);
    for rate in &level.tenant_limits().rates {
        let window = tenant.map(|tenant| rate.bucket_id(&quota.name, Some(tenant)));
        add(&rate.unit, window.as_deref().unwrap_or_default());
    }
    add(UNIT_DEFAULT, "");
    // A unit that only an ancestor or another plan limits is still used here.
    if !job.ancestors.is_empty() || !quota.options.plans.is_empty() {
        let levels = job
            .levels()
            .filter(|other| level.pool == job.pool || other.pool == level.pool);
        levels
            .flat_map(|level| level.stored.quota.all_rates())
            .for_each(|rate| add(&rate.unit, ""));
    }
    (units, count)
}
