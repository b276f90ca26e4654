//! Reports violated invariants of the state machine. They never fail a probe: all replicas apply the
//! same log, so all would be restarted or taken out of service together.

use std::time::Duration;

use fermata_api::cluster::InvariantViolations;
use fermata_pool::violations;
use fermata_replica::NodeId;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn summary(node: NodeId) -> Option<InvariantViolations> {
    let (location, count) = (violations::first_location()?, violations::count());
    let mut summary = InvariantViolations::default();
    summary.detail = format!(
        "node {node} violated an invariant of the state machine at {location} ({count} in total); \
         take a backup and report this bug"
    );
    (summary.count, summary.first_location) = (count, location);
    Some(summary)
}

/// Logs the first violation and ends. It polls, because the state machine does no I/O.
pub(super) async fn log_first() {
    loop {
        if let Some(location) = violations::first_location() {
            tracing::error!(%location, "state machine invariant violated; report this bug");
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
