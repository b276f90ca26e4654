//! Code changes only the limits that it declares, and lowers them only once (S227).

use serde_json::{Value, json};

use crate::harness::{self, Node};

fn per_minute(count: u64) -> Value {
    json!({"rates": [{"count": count, "per_seconds": 60}]})
}

/// Returns the rate's count afterwards, and whether the response warned that it differs.
async fn send(node: &Node, action: &str, count: u64) -> (u64, bool) {
    let quota = node
        .call(
            200,
            &format!("POST /v1/quotas/q/{action}"),
            per_minute(count),
        )
        .await;
    let warns = quota["usage"]["warnings"]
        .to_string()
        .contains("not_applied");
    (quota["rates"][0]["count"].as_u64().expect("a count"), warns)
}

#[tokio::test]
async fn declaration_applies_only_new_lower_numbers() {
    let node = harness::single_node().await;
    assert_eq!(send(&node, "declare", 1_000).await, (1_000, false));
    assert_eq!(send(&node, "declare", 5).await, (5, false));
    assert_eq!(
        send(&node, "declare", 2_000).await,
        (5, true),
        "a raise needs a definition"
    );
    node.call(200, "PUT /v1/quotas/q", per_minute(9_000)).await;
    for count in [5, 1_000, 2_000] {
        assert_eq!(
            send(&node, "declare", count).await,
            (9_000, true),
            "an admin's edit stays"
        );
    }
    assert_eq!(send(&node, "define", 50).await, (50, false));
    assert_eq!(
        send(&node, "declare", 5).await,
        (50, true),
        "an old process restarts"
    );
}

#[tokio::test]
async fn definition_changes_only_what_code_has_declared() {
    let node = harness::single_node().await;
    let declared = json!({"max": 20, "queue": 5, "rates": per_minute(100)["rates"], "plans": {"old": {"max": 2}}});
    let mut quota = node.call(200, "POST /v1/quotas/q/define", declared).await;
    let budget = json!({"unit": "tokens", "count": 500, "period": "month", "time_zone": "UTC"});
    quota["rates"].as_array_mut().unwrap().push(budget.clone());
    quota["rates"][0]["style"] = "fixed".into();
    (quota["reserve_percent"], quota["plans"]["gold"]) = (10.into(), json!({"max": 9}));
    node.call(200, "PUT /v1/quotas/q", quota).await;

    let quota = node
        .call(200, "POST /v1/quotas/q/define", per_minute(200))
        .await;
    let rate = json!({"unit": "requests", "count": 200, "per_seconds": 60, "style": "fixed"});
    assert_eq!(quota["rates"], json!([rate, budget]));
    assert_eq!(
        (quota.get("max"), &quota["queue"], &quota["reserve_percent"]),
        (None, &json!(10_000), &json!(10))
    );
    assert_eq!(
        Vec::from_iter(quota["plans"].as_object().unwrap().keys()),
        ["gold"]
    );
    let again = node
        .call(200, "POST /v1/quotas/q/define", per_minute(200))
        .await;
    assert_eq!(again["revision"], quota["revision"]);
}
