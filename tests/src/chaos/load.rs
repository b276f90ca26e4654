//! The load during a scenario: submissions, cancellations and window resets.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fermata_api::jobs::{Job, Launch};
use fermata_audit::Expectation;
use fermata_client::Client;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::linearizability::{self, RateClient};
use crate::wait::DEADLINE;
use crate::{Cluster, RatedPool, Recorder, sleep_job};

/// An event whose pool is checked against its concurrency limit and rate.
pub(super) const RATED: &str = "rated";
pub(super) const RATED_POOL: &str = "cap:crm";
/// An event whose windows are reset repeatedly. The audit checks only its concurrency limit.
pub(super) const RESET: &str = "reset";
pub(super) const RESET_POOL: &str = "event:reset";

/// The limits of both pools.
pub(super) const LIMITS: RatedPool = RatedPool {
    amount: 6,
    // Low enough that the rate is the bottleneck.
    starts_per_window: 24,
    window_s: 2,
};
/// Clients that submit one job at a time.
const SUBMITTERS: u64 = 5;
/// Clients of the pool that is checked for linearizability.
const RATE_CLIENTS: u64 = 3;
/// Unfinished jobs per client.
const OUTSTANDING_MAX: usize = 4;
/// The inverse of the share of jobs that are cancelled.
const CANCELLED_ONE_IN: u32 = 12;
/// Submissions between window resets.
const RESET_EVERY: u32 = 25;
/// The time limit for a job to finish under any fault.
const END_DEADLINE: Duration = Duration::from_secs(120);

/// The running clients.
pub(super) struct Load {
    pub(super) recorder: Arc<Recorder>,
    counts: Arc<Counts>,
    last_sent: watch::Receiver<Instant>,
    clients: JoinSet<()>,
}

#[derive(Default)]
struct Counts {
    is_done: AtomicBool,
    cancels: AtomicU64,
    resets: AtomicU64,
}

impl Load {
    /// Defines the events and starts the clients.
    pub(super) async fn start(cluster: &Cluster, client: &Client, seed: u64) -> Self {
        cluster.define_event(RATED, LIMITS.event(Some("crm"))).await;
        cluster.define_event(RESET, LIMITS.event(None)).await;
        let recorder = Recorder::new(client.clone(), LIMITS.expectation(RATED_POOL));
        let reset_again = Expectation {
            rate: None,
            ..LIMITS.expectation(RESET_POOL)
        };
        let recorder = Arc::new(recorder.with_event(RESET, reset_again));
        let (sender, last_sent) = watch::channel(Instant::now());
        let counts = Arc::new(Counts::default());
        let mut clients = JoinSet::new();
        for submitter in 0..SUBMITTERS {
            let submitter = Submitter {
                recorder: Arc::clone(&recorder),
                client: client.clone(),
                counts: Arc::clone(&counts),
                random: StdRng::seed_from_u64(seed.wrapping_add(submitter)),
                sender: sender.clone(),
            };
            clients.spawn(submitter.submit());
        }
        drop(sender);
        cluster
            .define_event(linearizability::EVENT, linearizability::definition())
            .await;
        recorder.record(linearizability::expectation());
        for rate_client in 0..RATE_CLIENTS {
            let counts = Arc::clone(&counts);
            let rate_client = RateClient {
                name: format!("r{rate_client}"),
                client: client.clone(),
                recorder: Arc::clone(&recorder),
                random: StdRng::seed_from_u64(seed.wrapping_add(SUBMITTERS + rate_client)),
            };
            let is_done = move || counts.is_done.load(Ordering::Relaxed);
            clients.spawn(rate_client.run(is_done));
        }
        let resetting = reset(client.clone(), Arc::clone(&counts), last_sent.clone());
        clients.spawn(resetting);
        Self {
            recorder,
            counts,
            last_sent,
            clients,
        }
    }

    /// Waits for `launches` successful submissions, each sent after the previous one completed.
    pub(super) async fn wait_for_progress(&mut self, submissions: u32) {
        for _ in 0..submissions {
            let started_at = Instant::now();
            let later = self.last_sent.wait_for(|sent| *sent > started_at);
            let later = tokio::time::timeout(2 * DEADLINE, later).await;
            later
                .expect("launches stalled")
                .expect("all clients exited");
        }
    }

    /// Stops the clients and waits for all jobs. Returns them, and the numbers of cancellations and resets.
    pub(super) async fn end(&mut self) -> (BTreeMap<String, Job>, u64, u64) {
        self.counts.is_done.store(true, Ordering::Relaxed);
        while let Some(ended) = self.clients.join_next().await {
            ended.expect("a client panicked");
        }
        let jobs = self.recorder.wait_for_jobs(END_DEADLINE).await;
        let count = |count: &AtomicU64| count.load(Ordering::Relaxed);
        (
            jobs,
            count(&self.counts.cancels),
            count(&self.counts.resets),
        )
    }
}

struct Submitter {
    recorder: Arc<Recorder>,
    client: Client,
    counts: Arc<Counts>,
    random: StdRng,
    sender: watch::Sender<Instant>,
}

impl Submitter {
    async fn submit(mut self) {
        let mut outstanding = VecDeque::new();
        while !self.counts.is_done.load(Ordering::Relaxed) {
            let sent = Instant::now();
            let request = self.request();
            // Failed submissions are recorded and audited too.
            let Ok(job) = self.recorder.submit(request).await else {
                continue;
            };
            self.sender.send_if_modified(|last| {
                let is_later = sent > *last;
                *last = sent.max(*last);
                is_later
            });
            if self.random.random_ratio(1, CANCELLED_ONE_IN) {
                self.counts.cancels.fetch_add(1, Ordering::Relaxed);
                // The job may already have finished. Its final state shows whether it was
                // cancelled.
                let _ = self.client.cancel_job(&job.id).await;
            }
            outstanding.push_back(job.id);
            if outstanding.len() >= OUTSTANDING_MAX
                && let Some(oldest) = outstanding.pop_front()
            {
                self.recorder.wait_for_job(&oldest, END_DEADLINE).await;
            }
        }
    }

    /// A job that sleeps for 20 to 200 ms.
    fn request(&mut self) -> Launch {
        let event = if self.random.random_ratio(1, 3) {
            RESET
        } else {
            RATED
        };
        let ms = self.random.random_range(20..=200_u32);
        sleep_job(event, &format!("0.{ms:03}"))
    }
}

/// Resets a window every [`RESET_EVERY`] submissions, until the submitters exit.
async fn reset(client: Client, counts: Arc<Counts>, mut last_sent: watch::Receiver<Instant>) {
    let mut seen = 0;
    while last_sent.changed().await.is_ok() {
        seen += 1;
        // A failed request may still have been applied. The audit log has every reset.
        if seen % RESET_EVERY == 0 && client.reset_window(RESET_POOL).await.is_ok() {
            counts.resets.fetch_add(1, Ordering::Relaxed);
        }
    }
}
