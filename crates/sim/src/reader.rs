//! Clients that read recently changed jobs from one node at a time. A deposed leader that served
//! reads would return stale state (F27).

use crate::protocol::{Request, send_to_node};
use crate::trace::EventKind;
use crate::users::User;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The pause between reads.
const PAUSE_MS: std::ops::Range<u64> = 10..100;
/// A partitioned leader never responds.
const READ_TIMEOUT: Duration = Duration::from_millis(300);

impl User {
    /// Reads jobs until the faults end.
    pub(crate) async fn run_reader(self) -> turmoil::Result {
        let mut random = StdRng::seed_from_u64(self.seed);
        while turmoil::sim_elapsed().unwrap_or_default() < self.faults_end {
            sleep(Duration::from_millis(random.random_range(PAUSE_MS))).await;
            let node = random.random_range(1..=crate::NODES);
            let recent = self.observer.recent_jobs();
            let Some(job) = recent.choose(&mut random) else {
                continue;
            };
            let request = Request::Show(job.clone());
            let read = send_to_node(&self.network, &self.observer, node, &request);
            // A failed read proves nothing, and is ignored.
            if let Ok(Ok(response)) = timeout(READ_TIMEOUT, read).await {
                let message = format!("{request:?} {node} {response:?}");
                self.network
                    .trace
                    .record(EventKind::Outcome, &self.name, message.as_bytes());
            }
        }
        Ok(())
    }
}
