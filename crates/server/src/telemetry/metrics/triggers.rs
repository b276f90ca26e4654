//! Cluster-wide metrics of schedules. They name no event, so they are not opt-in.

use fermata_pool::ClusterState;
use fermata_replica::Replica;

use super::scrape::Scrape;
use super::seconds;

pub(super) fn collect(replica: &Replica, scrape: &Scrape) {
    let totals = replica.read(ClusterState::scheduled_runs);
    let runs = totals.counts;
    scrape.counters(
        "scheduled_runs_total",
        "Due times of schedules, by result: submitted, missed, skipped or rejected.",
        "result",
        [
            ("submitted", runs.submitted),
            ("missed", runs.missed),
            ("skipped", runs.skipped),
            ("rejected", runs.rejected),
        ],
    );
    scrape.gauge(
        "scheduled_run_last_missed_timestamp_seconds",
        "When a due time was last recorded as missed, skipped or rejected, in Unix time; 0 if none was.",
        seconds(totals.not_run_at.map_or(0, |at| at.us())),
    );
    let oldest = replica.read(ClusterState::oldest_waiting_run);
    scrape.gauge(
        "scheduled_job_overdue_seconds",
        "The longest time since the due time of a scheduled job that has not started yet.",
        seconds(oldest.map_or(0, |due| replica.now().since_us(due).max(0))),
    );
}
