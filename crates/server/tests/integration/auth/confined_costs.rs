//! A key with `tenants` can use up only its own tenant's rate (S118).

use super::*;

const CHARGE: &str = "POST /v1/quotas/q/charge";
const TAKE: &str = "POST /v1/quotas/q/take";
const DAY: u64 = 86_400;

fn tokens(count: u64) -> Value {
    json!({"cost": {"tokens": count}})
}

/// A quota of 1,000,000 tokens a day, of which a tenant gets 1,000 in `tenant_s`, and two teams' keys.
async fn teams(tenant_s: u64) -> (Node, [String; 2]) {
    let node = secured().await;
    let rate = |count: u64, seconds: u64| json!([{"unit": "tokens", "count": count, "per_seconds": seconds}]);
    let quota =
        json!({"rates": rate(1_000_000, DAY), "per_tenant": {"rates": rate(1_000, tenant_s)}});
    node.expect(200, ROOT, "PUT /v1/quotas/q", quota).await;
    let team = |id| json!({"role": "submitter", "capacity_keys": ["q"], "tenants": [id]});
    let keys = [
        node.create_key("a", team("a")).await,
        node.create_key("b", team("b")).await,
    ];
    (node, keys)
}

async fn shared_use(node: &Node) -> Value {
    let mut quota = node
        .expect(200, ROOT, "GET /v1/quotas/q", Value::Null)
        .await;
    quota["usage"]["rates"][0]["used"].take()
}

#[tokio::test]
async fn huge_charge_blocks_only_its_tenant() {
    // A shorter rate may be overrun by its limit once more.
    for (tenant_s, most) in [(DAY, 1_000), (3_600, 2_000)] {
        let (node, [a, b]) = teams(tenant_s).await;
        node.expect(200, &a, CHARGE, tokens(300)).await;
        assert_eq!(shared_use(&node).await, 300);
        for _ in 0..2 {
            node.expect(200, &a, CHARGE, tokens(1_000_000_000)).await;
            assert_eq!(shared_use(&node).await, most);
        }
        node.expect(429, &a, TAKE, tokens(1)).await;
        node.expect(200, &b, TAKE, tokens(1_000)).await;

        let trusted = json!({"cost": {"tokens": 50_000}, "tenant": "a"});
        node.expect(200, ROOT, CHARGE, trusted).await;
        assert_eq!(shared_use(&node).await, most + 51_000);
    }
}

#[tokio::test]
async fn huge_overrun_blocks_only_its_tenant() {
    for (cost, used) in [
        (json!({"tokens": 400}), 400),
        (json!({"tokens": 1_000_000_000}), 1_000),
        (json!({"tokens": 0, "cap:q": 1_000_000_000}), 0),
    ] {
        let (node, [a, b]) = teams(DAY).await;
        let permit = json!({"id": "p", "quota": "q", "executor": "caller", "confirm": true, "cost": {"tokens": 100}});
        node.expect(201, &a, "POST /v1/jobs", permit).await;
        let report = json!({"attempt": 1, "code": 0, "cost": cost});
        node.expect(200, &a, "POST /v1/jobs/p/completed", report)
            .await;
        assert_eq!(shared_use(&node).await, used, "{cost}");
        node.expect(200, &b, TAKE, tokens(1_000)).await;
    }
}

#[tokio::test]
async fn cost_by_window_cannot_bypass_the_tenants_rate() {
    let (node, [a, _]) = teams(DAY).await;
    let cost = json!({"tokens": 1, "cap:q": 900_000});
    let permit = json!({"quota": "q", "executor": "caller", "cost": cost});
    for (request, body) in [
        (TAKE, json!({"cost": cost})),
        (CHARGE, json!({"cost": cost})),
        ("POST /v1/jobs", permit),
    ] {
        assert_eq!(node.expect(403, &a, request, body).await["field"], "cost");
    }
    assert_eq!(shared_use(&node).await, 0);
}

#[tokio::test]
async fn childs_rate_confines_what_reaches_its_parent() {
    let node = secured().await;
    let monthly = |count: u64| json!([{"unit": "tokens", "count": count, "period": "month"}]);
    node.expect(
        200,
        ROOT,
        "PUT /v1/quotas/q",
        json!({"rates": monthly(200_000_000)}),
    )
    .await;
    for team in ["a", "b"] {
        let child = json!({"parents": ["q"], "rates": monthly(1_000_000)});
        node.expect(200, ROOT, &format!("PUT /v1/quotas/{team}"), child)
            .await;
    }
    let key = json!({"role": "submitter", "capacity_keys": ["a"], "tenants": []});
    let a = node.create_key("a", key).await;

    let permit = json!({"id": "p", "quota": "a", "executor": "caller", "confirm": true, "cost": {"tokens": 100}});
    node.expect(201, &a, "POST /v1/jobs", permit).await;
    for cost in [
        json!({"cap:q": 1_000_000}),
        json!({"tokens": 1_000_000, "cap:a": 1}),
    ] {
        node.expect(403, &a, "POST /v1/quotas/a/take", json!({"cost": cost}))
            .await;
    }
    let report = json!({"attempt": 1, "code": 0, "cost": {"tokens": 1_790_000_000}});
    node.expect(200, &a, "POST /v1/jobs/p/completed", report)
        .await;
    node.expect(200, &a, "POST /v1/quotas/a/charge", tokens(1_790_000_000))
        .await;

    assert_eq!(shared_use(&node).await, 1_000_000);
    node.expect(429, &a, "POST /v1/quotas/a/take", tokens(1))
        .await;
    node.expect(200, ROOT, "POST /v1/quotas/b/take", tokens(1_000))
        .await;
}

#[tokio::test]
async fn maximum_cost_holds_a_shared_budget_only_within_the_tenants_own() {
    let budget = |count: u64| json!({"unit": "tokens", "count": count, "period": "month"});
    let short = json!({"unit": "tokens", "count": 1_000, "per_seconds": 60});
    for (rate, used) in [(short, 100), (budget(9_000), 9_000)] {
        let (node, [a, _]) = teams(DAY).await;
        let quota = json!({"rates": [budget(10_000)], "per_tenant": {"rates": [rate]}});
        node.expect(200, ROOT, "PUT /v1/quotas/q", quota).await;
        let permit = json!({"quota": "q", "executor": "caller", "confirm": true, "cost": {"tokens": 100}, "cost_max": {"tokens": 9_000}});
        node.expect(201, &a, "POST /v1/jobs", permit).await;
        assert_eq!(shared_use(&node).await, used);
    }
}

#[tokio::test]
async fn usage_id_is_confined_and_belongs_to_its_tenant() {
    let (node, [a, b]) = teams(DAY).await;
    let usage = |total: u64| json!({"cost": {"tokens": total}, "usage_id": "batch"});
    node.expect(200, &a, CHARGE, usage(300)).await;
    node.expect(200, &b, CHARGE, usage(900)).await;
    assert_eq!(shared_use(&node).await, 1_200);
    node.expect(200, &a, CHARGE, usage(1_000_000_000)).await;
    assert_eq!(shared_use(&node).await, 1_900);
    for (body, field) in [
        (json!({"usage_id": ""}), "usage_id"),
        (json!({"if_known": true}), "if_known"),
        (json!({"usage_id": "x", "cost": {"cap:q": 1}}), "cost"),
    ] {
        assert_eq!(node.expect(400, ROOT, CHARGE, body).await["field"], field);
    }
}

#[tokio::test]
async fn permit_with_another_teams_usage_id_is_billed_later() {
    // If the first charge has no tenant, only the completion's key keeps the two apart.
    for has_tenant in [true, false] {
        let (node, [a, b]) = teams(DAY).await;
        let quota = json!({"rates": [{"unit": "tokens", "count": 90_000, "period": "month"}]});
        node.expect(200, ROOT, "PUT /v1/quotas/q", quota).await;
        let usage = json!({"cost": {"tokens": 300}, "usage_id": "batch"});
        let first = if has_tenant { &a } else { ROOT };
        node.expect(200, first, CHARGE, usage).await;
        let permit = json!({"id": "p", "quota": "q", "executor": "caller", "confirm": true, "cost": {"tokens": 100}});
        node.expect(201, &b, "POST /v1/jobs", permit).await;
        let report = json!({"attempt": 1, "code": 0, "usage_id": "batch"});
        node.expect(200, &b, "POST /v1/jobs/p/completed", report)
            .await;
        assert_eq!(shared_use(&node).await, 400);
        let result = json!({"cost": {"tokens": 5_000}, "usage_id": "batch", "if_known": true});
        node.expect(200, &b, CHARGE, result).await;
        assert_eq!(shared_use(&node).await, 5_300);
    }
}
