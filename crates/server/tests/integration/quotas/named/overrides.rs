//! Each limit of a quota has its own override (S141).

use super::*;

const OVERRIDES: &str = "/v1/quotas/llm/overrides";
const CLEAR: &str = "/v1/quotas/llm/overrides/clear";
const LATER: &str = "2100-01-01T00:00:00.000Z";

/// A quota that is paused for good, and whose first rate is lowered for a while.
async fn paused() -> Node {
    let node = node_with(llm()).await;
    let rates = json!([{"count": 2, "per_seconds": 3600}]);
    let slow = json!({"rates": rates, "expires_at": LATER, "note": "slow"});
    ok(node.post(OVERRIDES, slow).await);
    ok(node
        .post(OVERRIDES, json!({"max": 0, "note": "pause"}))
        .await);
    node
}

fn summary(overrides: &Value) -> Value {
    let items = overrides["items"].as_array().expect("items").iter();
    let summary = |it: &Value| {
        json!([
            it["rate"]["unit"],
            it["value"],
            it["expires_at"],
            it["note"]
        ])
    };
    items.map(summary).collect()
}

async fn listed(node: &Node) -> Value {
    summary(&get(node, "quotas/llm/overrides").await)
}

fn both() -> Value {
    json!([[null, 0, null, "pause"], ["requests", 2, LATER, "slow"]])
}

#[tokio::test]
async fn each_limit_shows_its_own_expiry() {
    let node = paused().await;
    assert_eq!(listed(&node).await, both());
    let by_id = get(&node, "overrides/cap:llm").await;
    let combined = json!({"amount": 0, "count": 2, "note": "pause"});
    assert_eq!(by_id["override"], combined);

    ok(submit(&node, "j", json!({"quota": "llm"})).await);
    let gates = &get(&node, "jobs/j/why").await["gates"];
    assert_eq!(gates[0]["override"], json!({"amount": 0, "note": "pause"}));
    let slow = json!({"count": 2, "expires_at": LATER, "note": "slow"});
    assert_eq!(gates[1]["override"], slow);
}

#[tokio::test]
async fn overrides_follow_reordered_rates() {
    let node = paused().await;
    let mut quota = llm();
    quota["rates"].as_array_mut().expect("rates").reverse();
    ok(node.put(QUOTA, quota).await);
    assert_eq!(listed(&node).await, both());
}

#[tokio::test]
async fn one_limit_is_cleared_and_audited() {
    let node = paused().await;
    let left = ok(node.post(CLEAR, json!({"max": true})).await);
    assert_eq!(summary(&left), json!([both()[1]]));
    let record = &get(&node, "audit").await["items"][0];
    assert_fields(
        record,
        &json!({"action": "delete_override", "target": "cap:llm"}),
    );
    let change = record["change"].as_str().expect("a change");
    assert!(
        change.contains("pause") && !change.contains("slow"),
        "{change}"
    );
}

#[tokio::test]
async fn invalid_clear_changes_nothing() {
    let node = paused().await;
    for (body, field) in [
        (json!({}), "rates"),
        (json!({"max": 1}), "max"),
        (json!({"max": true, "tenant": "acme"}), "max"),
        (
            json!({"max": true, "rates": [{"per_seconds": 60}]}),
            "rates[0]",
        ),
    ] {
        let problem = node.post(CLEAR, body).await.json();
        assert_fields(&problem, &json!({"status": 400, "field": field}));
    }
    assert_eq!(listed(&node).await, both());
}
