//! Part of the load: permits with costs and tenants, which are settled at
//! completion. Each must be charged exactly once, whichever version and format commits it.

use fermata_client::Client;
use fermata_e2e::Cluster;
use serde_json::json;

pub(crate) const TENANTS: [&str; 2] = ["acme", "bolt"];
const EVENT: &str = "metered";
const WINDOW: &str = "rate:tokens";
const ESTIMATED_COST: u64 = 10;
const ACTUAL_COST: u64 = 7;

pub(crate) async fn define_event(cluster: &Cluster) {
    // The window is never exhausted and outlasts the test, so its count is the sum of all charges.
    let limits = json!([
        {"type": "job", "amount": 1},
        {"type": "queue", "amount": 100},
        {"type": "rate", "key": "tokens", "count": 10_000_000_000_u64, "per_seconds": 86_400,
         "style": "sliding", "mode": "wait"},
    ]);
    cluster.define_event(EVENT, json!({"limits": limits})).await;
}

/// Acquires a permit and completes it below its estimate.
pub(crate) async fn run_job(client: &Client, tenant: &str) {
    let request = client.submit(EVENT).tenant(tenant);
    // A leader of the previous release does not know `confirm_immediate`, the default.
    let request = request.confirm(true);
    let permit = request
        .cost(WINDOW, ESTIMATED_COST)
        .permit()
        .acquire()
        .await;
    let permit = permit.expect("the permit is granted");
    // Nor does it know `lenient`, which a permit sends with a cost.
    let started = permit.started_job();
    let completion = client.complete_job(&started.id, started.attempt, 0);
    let job = completion.cost(WINDOW, ACTUAL_COST).send().await;
    let job = job.expect("the completion succeeds");
    assert_eq!(job.code, Some(0), "{job:?}");
    assert_eq!(job.tenant.as_deref(), Some(tenant), "{job:?}");
}

pub(crate) async fn assert_charged_for(client: &Client, jobs: u64) {
    let window = client.get_window(WINDOW).await.expect("the window exists");
    assert_eq!(window.count, jobs * ACTUAL_COST, "{jobs} jobs: {window:?}");
}
