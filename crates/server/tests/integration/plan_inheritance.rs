//! A plan follows the ordinary limits that it omits (S226).

use serde_json::{Value, json};

use crate::harness::{self, Node};

async fn status_of_take(node: &Node, tokens: u64) -> u16 {
    let take = json!({"tenant": "acme", "cost": {"tokens": tokens}});
    node.post("/v1/quotas/llm/take", take).await.status
}

/// Edits the quota as a client does, by sending back what it has read.
async fn edit(node: &Node, change: impl FnOnce(&mut Value)) -> Value {
    let mut quota = node.get("/v1/quotas/llm").await.json();
    change(&mut quota);
    node.call(200, "PUT /v1/quotas/llm", quota).await
}

#[tokio::test]
async fn plan_follows_later_limits_unless_it_lifts_them() {
    let node = harness::single_node().await;
    let budget =
        |count: u64| json!({"rates": [{"unit": "tokens", "count": count, "period": "month"}]});
    let plans = json!({"gold": {"max": 10, "none": ["requests/3600s"]}});
    node.call(200, "PUT /v1/quotas/llm", json!({"plans": plans}))
        .await;
    node.call(
        200,
        "PUT /v1/quotas/llm/tenants/acme",
        json!({"plan": "gold"}),
    )
    .await;

    let stored = edit(&node, |quota| quota["per_tenant"] = budget(1_000)).await;
    let written = json!({"max": 10, "rates": [], "weight": 1});
    assert_eq!(stored["lifted"], json!({"gold": ["requests/1h"]}));
    assert_eq!(stored["plans"]["gold"], written);
    assert_eq!(
        [
            status_of_take(&node, 600).await,
            status_of_take(&node, 600).await
        ],
        [200, 429]
    );

    let stored = edit(&node, |quota| {
        quota["per_tenant"] = budget(2_000);
        let rates = quota["per_tenant"]["rates"].as_array_mut().unwrap();
        rates.push(json!({"count": 1, "per_seconds": 3_600}));
    })
    .await;
    assert_eq!(stored["plans"]["gold"], written);
    assert_eq!(
        [
            status_of_take(&node, 600).await,
            status_of_take(&node, 600).await
        ],
        [200, 200]
    );
    assert_eq!(status_of_take(&node, 600).await, 429);

    edit(&node, |quota| {
        quota["plans"]["gold"]["none"] = json!(["tokens/month", "requests/1h"]);
    })
    .await;
    assert_eq!(status_of_take(&node, 20_000).await, 200);

    // Sending back what was read keeps them.
    let stored = edit(&node, |quota| quota["max"] = json!(9)).await;
    assert_eq!(stored["plans"]["gold"].get("none"), None);
    assert_eq!(
        stored["lifted"]["gold"],
        json!(["requests/1h", "tokens/month"])
    );
}

#[tokio::test]
async fn plan_cannot_lift_what_it_sets_or_what_is_no_limit() {
    let node = harness::single_node().await;
    for name in ["max", "tokens", "tokens/0s", "Tokens/month"] {
        let quota = json!({"plans": {"gold": {"max": 1, "none": [name]}}});
        let problem = node.call(400, "PUT /v1/quotas/llm", quota).await;
        assert_eq!(problem["field"], "plans.gold.none[0]", "{name}");
    }
}

#[tokio::test]
async fn ending_a_plan_keeps_the_billing_day() {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/quotas/llm", json!({"plans": {"gold": {}}}))
        .await;
    let request = "PUT /v1/quotas/llm/tenants/acme";
    node.call(200, request, json!({"plan": "gold", "starts_on": 17}))
        .await;
    let tenant = node.call(200, request, json!({"no_plan": true})).await;
    assert_eq!(
        (tenant.get("plan"), &tenant["starts_on"]),
        (None, &json!(17))
    );
}
