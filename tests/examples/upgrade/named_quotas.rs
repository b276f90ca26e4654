//! Part of the load: permits, takes and charges of a named quota. Each must
//! count exactly once, for the quota and for its tenant, whichever version and format commits it.

use fermata_client::Client;
use fermata_e2e::{Cluster, DEADLINE};
use http::Method;
use serde_json::{Value, json};

use crate::quotas::TENANTS;
use crate::requests;

const QUOTA: &str = "llm";
const PATH: &str = "/v1/quotas/llm";
const EVENT: &str = "summarize";
const UNIT: &str = "tokens";
const ESTIMATED_COST: u64 = 100;
const ACTUAL_COST: u64 = 70;
const TAKE_COST: u64 = 5;
const CHARGE_COST: u64 = 2;

pub(crate) async fn define(cluster: &Cluster) {
    // These rates are never exhausted and outlast the test, so they count all that was used.
    let daily = |unit: &str| {
        let count = 1_000_000_000;
        json!({"unit": unit, "count": count, "per_seconds": 86_400, "style": "sliding"})
    };
    // This one adds a calendar to the state. A month may end during the test, so it is not checked.
    let monthly = json!({"unit": UNIT, "count": 1_000_000_000, "period": "month"});
    let quota = json!({
        "max": 1,
        "rates": [daily(UNIT), daily("requests"), monthly],
        "per_tenant": {"rates": [daily(UNIT)]},
        // It lifts that rate, which the released CLI must cope with.
        "plans": {"gold": {"max": 1}},
    });
    requests::send(cluster, 1, Method::PUT, PATH, Some(&quota)).await;
    cluster.define_event(EVENT, json!({"quota": QUOTA})).await;
}

/// Settles a permit below its estimate, then sends a take and a charge.
pub(crate) async fn run_round(client: &Client, tenant: &str) {
    let request = client.submit(EVENT).tenant(tenant);
    // A leader of the previous release does not know `confirm_immediate`, the default.
    let request = request.confirm(true);
    let permit = request.cost(UNIT, ESTIMATED_COST).permit().acquire().await;
    let permit = permit.expect("the permit is granted");
    // Nor does it know `lenient`, which a permit sends with a cost.
    let started = permit.started_job();
    let completion = client.complete_job(&started.id, started.attempt, 0);
    let job = completion.cost(UNIT, ACTUAL_COST).send().await;
    let job = job.expect("the completion succeeds");
    assert_eq!(job.code, Some(0), "{job:?}");

    let take = client.take_quota(QUOTA).cost(UNIT, TAKE_COST);
    let take = take.tenant(tenant).timeout(4 * DEADLINE).send().await;
    assert!(take.expect("the take has an outcome").is_granted());
    let charge = client.charge_quota(QUOTA).cost(UNIT, CHARGE_COST);
    let receipt = charge.tenant(tenant).send().await;
    receipt.expect("the charge succeeds");
}

pub(crate) async fn assert_charged_for(cluster: &Cluster, rounds: u64) {
    let used = |usage: &Value, rate: usize| usage["rates"][rate]["used"].as_u64().expect("a count");
    let tokens = rounds * (ACTUAL_COST + TAKE_COST + CHARGE_COST);
    let quota = requests::send(cluster, 1, Method::GET, PATH, None).await;
    assert_eq!(used(&quota["usage"], 0), tokens, "{rounds} rounds: {quota}");
    assert_eq!(used(&quota["usage"], 1), 3 * rounds, "{quota}");

    let path = format!("{PATH}/tenants");
    let page = requests::send(cluster, 1, Method::GET, &path, None).await;
    let tenants = page["items"].as_array().expect("a page");
    assert_eq!(tenants.len(), TENANTS.len(), "{page}");
    let total: u64 = tenants.iter().map(|tenant| used(tenant, 0)).sum();
    assert_eq!(total, tokens, "{page}");
}
