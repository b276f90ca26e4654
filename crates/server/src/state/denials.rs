//! Counts the takes that this node denies, and commits the sums in one command every few seconds (S154).
//!
//! A denial itself writes nothing, so a crash or a change of leader can lose those of the last interval.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fermata_pool::command::Command;
use fermata_pool::ledger::{DENIALS_PER_COMMAND_MAX, Denials};
use fermata_pool::named_quota::QuotaUse;
use tokio::sync::Notify;

use crate::state::AppState;

const INTERVAL: Duration = Duration::from_secs(2);
/// Beyond this many tenants in one interval, a denial counts only for its quota.
const TENANTS_MAX: usize = 20_000;

type Counts = BTreeMap<(Box<str>, Option<Arc<str>>), Denials>;

#[derive(Default)]
pub(crate) struct PendingDenials {
    counts: Mutex<Counts>,
    has_counts: Notify,
}

impl PendingDenials {
    pub(crate) fn add(&self, take: &QuotaUse, count: u32) {
        let (mut counts, mut key) = (self.lock(), (take.quota.clone(), take.tenant.clone()));
        if counts.is_empty() {
            self.has_counts.notify_one();
        } else if counts.len() >= TENANTS_MAX && !counts.contains_key(&key) {
            key.1 = None;
        }
        let sum = counts.entry(key).or_insert_with_key(|(quota, tenant)| {
            let mut denials = Denials::default();
            (denials.quota, denials.tenant) = (quota.clone(), tenant.clone());
            // Window IDs are long, and could make the command too large.
            let by_unit = take
                .costs
                .iter()
                .filter(|cost| fermata_ids::is_unit(&cost.window));
            denials.costs = by_unit.cloned().collect();
            denials
        });
        sum.count = sum.count.saturating_add(count);
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs until it is aborted.
pub(crate) async fn commit_periodically(app: AppState) {
    loop {
        app.denials.has_counts.notified().await;
        tokio::time::sleep(INTERVAL).await;
        let counts = std::mem::take(&mut *app.denials.lock());
        let all = Vec::from_iter(counts.into_values());
        // One at a time, so that no entry is large. A failed one may have been applied, and is not repeated.
        for part in all.chunks(DENIALS_PER_COMMAND_MAX) {
            let command = Command::CountDenials(part.to_vec());
            if let Err(error) = app.replica.propose(command).await {
                tracing::debug!(%error, "cannot record denials");
                break;
            }
        }
    }
}
