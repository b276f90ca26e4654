//! A worker: polls, confirms, executes and reports, and stops its jobs when its lease expires.

use crate::clock::true_us;
use crate::invariants::Observer;
use crate::network::Network;
use crate::protocol::{Offer, Request, Response, send};
use crate::quotas;
use fermata_audit::{End, Record};
use fermata_pool::command::{Command, Holder};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The timeout of one proposal.
pub(crate) const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The parts of a worker that survive its restarts. Clones share their state.
#[derive(Clone)]
pub(crate) struct Worker {
    pub(crate) worker: String,
    pub(crate) network: Network,
    pub(crate) observer: Observer,
    inner: Arc<Mutex<Inner>>,
}

struct Inner {
    random: StdRng,
    incarnation: u64,
    lease_end: Option<Instant>,
    /// The offered attempts, and whether each is running.
    known: BTreeMap<(String, u32), bool>,
}

impl Worker {
    pub(crate) fn new(number: u64, network: Network, observer: Observer, seed: u64) -> Worker {
        Worker {
            worker: format!("w{number}"),
            network,
            observer,
            inner: Arc::new(Mutex::new(Inner {
                random: StdRng::seed_from_u64(seed),
                incarnation: 0,
                lease_end: None,
                known: BTreeMap::new(),
            })),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of times that it has started.
    pub(crate) fn incarnation(&self) -> u64 {
        self.lock().incarnation
    }

    pub(crate) fn holder(&self) -> Holder {
        Holder {
            worker: self.worker.as_str().into(),
            incarnation: format!("{:020}", self.lock().incarnation).into(),
        }
    }

    /// Records that its running attempts were killed at `at_us`.
    pub(crate) fn killed(&self, at_us: i64) {
        let running: Vec<(String, u32)> = {
            let mut inner = self.lock();
            let known = std::mem::take(&mut inner.known);
            known
                .into_iter()
                .filter(|(_, runs)| *runs)
                .map(|(it, _)| it)
                .collect()
        };
        for (job, attempt) in running {
            self.record_end(&job, attempt, at_us, -9);
        }
    }

    fn record_end(&self, job: &str, attempt: u32, at_us: i64, code: i32) {
        self.observer.record(Record::End(End {
            job: job.to_owned(),
            attempt,
            worker: self.worker.clone(),
            incarnation: self.lock().incarnation,
            at_us,
            code,
        }));
    }

    /// Runs the worker from startup until it is killed.
    pub(crate) async fn run(self) -> turmoil::Result {
        {
            let mut inner = self.lock();
            inner.incarnation += 1;
            inner.lease_end = None;
        }
        loop {
            let sent = Instant::now();
            let poll = Request::Poll(self.holder());
            if let Response::Offers { lease_ms, offers } =
                send(&self.network, &self.observer, 1, &poll, POLL_INTERVAL * 4).await
            {
                // The lease counts from when the poll was sent (S41), less a margin for stopping.
                let lease = Duration::from_millis(lease_ms.saturating_sub(100));
                self.lock().lease_end = Some(sent + lease);
                for offer in offers {
                    self.accept(offer);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Executes a new offer. An attempt is offered repeatedly until it is confirmed.
    fn accept(&self, offer: Offer) {
        let attempt = (offer.job.clone(), offer.attempt);
        let is_new = match self.lock().known.entry(attempt) {
            Entry::Vacant(entry) => {
                entry.insert(false);
                true
            }
            Entry::Occupied(_) => false,
        };
        if is_new {
            let worker = self.clone();
            tokio::spawn(async move { worker.execute(offer).await });
        }
    }

    fn has_lease(&self) -> bool {
        self.lock()
            .lease_end
            .is_some_and(|until| Instant::now() < until)
    }

    async fn execute(self, offer: Offer) {
        let started = Request::Propose(Command::Started {
            job: offer.job.as_str().into(),
            attempt: offer.attempt,
            from: Some(self.holder()),
        });
        loop {
            match send(&self.network, &self.observer, 1, &started, PROPOSAL_TIMEOUT).await {
                Response::Done(_) if self.has_lease() => break,
                // Confirm again after the lease is renewed, in case the attempt was lost.
                Response::Done(_) => sleep(POLL_INTERVAL).await,
                Response::Unknown => {}
                _ => return,
            }
        }
        if quotas::is_metered(&offer.job) {
            let seed = self.lock().random.random();
            let code = self.work(50..500).await;
            return quotas::complete(&self, &offer, code, seed).await;
        }
        if quotas::reruns::tenant_of(&offer.job).is_some() {
            let seed = self.lock().random.random();
            let code = self.work(50..300).await;
            return quotas::reruns::complete(&self, &offer, code, seed).await;
        }
        self.begin(&offer);
        let code = self.work(50..1_500).await;
        self.lock()
            .known
            .insert((offer.job.clone(), offer.attempt), false);
        self.record_end(&offer.job, offer.attempt, true_us(), code);
        let completed = Request::Propose(Command::Completed {
            job: offer.job.as_str().into(),
            attempt: offer.attempt,
            code,
            description: "".into(),
            from: Some(self.holder()),
        });
        while let Response::Unknown = send(
            &self.network,
            &self.observer,
            1,
            &completed,
            PROPOSAL_TIMEOUT,
        )
        .await
        {}
    }

    /// Runs for a random time, or until the lease expires. Returns the exit code.
    async fn work(&self, length_ms: Range<u64>) -> i32 {
        let length = Duration::from_millis(self.lock().random.random_range(length_ms));
        let ends = Instant::now() + length;
        loop {
            let Some(lease_end) = self.lock().lease_end else {
                return -15;
            };
            let now = Instant::now();
            if now >= lease_end {
                return -15;
            }
            if now >= ends {
                return 0;
            }
            sleep_until(ends.min(lease_end)).await;
        }
    }

    fn begin(&self, offer: &Offer) {
        self.lock()
            .known
            .insert((offer.job.clone(), offer.attempt), true);
        let incarnation = self.lock().incarnation;
        self.observer
            .record(offer.begin_record(&self.worker, incarnation));
    }
}
