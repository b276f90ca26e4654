//! Finds the nodes that are down or behind, for the `status` event.

use std::time::Duration;

use fermata_replica::{Replica, Status};
use tokio::sync::watch;
use tokio::time::sleep;

const SURVEY_EVERY: Duration = Duration::from_secs(2);
/// A healthy follower trails a busy leader by a few entries.
const LAG_ENTRIES_MAX: u64 = 1_000;

/// Never returns. A survey can take seconds, so it runs beside the publisher.
pub(super) async fn watch(replica: &Replica, found: &watch::Sender<Vec<String>>) {
    loop {
        found.send_replace(problems(&replica.survey().await));
        sleep(SURVEY_EVERY).await;
    }
}

fn problems(status: &Status) -> Vec<String> {
    let problems = status.members.iter().filter_map(|seen| {
        let node = seen.member.node;
        if seen.report.is_none() && node != status.node {
            return Some(format!("node {node} is unreachable"));
        }
        let lag = seen.lag.filter(|lag| *lag > LAG_ENTRIES_MAX)?;
        Some(format!("node {node} is {lag} entries behind"))
    });
    problems.collect()
}
