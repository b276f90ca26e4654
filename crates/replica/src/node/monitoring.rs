//! Health checks, storage measurements and client URLs, for probes, metrics and headers.

use super::replica::Replica;
use crate::cluster::problems::{self, Problem};
use crate::cluster::warnings::Warning;
use crate::cluster::{hazards, health, optional_auth};
use crate::format::raft::NodeId;
use crate::model::status::Health;
use crate::store::DiskMonitor;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

impl Replica {
    /// The members' non-empty client URLs, separated by `", "`.
    #[must_use]
    pub fn client_urls(&self) -> String {
        let members = self.inner.core.members();
        let urls = || members.nodes().map(|(_, at)| &*at.client_url);
        let mut joined = String::with_capacity(urls().map(|url| url.len() + 2).sum());
        for url in urls().filter(|url| !url.is_empty()) {
            let separator = if joined.is_empty() { "" } else { ", " };
            joined.extend([separator, url]);
        }
        joined
    }

    /// Checks the quorum and this node's part in it, with a round that begins after the call.
    /// Concurrent callers share rounds, so probes cannot flood the leader.
    pub async fn health(&self) -> Health {
        let called = Instant::now();
        let core = Arc::clone(&self.inner.core);
        let mut last = Arc::clone(&core.health).lock_owned().await;
        if let Some((_, health)) = last.filter(|(began, _)| *began > called) {
            return health;
        }
        let checking = self.inner.runtime.spawn(async move {
            let began = Instant::now();
            let health = health::check(&core).await;
            *last = Some((began, health));
            health
        });
        checking.await.unwrap_or(Health::NoQuorum)
    }

    /// The faults of nodes that respond, as of the latest probes.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        problems::find(&self.inner.core)
    }

    /// Whether no majority of the voters has disk space for new work (S177).
    #[must_use]
    pub fn are_disks_full(&self) -> bool {
        hazards::are_disks_full(&self.inner.core)
    }

    /// Warns for a day after the cluster has started with a date far ahead of its last write.
    #[must_use]
    pub fn downtime_warning(&self) -> Option<Warning> {
        hazards::downtime_warning(&self.inner.core)
    }

    /// For how long this node's syncs have been pending without one completing.
    #[must_use]
    pub fn disk_wait(&self) -> Duration {
        self.inner.core.network.disks.own.waiting()
    }

    /// How long a write may currently wait for the voters' disks.
    #[must_use]
    pub fn write_time(&self) -> Duration {
        self.inner.core.network.disks.write_time()
    }

    /// Whether this node's copy of the state stands still because its disk hangs.
    /// [`Replica::leadership`] signals a change.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        *self.inner.core.is_withdrawn.borrow() && !self.inner.core.is_serving()
    }

    /// Reports to peers that this node accepts requests without an API key, and for how many
    /// seconds it has done so while the cluster requires keys.
    pub fn report_optional_auth(&self, seconds: u64) {
        self.inner.core.optional_auth_s.send_replace(Some(seconds));
    }

    /// The members that accept requests without an API key, among those that responded to a recent
    /// [`Replica::survey`].
    pub async fn nodes_with_optional_auth(&self) -> Vec<(NodeId, u64)> {
        let core = Arc::clone(&self.inner.core);
        let asking = async move { optional_auth::nodes(&core).await };
        self.inner.runtime.spawn(asking).await.unwrap_or_default()
    }

    /// Measures the data directory. `None` on a simulated disk.
    #[must_use]
    pub fn disk_monitor(&self) -> Option<&DiskMonitor> {
        self.inner.disk_monitor.as_ref()
    }

    /// The size of the newest snapshot, or 0 if there is none.
    #[must_use]
    pub fn snapshot_bytes(&self) -> u64 {
        self.inner.core.state.growth().snapshot_bytes
    }
}
