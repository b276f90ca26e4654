//! Collects job starts from applied entries, without taking the state lock.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fermata_pool::outcome::JobStatus;
use fermata_pool::time::Instant;
use fermata_replica::CopyEvent;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

const PENDING_MAX: usize = 250_000;

#[derive(Default)]
pub(super) struct Starts(Mutex<Pending>);

#[derive(Default)]
pub(super) struct Pending {
    /// The time and job id of each start.
    pub(super) starts: Vec<(Instant, Arc<str>)>,
    /// Whether earlier starts were missed.
    pub(super) has_gap: bool,
}

impl Starts {
    /// Runs until the replica closes.
    pub(super) async fn collect(&self, mut events: Receiver<CopyEvent>) {
        loop {
            let event = events.recv().await;
            let mut pending = self.lock();
            match event {
                Ok(CopyEvent::Applied(applied)) if pending.starts.len() < PENDING_MAX => {
                    for moved in &applied.moves {
                        if matches!(moved.status, JobStatus::Starting { .. }) {
                            pending.starts.push((applied.at, Arc::clone(&moved.job)));
                        }
                    }
                }
                Ok(_) | Err(RecvError::Lagged(_)) => {
                    pending.starts.clear();
                    pending.has_gap = true;
                }
                Err(RecvError::Closed) => return,
            }
        }
    }

    pub(super) fn take(&self) -> Pending {
        std::mem::take(&mut *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Pending> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
