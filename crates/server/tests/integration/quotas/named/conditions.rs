//! The limits, condition and spending of a family of quotas and of one tenant (S163, S164).

use super::*;

pub(super) fn dollars(count: u64) -> Value {
    json!([{"unit": "microusd", "count": count * 1_000_000, "period": "month"}])
}

/// `org` has $5,000, of which a tenant gets $10, or $100 on a plan.
pub(super) async fn family() -> Node {
    let node = node().await;
    let org = json!({"rates": dollars(5_000), "per_tenant": {"rates": dollars(10)}, "plans": {"gold": {"rates": dollars(100)}}});
    ok(node.put("/v1/quotas/org", org).await);
    for name in ["big", "small"] {
        ok(node
            .put(&format!("/v1/quotas/{name}"), json!({"parents": ["org"]}))
            .await);
    }
    node
}

fn cost(tenant: Option<&str>, dollars: u64) -> Value {
    json!({"tenant": tenant, "cost": {"microusd": dollars * 1_000_000}})
}

pub(super) async fn spend(node: &Node, quota: &str, tenant: Option<&str>, dollars: u64) {
    ok(node
        .post(&format!("/v1/quotas/{quota}/charge"), cost(tenant, dollars))
        .await);
}

async fn permit(node: &Node, id: &str, quota: &str, mut body: Value) {
    (body["id"], body["quota"], body["executor"]) = (json!(id), json!(quota), json!("caller"));
    (body["confirm"], body["lease_s"]) = (json!(true), json!(600));
    let response = node.post("/v1/jobs", body).await;
    assert_eq!(response.status, 201, "{response:?}");
}

async fn usage(node: &Node, quota: &str) -> Value {
    get(node, &format!("quotas/{quota}")).await["usage"].take()
}

#[tokio::test]
async fn children_report_the_budget_of_their_parent() {
    let node = family().await;
    spend(&node, "big", None, 4_566).await;
    let small = usage(&node, "small").await;
    assert_eq!(small["status"], "ok");
    let message = "the monthly budget of quota \"org\" is at $4,566 of $5,000";
    assert_fields(
        &small["condition"]["reasons"][0],
        &json!({"state": "running_out", "severity": "warning", "message": message}),
    );
    assert_fields(
        &small["limits"][1],
        &json!({"quota": "org", "remaining": 434_000_000}),
    );

    // The last dollar counts as spent once it is too little for a request.
    spend(&node, "big", None, 433).await;
    assert_eq!(
        usage(&node, "small").await["condition"]["state"],
        "running_out"
    );
    assert_eq!(
        node.post("/v1/quotas/big/take", cost(None, 2)).await.status,
        429
    );
    node.until("/v1/quotas/org", |it| it["usage"]["recent_denials"] == 1)
        .await;
    let small = usage(&node, "small").await;
    assert_eq!(small["status"], "at_limit");
    assert_fields(
        &small["condition"],
        &json!({"state": "spent", "severity": "critical"}),
    );
    assert_fields(
        &small["condition"]["reasons"][0],
        &json!({"quota": "org", "limit": "microusd/month"}),
    );

    for (id, quota) in [("a", "big"), ("b", "small"), ("c", "small")] {
        permit(&node, id, quota, cost(None, 2)).await;
    }
    for quota in ["org", "big", "small"] {
        assert_eq!(
            usage(&node, quota).await["flow"]["drains_at"],
            small["limits"][1]["resets_at"],
            "{quota}"
        );
    }
    assert_eq!(get(&node, "jobs/b/why").await["cause"]["quota"], "org");
    let pools = crate::stream::first(&node, "pools", "").await;
    assert_fields(&pools, &json!({"critical": 3, "starts_after_reset": 3}));
    assert_fields(
        &pools["rows"][0],
        &json!({"id": "cap:big", "starts_after_reset": 0}),
    );
    assert_fields(
        &pools["rows"][1],
        &json!({"id": "cap:org", "starts_after_reset": 3}),
    );
}

#[tokio::test]
async fn starts_after_reset_counts_jobs_at_any_rate() {
    let node = node_with(llm()).await;
    for id in 0..9 {
        permit(&node, &id.to_string(), "llm", tokens(300)).await;
    }
    assert_eq!(usage(&node, "llm").await["limits"][1]["scarcest"], true);
    let pools = crate::stream::first(&node, "pools", "").await;
    for shown in [&pools, &pools["rows"][0], &pools["rows"][1]] {
        assert_eq!(shown["starts_after_reset"], 3, "{pools}");
    }
    assert_eq!(
        node.post("/v1/quotas/llm/reset", json!({})).await.json()["may_start"],
        3
    );
}

#[tokio::test]
async fn reserved_budget_is_not_spent() {
    let node = family().await;
    for id in ["running", "waiting"] {
        permit(
            &node,
            id,
            "big",
            json!({"cost_max": {"microusd": 5_000_000_000_u64}}),
        )
        .await;
    }
    let big = usage(&node, "big").await;
    assert_eq!(big["condition"]["state"], "running_out");
    assert_eq!(big["flow"]["drain"], "unknown");
}

#[tokio::test]
async fn only_many_failed_permits_are_failing() {
    let node = family().await;
    for (id, state) in ["ok"; 9].into_iter().chain(["failing"]).enumerate() {
        permit(&node, &id.to_string(), "big", json!({})).await;
        ok(node
            .post(
                &format!("/v1/jobs/{id}/completed"),
                json!({"attempt": 1, "code": 1}),
            )
            .await);
        for quota in ["big", "org"] {
            let usage = usage(&node, quota).await;
            assert_eq!(usage["status"], "failing");
            assert_eq!(usage["condition"]["state"], state, "{id} {quota}");
        }
    }
}

#[tokio::test]
async fn refused_tenant_is_named_without_alarming_its_quota() {
    let node = family().await;
    ok(node
        .put("/v1/quotas/org/tenants/Acme", json!({"plan": "gold"}))
        .await);
    spend(&node, "big", Some("Acme"), 30).await;
    spend(&node, "small", Some("Acme"), 70).await;
    spend(&node, "big", Some("other"), 1).await;
    let denied = node
        .post("/v1/quotas/big/take", cost(Some("Acme"), 2))
        .await
        .json();
    assert_eq!(
        denied["detail"],
        "take denied; the cost is $2, but tenant \"Acme\" of quota \"org\" has $0 left of $100 per month"
    );

    let tenant = node
        .until("/v1/quotas/big/tenants/Acme", |it| {
            it["spending"]["total"]["denials"] == 1
        })
        .await;
    assert_fields(&tenant, &json!({"plan": "gold", "plan_quota": "org"}));
    assert_fields(
        &tenant["condition"],
        &json!({"state": "spent", "severity": "critical"}),
    );
    assert_fields(
        &tenant["limits"][1],
        &json!({"plan": "gold", "tenant": "Acme", "remaining": 0}),
    );
    let reasons = usage(&node, "org").await["condition"]["reasons"].take();
    let named = reasons
        .as_array()
        .expect("reasons")
        .iter()
        .find(|it| it["tenant"] == "Acme");
    assert_fields(
        named.expect("the tenant"),
        &json!({"code": "spent", "state": "at_limit", "severity": "info"}),
    );

    let spending = get(&node, "quotas/org/spending?tenant=Acme").await;
    assert_eq!(spending["total"]["units"]["microusd"], 100_000_000);
    assert_fields(
        &spending["quotas"][0],
        &json!({"quota": "small", "units": {"microusd": 70_000_000, "requests": 1}}),
    );
    // A deleted child stays in the report, so that the rows still add up to the budget.
    assert_eq!(node.delete("/v1/quotas/small").await.status, 204);
    let all = get(&node, "quotas/org/spending").await;
    assert_eq!(all["quotas"][0], spending["quotas"][0]);
    assert_eq!(
        all["total"]["units"]["microusd"],
        usage(&node, "org").await["rates"][0]["used"]
    );
}

#[tokio::test]
async fn search_finds_tenants_that_only_spent_but_not_those_only_read() {
    let node = family().await;
    for tenant in ["Acme", "other", "the-ACME-shop"] {
        spend(&node, "big", Some(tenant), 1).await;
    }
    assert_eq!(
        get(&node, "quotas/big/tenants/acme-new").await["limits"][1]["remaining"],
        10_000_000
    );
    let first = get(&node, "quotas/big/tenants?search=aCm&limit=1").await;
    let after = first["after"].as_str().expect("a cursor");
    let second = get(
        &node,
        &format!("quotas/big/tenants?search=aCm&limit=1&after={after}"),
    )
    .await;
    assert_eq!(
        [&first, &second].map(|page| &page["items"][0]["tenant"]),
        ["Acme", "the-ACME-shop"]
    );
    assert_eq!(second["after"], Value::Null);
}

async fn first_reason(node: &Node, tenant: &str) -> Value {
    get(node, &format!("quotas/org/tenants/{tenant}")).await["condition"]["reasons"][0].clone()
}

#[tokio::test]
async fn budget_that_refuses_a_maximum_cost_is_spent_until_it_has_room() {
    let node = family().await;
    spend(&node, "big", Some("a"), 4).await;
    permit(
        &node,
        "p",
        "big",
        json!({"tenant": "a", "cost_max": {"microusd": 7_000_000}}),
    )
    .await;
    assert_eq!(first_reason(&node, "a").await["state"], "spent");
    ok(node.post("/v1/jobs/p/cancel", json!({})).await);
    let message = "the monthly budget of tenant \"a\" of quota \"org\" has $6 of $10 left, \
                   but a request needed $7";
    assert_fields(
        &first_reason(&node, "a").await,
        &json!({"state": "spent", "message": message}),
    );
    ok(node
        .post(
            "/v1/quotas/org/credits",
            json!({"tenant": "a", "rates": dollars(1)}),
        )
        .await);
    assert_ne!(first_reason(&node, "a").await["state"], "spent");
}

#[tokio::test]
async fn request_above_a_whole_budget_shows_until_other_work_passes() {
    let node = family().await;
    let job = json!({"quota": "big", "tenant": "a", "cost_max": {"microusd": 11_000_000}});
    let rejected = node.post("/v1/jobs", job).await.json();
    assert!(
        rejected["detail"]
            .to_string()
            .contains("($11), expected at most 10000000 ($10)"),
        "{rejected}"
    );
    assert_fields(
        &first_reason(&node, "a").await,
        &json!({"code": "too_costly", "quota": "org", "tenant": "a"}),
    );
    ok(node
        .post("/v1/quotas/big/take", json!({"tenant": "a"}))
        .await);
    assert_eq!(first_reason(&node, "a").await, Value::Null);
}

#[tokio::test]
async fn tenant_of_a_parent_shows_the_pause_of_a_child_that_it_uses() {
    let node = family().await;
    ok(node
        .post("/v1/quotas/big/backoff", json!({"for_s": 600}))
        .await);
    assert_eq!(
        node.post("/v1/quotas/big/take", cost(Some("a"), 1))
            .await
            .status,
        429
    );
    let org = node
        .until("/v1/quotas/org", |it| it["usage"]["recent_denials"] == 1)
        .await;
    assert_eq!(org["usage"]["condition"]["state"], "at_limit");
    assert_fields(
        &first_reason(&node, "a").await,
        &json!({"state": "paused", "quota": "big"}),
    );
    assert_eq!(first_reason(&node, "b").await, Value::Null);
}

#[tokio::test]
async fn spending_takes_any_range() {
    let node = family().await;
    spend(&node, "big", None, 1).await;
    for (query, starts) in [
        ("since=1970-01-01T00:00:00Z&until=9999-12-31T23:59:59Z", 1),
        ("since=9999-01-01T00:00:00Z", 0),
        ("until=1970-01-01T00:00:01Z", 0),
        ("month=2020-01", 0),
    ] {
        assert_eq!(
            get(&node, &format!("quotas/org/spending?{query}")).await["total"]["starts"],
            starts,
            "{query}"
        );
    }
}

#[tokio::test]
async fn assigned_tenants_are_listed_without_the_others() {
    let node = family().await;
    spend(&node, "big", Some("a"), 1).await;
    for (tenant, body) in [
        ("b", json!({"plan": "gold"})),
        ("c", json!({"starts_on": 5})),
    ] {
        ok(node
            .put(&format!("/v1/quotas/org/tenants/{tenant}"), body)
            .await);
    }
    let first = get(&node, "quotas/org/tenants?sort=assigned&limit=1").await;
    assert_fields(&first["items"][0], &json!({"tenant": "b", "plan": "gold"}));
    let second = get(&node, "quotas/org/tenants?sort=assigned&after=b").await;
    assert_fields(&second["items"][0], &json!({"tenant": "c", "starts_on": 5}));
    let of_pool = node.get("/v1/pools/cap:org/tenants?sort=assigned").await;
    assert_eq!(of_pool.json()["field"], "sort");
}
