//! Submissions and completions with `fit`.

use serde_json::{Value, json};

use super::{assert_invalid, define, hourly, monthly, node, ok, permit, submit, used};
use crate::harness::Node;

async fn complete(node: &Node, id: &str, mut report: Value) {
    (report["attempt"], report["code"]) = (json!(1), json!(0));
    ok(node.post(&format!("/v1/jobs/{id}/completed"), report).await);
}

#[tokio::test]
async fn estimate_is_lowered_to_the_quota_and_charged_in_full() {
    let node = node().await;
    let rates = [hourly("tokens", 100), monthly("tokens", 10_000)];
    define(&node, "q", json!({"rates": rates, "units": ["images"]})).await;
    let cost = json!({"tokens": 500, "images": 2, "No unit": 1, "microusd": 9});
    let job = ok(permit(&node, "a", json!({"cost": cost, "fit": {}})).await);
    assert_eq!(job["cost"], json!({"tokens": 100, "images": 2}));
    let units = json!({"tokens": "budget", "images": "unlimited"});
    assert_eq!(job["fitted"], json!({"units": units}));
    complete(&node, "a", json!({"cost": cost, "fit": {}})).await;
    assert_eq!(used(&node, "q").await, [500, 500]);
}

#[tokio::test]
async fn short_rates_of_all_ancestors_get_their_own_amount() {
    let node = node().await;
    define(&node, "org", json!({"rates": [hourly("tokens", 400)]})).await;
    let rates = [hourly("tokens", 9000), monthly("tokens", 9000)];
    define(&node, "q", json!({"rates": rates, "parents": ["org"]})).await;
    let fit = json!({"short_term": {"tokens": 5000}});
    ok(permit(&node, "a", json!({"cost": {"tokens": 1000}, "fit": fit})).await);
    assert_eq!(used(&node, "q").await, [5000, 1000]);
    assert_eq!(used(&node, "org").await, [400]);
    let fit = json!({"short_term": {"tokens": 30}});
    complete(&node, "a", json!({"cost": {"tokens": 20}, "fit": fit})).await;
    assert_eq!(used(&node, "q").await, [30, 20]);
    assert_eq!(used(&node, "org").await, [30]);
}

#[tokio::test]
async fn estimate_is_fitted_to_the_tenants_own_plan_and_priority() {
    let node = node().await;
    let plan = |count| json!({"rates": [hourly("tokens", count)]});
    let quota = json!({
        "rates": [hourly("tokens", 1000)], "reserve_percent": 25,
        "per_tenant": plan(10), "plans": {"gold": plan(200), "tiny": plan(2)},
    });
    define(&node, "q", quota).await;
    let gold = json!({"plan": "gold"});
    ok(node.put("/v1/quotas/q/tenants/acme", gold).await);
    for (id, mut body, expected) in [
        ("gold", json!({"tenant": "acme"}), 200),
        ("default", json!({"tenant": "globex"}), 10),
        ("low", json!({"priority": -1}), 750),
        ("none", json!({}), 1000),
    ] {
        (body["cost"], body["fit"]) = (json!({"tokens": 5000}), json!({}));
        let job = ok(permit(&node, id, body).await);
        assert_eq!(job["cost"]["tokens"], expected, "{id}");
    }
}

#[tokio::test]
async fn budget_holds_the_largest_maximum_that_fits() {
    let node = node().await;
    for (id, worst, stated, held, unreserved) in [
        ("guess", 900, json!({"tokens": 500}), 900, Value::Null),
        ("stated", 2000, json!({"tokens": 500}), 500, Value::Null),
        ("unstated", 2000, json!({}), 10, Value::Null),
        ("huge", 2000, json!({"tokens": 1500}), 10, json!(["tokens"])),
    ] {
        define(&node, "q", json!({"rates": [monthly("tokens", 1000)]})).await;
        let body = json!({
            "cost": {"tokens": 10}, "cost_max": {"tokens": worst, "images": 4},
            "fit": {"stated_max": stated},
        });
        let job = ok(permit(&node, id, body).await);
        assert_eq!(job["fitted"]["unreserved"], unreserved, "{id}");
        assert_eq!(job["warnings"], Value::Null, "{id}");
        assert_eq!(used(&node, "q").await, [held], "{id}");
        complete(&node, id, json!({"cost": {"tokens": 0}})).await;
    }
}

#[tokio::test]
async fn money_is_rejected_if_it_is_unknown_or_exceeds_a_budget() {
    let node = node().await;
    let unknown = json!({"fit": {"unknown": ["microusd"]}});
    define(&node, "q", json!({"units": ["microusd"]})).await;
    ok(permit(&node, "a", unknown.clone()).await);
    define(&node, "q", json!({"rates": [monthly("microusd", 100)]})).await;
    assert_invalid(&permit(&node, "b", unknown.clone()).await, "fit.unknown");
    assert_eq!(ok(permit(&node, "a", unknown).await)["repeated"], true);
    let body = json!({"cost_max": {"microusd": 300}, "fit": {"stated_max": {"microusd": 200}}});
    assert_invalid(&permit(&node, "b", body).await, "cost_max.microusd");
    assert_invalid(&submit(&node, "b", json!({"fit": {}})).await, "fit");
}

#[tokio::test]
async fn free_call_passes_a_spent_budget() {
    let node = node().await;
    define(&node, "q", json!({"rates": [monthly("tokens", 10)]})).await;
    let overspent = json!({"cost": {"tokens": 50}});
    ok(node.post("/v1/quotas/q/charge", overspent).await);
    let free = json!({"cost": {"tokens": 0}, "cost_max": {"tokens": 0}, "fit": {}});
    assert_eq!(ok(permit(&node, "a", free).await)["state"], "active");
}

#[tokio::test]
async fn incomplete_usage_pays_what_was_held_except_in_short_rates() {
    let node = node().await;
    let rates = [
        hourly("tokens", 5000),
        monthly("tokens", 5000),
        hourly("microusd", 800),
    ];
    define(&node, "q", json!({"rates": rates})).await;
    let worst = json!({"tokens": 3000, "microusd": 700});
    let body = json!({
        "cost": {"tokens": 100, "microusd": 50}, "cost_max": worst, "fit": {"stated_max": worst},
    });
    ok(permit(&node, "a", body).await);
    assert_eq!(used(&node, "q").await, [100, 3000, 700]);
    let seen = json!({"tokens": 40, "microusd": 20});
    complete(
        &node,
        "a",
        json!({"cost": seen, "fit": {"incomplete": true}}),
    )
    .await;
    assert_eq!(used(&node, "q").await, [40, 3000, 700]);
}

#[tokio::test]
async fn estimate_is_fitted_again_after_an_edit_in_flight() {
    let node = node().await;
    for round in 0..20 {
        define(&node, "q", json!({"rates": [hourly("tokens", 1000)]})).await;
        let lower = define(&node, "q", json!({"rates": [hourly("tokens", 10)]}));
        let (id, body) = (
            format!("j{round}"),
            json!({"cost": {"tokens": 500}, "fit": {}}),
        );
        let ((), submitted) = tokio::join!(lower, permit(&node, &id, body));
        ok(submitted);
    }
}
