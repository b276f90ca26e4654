//! Finds what degrades the cluster, for the `status` event.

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
        let mut problems = absent_nodes(&replica.survey().await);
        problems.extend(replica.problems().into_iter().map(|it| it.detail));
        found.send_replace(problems);
        sleep(SURVEY_EVERY).await;
    }
}

fn absent_nodes(status: &Status) -> Vec<String> {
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
