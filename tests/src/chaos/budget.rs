//! A budget whose requests are never retried, so that a single error fails the scenario.

use serde_json::json;

use crate::Cluster;

const QUOTA: &str = "/v1/quotas/budget";
const WEEK_S: u64 = 7 * 86_400;

/// Takes once through every node at the same time, and returns what has been used in all.
pub(super) async fn take_everywhere(cluster: &Cluster) -> u64 {
    let take = async |node| {
        let response = cluster
            .api(node)
            .post(&format!("{QUOTA}/take"), &json!({}))
            .await;
        assert!(
            response.status.is_success(),
            "node {node}: {}",
            response.json
        );
    };
    tokio::join!(take(1), take(2), take(3));
    used(cluster).await
}

/// Defines the budget if it is new, and returns what has been used.
pub(super) async fn define(cluster: &Cluster) -> u64 {
    // A calendar month could end during the run.
    let rate = json!({"count": 10_000, "per_seconds": WEEK_S, "style": "sliding"});
    cluster
        .api(1)
        .must_put(QUOTA, &json!({"rates": [rate]}))
        .await;
    used(cluster).await
}

async fn used(cluster: &Cluster) -> u64 {
    let quota = cluster.api(1).get(QUOTA).await.json;
    let used = quota["usage"]["rates"][0]["used"].as_u64();
    used.unwrap_or_else(|| panic!("no usage in {quota}"))
}
