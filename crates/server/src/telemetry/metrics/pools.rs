//! Usage of single pools and rate buckets. It is opt-in, because keys may be personal data.

use std::iter::once;

use fermata_pool::ClusterState;
use fermata_pool::time::Instant;
use fermata_replica::Replica;

use super::scrape::Scrape;
use super::usage;
use crate::convert::pools;
use crate::convert::window_labels::further_windows;

/// A value is `None` where it does not apply, such as the queue of a bucket.
struct Usage {
    name: String,
    running: Option<f64>,
    queued: Option<f64>,
    concurrency_limit: Option<f64>,
    rate_used: Option<f64>,
    rate_limit: Option<f64>,
}

impl Usage {
    fn read(state: &ClusterState, name: &str, now: Instant) -> Self {
        let (pool, window) = (state.pool(name, now), state.window_usage(name, now));
        let (pool, window) = (pool.as_ref(), window.as_ref());
        Self {
            name: name.to_owned(),
            running: pool.map(|pool| pool.running.into()),
            queued: pool.map(|pool| pool.waiting as f64),
            concurrency_limit: pool.and_then(|pool| pool.amount).map(f64::from),
            rate_used: window.map(|window| pools::used(window) as f64),
            rate_limit: window.map(|window| window.max as f64),
        }
    }
}

/// Reports the first pools by name. Picking the busiest would need a scan, and would create new
/// series at every scrape.
pub(super) fn collect(replica: &Replica, pools_max: usize, scrape: &Scrape) {
    if pools_max == 0 {
        return;
    }
    let now = replica.now();
    let (pools, is_truncated) = replica.read(|state| {
        // The windows of tenants are left out, because their number has no useful bound.
        let mut names = state
            .shared_scopes()
            .flat_map(|name| once(name.to_owned()).chain(further_windows(state, name)));
        let reported = names.by_ref().take(pools_max);
        let pools: Vec<_> = reported
            .map(|name| Usage::read(state, &name, now))
            .collect();
        (pools, names.next().is_some())
    });
    scrape.gauge(
        "pool_metrics_truncated",
        "1 if there are more pools than --metrics-pools allows.",
        is_truncated.into(),
    );
    let names = Vec::from_iter(pools.iter().map(|pool| pool.name.as_str()));
    usage::collect(replica, &names, pools_max, scrape);
    let gauges = |name, help, value: fn(&Usage) -> Option<f64>| {
        let series = pools
            .iter()
            .filter_map(|pool| Some((&pool.name, value(pool)?)));
        scrape.gauges(name, help, "pool", series);
    };
    gauges("pool_running_jobs", "Slots in use.", |pool| pool.running);
    gauges("pool_queued_jobs", "Queued jobs.", |pool| pool.queued);
    gauges(
        "pool_concurrency_limit",
        "The concurrency limit in effect; absent if unlimited.",
        |pool| pool.concurrency_limit,
    );
    gauges(
        "pool_rate_used",
        "Units used in the open window, or tokens spent from a token bucket.",
        |pool| pool.rate_used,
    );
    gauges(
        "pool_rate_limit",
        "Units allowed in the open window, or the burst of a token bucket.",
        |pool| pool.rate_limit,
    );
}
