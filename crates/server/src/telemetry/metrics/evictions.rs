//! The finished jobs that were evicted before their time (S122).

use std::sync::Arc;

use fermata_pool::eviction::EvictionCause;

use super::scrape::Scrape;
use crate::state::AppState;

/// The series of events are opt-in and limited, like the metrics of pools.
pub(super) fn collect(app: &AppState, shows_events: bool, scrape: &Scrape) {
    let totals = app.metrics.evictions.totals();
    let settings = EvictionCause::ALL.map(EvictionCause::setting);
    scrape.counters(
        "jobs_evicted_total",
        "Finished jobs that this node evicted early as leader, by the setting that required it: finished_max or budget_bytes.",
        "setting",
        settings.into_iter().zip(totals.by_cause),
    );
    if !shows_events {
        return;
    }
    let mut events = totals.by_event;
    // Prometheus sees no increase in a series that first appears with its count.
    app.replica.read(|state| {
        for stored in state.events("") {
            if events.len() >= app.options.metrics_pools {
                break;
            }
            let id = Arc::<str>::from(&*stored.definition.id);
            events.entry(id).or_default();
        }
    });
    scrape.labelled_counters(
        "event_jobs_evicted_total",
        "Finished jobs of the event that this node evicted early as leader. The label is empty for jobs without an event.",
        ["event"],
        events.iter().map(|(event, jobs)| ([&**event], *jobs)),
    );
}
