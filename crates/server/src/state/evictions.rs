//! Counts and logs the finished jobs that this node, as leader, evicted before their time (S122).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_pool::eviction::{Eviction, EvictionCause};
use tokio::sync::Notify;
use tokio::time::sleep;

/// A cluster at its bound evicts a job for each one that ends.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How many losers are told apart between two log lines. The others only count in the total.
const LOSERS_MAX: usize = 1_000;

type Name = Option<Arc<str>>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Loser {
    cause: EvictionCause,
    quota: Name,
    event: Name,
    owner: Name,
}

struct Loss {
    jobs: u64,
    /// Set if all those jobs had the same.
    tenant: Name,
}

/// The totals since the node started.
#[derive(Clone, Default)]
pub(crate) struct EvictionTotals {
    pub(crate) by_cause: [u64; EvictionCause::ALL.len()],
    /// Jobs without an event are under the empty name.
    pub(crate) by_event: BTreeMap<Arc<str>, u64>,
}

#[derive(Default)]
struct Counts {
    totals: EvictionTotals,
    unlogged: u64,
    losses: BTreeMap<Loser, Loss>,
}

#[derive(Default)]
pub(crate) struct Evictions {
    counts: Mutex<Counts>,
    recorded: Notify,
}

impl Evictions {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Only the first `events_max` events that lose a job get a total of their own.
    pub(crate) fn record(&self, evictions: &[Eviction], events_max: usize) {
        if evictions.is_empty() {
            return;
        }
        let mut counts = self.lock();
        for eviction in evictions {
            counts.totals.add(eviction, events_max);
            counts.add_unlogged(eviction);
        }
        self.recorded.notify_one();
    }

    pub(crate) fn totals(&self) -> EvictionTotals {
        self.lock().totals.clone()
    }

    /// Logs the first eviction at once, and then a summary per interval. Runs until dropped.
    pub(crate) async fn log(&self) {
        loop {
            self.recorded.notified().await;
            self.log_summary();
            sleep(LOG_INTERVAL).await;
        }
    }

    fn log_summary(&self) {
        let (total, losses) = {
            let mut counts = self.lock();
            let total = std::mem::take(&mut counts.unlogged);
            (total, std::mem::take(&mut counts.losses))
        };
        if let Some((loser, loss)) = losses.into_iter().max_by_key(|(_, loss)| loss.jobs) {
            tracing::warn!(
                setting = loser.cause.setting(),
                quota = loser.quota.as_deref(),
                event = loser.event.as_deref(),
                owner = loser.owner.as_deref(),
                tenant = loss.tenant.as_deref(),
                jobs = loss.jobs,
                total,
                "evicted finished jobs before their time, which frees their IDs; \
                 raise the setting, or store less"
            );
        }
    }
}

impl EvictionTotals {
    fn add(&mut self, eviction: &Eviction, events_max: usize) {
        self.by_cause[eviction.cause as usize] += 1;
        let event = eviction.event.clone().unwrap_or_default();
        if self.by_event.len() < events_max || self.by_event.contains_key(&event) {
            *self.by_event.entry(event).or_default() += 1;
        }
    }
}

impl Counts {
    fn add_unlogged(&mut self, eviction: &Eviction) {
        self.unlogged += 1;
        let loser = Loser {
            cause: eviction.cause,
            quota: eviction.quota.clone(),
            event: eviction.event.clone(),
            owner: eviction.owner.clone(),
        };
        if let Some(loss) = self.losses.get_mut(&loser) {
            loss.jobs += 1;
            if loss.tenant != eviction.tenant {
                loss.tenant = None;
            }
        } else if self.losses.len() < LOSERS_MAX {
            let tenant = eviction.tenant.clone();
            self.losses.insert(loser, Loss { jobs: 1, tenant });
        }
    }
}
