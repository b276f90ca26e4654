//! The counters, budgets and recent failures of single pools, for `--metrics-pools`.

use std::collections::BTreeSet;

use fermata_pool::ClusterState;
use fermata_pool::series::Totals;
use fermata_pool::time::Instant;
use fermata_replica::Replica;

use super::scrape::Scrape;
use super::seconds;

/// Reports up to `pools_max` pools: the `live` ones, then idle ones, whose counters would
/// otherwise vanish between jobs.
pub(super) fn collect(replica: &Replica, live: &[&str], pools_max: usize, scrape: &Scrape) {
    let now = replica.now();
    let (totals, budgets, failures) = replica.read(|state| {
        let budgets = Vec::from_iter(live.iter().flat_map(|id| budgets(state, id, now)));
        let failures = state.pools_with_recent_failures("", now).take(pools_max);
        let failures = Vec::from_iter(failures.map(|(id, count)| (id.to_owned(), count as f64)));
        (totals(state, live, pools_max), budgets, failures)
    });
    let counters = |name, help, value: fn(&Totals) -> u64| {
        let series = totals.iter().map(|(id, it)| ([id.as_str()], value(it)));
        scrape.labelled_counters(name, help, ["pool"], series);
    };
    counters(
        "pool_starts_total",
        "Confirmed attempts, takes and charges.",
        |it| it.starts,
    );
    counters("pool_failures_total", "Jobs that failed.", |it| it.failures);
    let units = totals.iter().flat_map(|(id, it)| {
        let units = it.units();
        units.map(move |(unit, sum)| ([id.as_str(), unit], sum))
    });
    scrape.labelled_counters("pool_units_total", "Units used.", ["pool", "unit"], units);
    scrape.gauges(
        "pool_recent_failures",
        "The pool's share of fermata_recent_failures; absent if 0.",
        "pool",
        failures,
    );
    scrape.labelled_gauges(
        "pool_budget_runs_out_seconds",
        "Time until a calendar rate is used up, if that is before it resets.",
        ["pool", "unit", "period"],
        budgets,
    );
}

fn totals(state: &ClusterState, live: &[&str], pools_max: usize) -> Vec<(String, Totals)> {
    let known: BTreeSet<&str> = live.iter().copied().collect();
    let idle = state.recorded_scopes().filter(|id| !known.contains(id));
    let ids = live.iter().copied().chain(idle);
    let totals = ids.filter_map(|id| Some((id.to_owned(), state.usage_totals(id)?.clone())));
    totals.take(pools_max).collect()
}

/// The calendar rates of a pool's quota that run out early.
fn budgets(state: &ClusterState, id: &str, now: Instant) -> Vec<([String; 3], f64)> {
    let Some(quota) = state.quota_of_pool(id) else {
        return Vec::new();
    };
    let usage = state.quota_usage(&quota.name, None, now).into_iter();
    let rates = quota.rates.iter().zip(usage.flat_map(|it| it.rates));
    let budgets = rates.filter_map(|(rate, usage)| {
        let labels = [id, &*rate.unit, rate.period()?.1.word()].map(str::to_owned);
        let at = state.runs_out_at(&quota.name, &usage, now)?;
        Some((labels, seconds(at.since_us(now))))
    });
    budgets.collect()
}
