//! Submits the children of jobs as their delays end and their queues have room (S241).

use std::time::Duration;

use fermata_pool::children::CHILDREN_PER_COMMAND_MAX;
use fermata_pool::command::Command;
use fermata_replica::Replica;
use tokio::time::{sleep, timeout};

use super::{POLL_INTERVAL, RETRY_DELAY, leads};

/// Any entry may make room, so this bounds the searches while the queues stay half full.
const SEARCH_INTERVAL: Duration = Duration::from_millis(5);
const EVENTS_PER_ROUND_MAX: usize = 200;

/// Runs until it is dropped or the node stops.
pub(super) async fn submit_children(replica: &Replica) {
    let mut leadership = replica.leadership();
    while leadership.wait_for(leads).await.is_ok() {
        if !replica.read(|state| state.has_pending_children()) {
            replica.child_pending().await;
            continue;
        }
        let commands = commands(replica);
        if commands.is_empty() {
            sleep(SEARCH_INTERVAL).await;
            // No entry marks the end of a child's delay.
            let _ = timeout(POLL_INTERVAL, replica.child_pending()).await;
        } else if replica.propose_all(commands).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
    }
}

/// One round is in flight at a time, and its events share one command's worth of children. They wait while the
/// disks are too full for new jobs.
fn commands(replica: &Replica) -> Vec<Command> {
    if replica.are_disks_full() {
        return Vec::new();
    }
    let now = replica.now();
    let mut events = replica.read(|state| state.events_with_due_children(now));
    events.truncate(EVENTS_PER_ROUND_MAX);
    let count = CHILDREN_PER_COMMAND_MAX / events.len().max(1) as u32;
    Vec::from_iter(
        events
            .into_iter()
            .map(|event| Command::SubmitChildren { event, count }),
    )
}
