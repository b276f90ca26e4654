//! Metrics that are updated as things happen. All others are read during a scrape.

use std::time::Instant;

use fermata_replica::store::DiskUsage;
use futures_util::TryFutureExt;
use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Opts, Registry,
};
use tokio::sync::watch;

use crate::state::evictions::Evictions;

const LATENCY_BUCKETS_S: &[f64] = &[
    0.00025, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0,
];
/// A job can wait for a daily window. The first bucket holds the starts without a wait.
const WAIT_BUCKETS_S: &[f64] = &[
    0.0, 0.01, 0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 3_600.0, 21_600.0, 86_400.0,
];

pub(crate) struct Metrics {
    pub(crate) registry: Registry,
    pub(crate) requests: IntCounterVec,
    pub(crate) request_duration: HistogramVec,
    commit_duration: Histogram,
    pub(crate) fsync_duration: Histogram,
    pub(crate) job_wait: Histogram,
    pub(crate) cluster_full: IntCounter,
    pub(crate) evictions: Evictions,
    /// The latest sample, so that a scrape never waits for the disk.
    pub(crate) disk_usage: watch::Sender<Option<DiskUsage>>,
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        let options = |name: &str, help: &str, buckets: &[f64]| {
            HistogramOpts::new(name, help).buckets(buckets.to_vec())
        };
        let histogram = |name, help, buckets| {
            register(
                &registry,
                Histogram::with_opts(options(name, help, buckets)),
            )
        };
        let requests = IntCounterVec::new(
            Opts::new("fermata_http_requests_total", "API requests from clients."),
            &["method", "route", "code"],
        );
        let request_duration = HistogramVec::new(
            options(
                "fermata_http_request_duration_seconds",
                "Time until the response to an API request starts, except for long polls.",
                LATENCY_BUCKETS_S,
            ),
            &["method", "route"],
        );
        let cluster_full = IntCounter::new(
            "fermata_cluster_full_total",
            "Jobs, permits and takes that this node refused as leader, for lack of memory or disk space.",
        );
        Self {
            cluster_full: register(&registry, cluster_full),
            evictions: Evictions::default(),
            requests: register(&registry, requests),
            request_duration: register(&registry, request_duration),
            commit_duration: histogram(
                "fermata_raft_commit_duration_seconds",
                "Time from proposing a request's commands until they are committed and applied.",
                LATENCY_BUCKETS_S,
            ),
            fsync_duration: histogram(
                "fermata_wal_fsync_duration_seconds",
                "Time to write and sync a log append.",
                LATENCY_BUCKETS_S,
            ),
            job_wait: histogram(
                "fermata_job_wait_seconds",
                "Time in the queue before each attempt that this node started as leader.",
                WAIT_BUCKETS_S,
            ),
            disk_usage: watch::Sender::new(None),
            registry,
        }
    }

    /// Records the duration of a proposal, if it succeeds.
    pub(crate) fn time_commit<T, E>(
        &self,
        proposal: impl Future<Output = Result<T, E>>,
    ) -> impl Future<Output = Result<T, E>> {
        let (histogram, started) = (&self.commit_duration, Instant::now());
        proposal.inspect_ok(move |_| histogram.observe(started.elapsed().as_secs_f64()))
    }
}

#[expect(
    clippy::expect_used,
    reason = "names, labels and buckets are constants"
)]
pub(crate) fn register<C>(registry: &Registry, metric: prometheus::Result<C>) -> C
where
    C: Collector + Clone + 'static,
{
    let metric = metric.expect("a valid metric");
    let registered = registry.register(Box::new(metric.clone()));
    registered.expect("a unique metric name");
    metric
}
