//! Named quotas (S78-S88).

mod budgets;
mod conditions;
mod counted_takes;
mod definitions;
mod denials;
mod fairness;
mod jobs;
mod overrides;
mod rate_headers;
mod take_leases;
mod take_lists;
mod takes;
mod usage;
mod views;
mod warnings;

use http::Method;

use super::*;

const QUOTA: &str = "/v1/quotas/llm";

/// Sliding windows, which have no boundary that a test could cross.
fn llm() -> Value {
    json!({"rates": [{"count": 10, "per_seconds": 3600},
                     {"unit": "tokens", "count": 1000, "per_seconds": 3600}]})
}

async fn node_with(quota: Value) -> Node {
    let node = node().await;
    ok(node.put(QUOTA, quota).await);
    node
}

/// The units in use of each rate of the quota.
async fn used(node: &Node) -> Value {
    let quota = get(node, "quotas/llm").await;
    let rates = quota["usage"]["rates"].as_array().expect("rates");
    rates.iter().map(|rate| rate["used"].clone()).collect()
}

fn tokens(count: u64) -> Value {
    json!({"cost": {"tokens": count}})
}

#[track_caller]
fn assert_fields(value: &Value, expected: &Value) {
    for (field, wanted) in expected.as_object().expect("an object") {
        assert_eq!(&value[field], wanted, "{field} of {value}");
    }
}
