//! The last success of each event. Like the metrics of pools, it is opt-in and limited.

use fermata_replica::Replica;

use super::scrape::Scrape;
use super::seconds;

/// Reports the first `series_max` events by id that have ever succeeded.
pub(super) fn collect(replica: &Replica, series_max: usize, scrape: &Scrape) {
    let series = replica.read(|state| {
        let successes = state.events("").filter_map(|stored| {
            let id = &stored.definition.id;
            let success = state.event_results(id)?.last_success.as_ref()?;
            Some((id.to_string(), seconds(success.ended_at.us())))
        });
        Vec::from_iter(successes.take(series_max))
    });
    scrape.gauges(
        "event_last_success_timestamp_seconds",
        "When a job of the event last succeeded, in Unix time; absent if none has.",
        "event",
        series,
    );
}
