//! Cluster-wide metrics of jobs and workers, read from the replicated state.

use fermata_pool::ClusterState;
use fermata_pool::memory::MemoryUsage;
use fermata_pool::outcome::Reason;
use fermata_pool::query::Stats;
use fermata_replica::Replica;

use super::scrape::Scrape;
use super::seconds;
use crate::convert::pools::refunds;

pub(super) fn collect(replica: &Replica, scrape: &Scrape) {
    let (counts, oldest) = replica.read(|state| (state.job_counts(), state.oldest_queued_at()));
    let counts = [
        ("delayed", counts.delayed as f64),
        ("queued", counts.queued as f64),
        ("starting", counts.starting as f64),
        ("active", counts.active as f64),
        ("finished", counts.finished as f64),
    ];
    scrape.gauges(
        "jobs",
        "Jobs that are delayed, queued, starting, active, or finished and still retained.",
        "state",
        counts,
    );
    scrape.gauge(
        "oldest_queued_job_age_seconds",
        "The longest time that a job now in a queue has been there.",
        seconds(oldest.map_or(0, |at| replica.now().since_us(at).max(0))),
    );
    let workers = replica.read(count_workers);
    scrape.gauges(
        "workers",
        "Workers that are online, draining, disabled or offline.",
        "state",
        workers,
    );
    let now = replica.now();
    let backoffs = replica.read(|state| state.backoffs("", now).count());
    scrape.gauge(
        "backoffs",
        "Pools and rate buckets that are backing off.",
        backoffs as f64,
    );
    scrape.gauge(
        "recent_failures",
        "Jobs and permits that failed in the last 24 hours and were neither rerun nor dismissed.",
        replica.read(|state| state.recent_failures_total(now)) as f64,
    );
    totals(&replica.read(|state| state.stats().clone()), scrape);
    scrape.counters(
        "starts_refunded_total",
        "Unconfirmed starts that were returned to a window, by cause.",
        "cause",
        replica.read(|state| Vec::from_iter(refunds(state))),
    );
    memory(replica.read(ClusterState::memory), scrape);
    let tenants = replica.read(ClusterState::largest_tenant_memory);
    scrape.gauge(
        "tenant_memory_ratio",
        "Share of its tenant memory that the fullest quota uses. At 1, it rejects new tenants.",
        tenants.map_or(0.0, |memory| {
            memory.used_bytes as f64 / memory.limit_bytes as f64
        }),
    );
}

fn count_workers(state: &ClusterState) -> [(&'static str, f64); 4] {
    let [mut online, mut draining, mut disabled, mut offline] = [0.0; 4];
    for worker in state.workers("") {
        match (worker.online, worker.draining, worker.definition.enabled) {
            (true, true, _) => draining += 1.0,
            (_, _, false) => disabled += 1.0,
            (true, false, true) => online += 1.0,
            (false, _, true) => offline += 1.0,
        }
    }
    [
        ("online", online),
        ("draining", draining),
        ("disabled", disabled),
        ("offline", offline),
    ]
}

/// These counters restart when an operator resets the statistics.
fn totals(stats: &Stats, scrape: &Scrape) {
    scrape.counter("jobs_launched_total", "Jobs submitted.", stats.submitted);
    scrape.counter("attempts_started_total", "Attempts started.", stats.started);
    scrape.counter(
        "attempts_confirmed_total",
        "Attempts confirmed.",
        stats.confirmed,
    );
    scrape.counter(
        "attempts_requeued_total",
        "Attempts requeued.",
        stats.requeued,
    );
    scrape.counter(
        "jobs_queued_by_rate_total",
        "Jobs queued by a rate limit.",
        stats.queued_by_rate,
    );
    let aborted = Reason::ALL.into_iter().map(Reason::code).zip(stats.aborted);
    let ended = aborted.chain([("succeeded", stats.succeeded), ("failed", stats.failed)]);
    scrape.counters(
        "jobs_ended_total",
        "Finished jobs, by result: succeeded, failed or the reason for the abort.",
        "result",
        ended,
    );
    scrape.counters(
        "rate_decisions_total",
        "Rate checks, by outcome: acquired, skipped or throttled.",
        "outcome",
        [
            ("acquired", stats.acquired),
            ("skipped", stats.skipped),
            ("throttled", stats.throttled),
        ],
    );
}

fn memory(usage: MemoryUsage, scrape: &Scrape) {
    let gauge = |name, help, bytes: u64| scrape.gauge(name, help, bytes as f64);
    if let Some(budget) = usage.budget_bytes {
        gauge("memory_budget_bytes", "Memory budget.", budget);
    }
    gauge(
        "memory_used_bytes",
        "Size of all jobs, tenants and receipts, and of the ledger.",
        usage.used_bytes,
    );
    gauge(
        "memory_tenant_bytes",
        "Size of all tenants.",
        usage.tenant_bytes,
    );
    gauge(
        "memory_receipt_bytes",
        "Size of the receipts of takes.",
        usage.receipt_bytes,
    );
    gauge(
        "memory_ledger_bytes",
        "Size of the ledger of what was spent.",
        usage.ledger_bytes,
    );
    gauge(
        "memory_unfinished_bytes",
        "Size of unfinished jobs.",
        usage.unfinished_bytes,
    );
}
