//! The warnings that come with edits (S166).

use super::conditions::{dollars, family, spend};
use super::*;

fn codes(warnings: &Value) -> Vec<&str> {
    let all = warnings.as_array().into_iter().flatten();
    all.filter_map(|it| it["code"].as_str()).collect()
}

#[tokio::test]
async fn check_predicts_the_warnings_of_an_edit() {
    let node = family().await;
    spend(&node, "big", None, 300).await;
    let tiny = json!([{"unit": "microusd", "count": 800, "period": "month"}]);
    for (mut quota, expected) in [
        (json!({"rates": dollars(200)}), &["below_usage"][..]),
        (json!({"rates": tiny}), &["tiny_amount", "below_usage"]),
        (json!({"rates": dollars(800)}), &[]),
        (json!({"units": ["micro_usd"]}), &["similar_unit"]),
        (json!({"units": ["usd"]}), &["similar_unit"]),
        (json!({"units": ["gb", "mb", "tier1", "tier2"]}), &[]),
        (
            json!({"per_tenant": {"max": 1}, "plans": {"free": {}}}),
            &["plan_drops_limit"],
        ),
    ] {
        quota["parents"] = json!(["org"]);
        let revision = get(&node, "quotas/big").await["revision"].take();
        let checked = node
            .post("/v1/quotas/big/check", json!({"quota": quota}))
            .await
            .json();
        assert_eq!(codes(&checked["warnings"]), expected, "{quota}: {checked}");
        quota["revision"] = revision;
        let stored = node.put("/v1/quotas/big", quota).await.json();
        assert_eq!(stored["usage"]["warnings"], checked["warnings"]);
        let again = node.put("/v1/quotas/big", stored).await;
        assert_eq!(
            (again.status, &again.json()["usage"]["warnings"]),
            (200, &Value::Null)
        );
    }
    let orphan = json!({"quota": {"parents": ["none"]}});
    assert_eq!(
        node.post("/v1/quotas/big/check", orphan).await.json()["field"],
        "parents[0]"
    );
}

#[tokio::test]
async fn assignments_and_overrides_warn_below_what_was_used() {
    let node = family().await;
    spend(&node, "big", Some("a"), 300).await;
    let assigned = node
        .put("/v1/quotas/org/tenants/a", json!({"plan": "gold"}))
        .await;
    assert_eq!(codes(&assigned.json()["warnings"]), ["below_usage"]);
    for (count, expected) in [(200, &["below_usage"][..]), (0, &[]), (400, &[])] {
        let overridden = node
            .post("/v1/quotas/org/overrides", json!({"rates": dollars(count)}))
            .await;
        assert_eq!(codes(&overridden.json()["warnings"]), expected, "{count}");
    }
}
