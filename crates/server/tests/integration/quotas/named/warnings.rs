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
            &[],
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
    let replaces = ["replaces_override"];
    for (count, expected) in [(200, ["below_usage"]), (0, replaces), (400, replaces)] {
        let overridden = node
            .post("/v1/quotas/org/overrides", json!({"rates": dollars(count)}))
            .await;
        assert_eq!(codes(&overridden.json()["warnings"]), expected, "{count}");
    }
}

async fn edit(node: &Node, name: &str, quota: Value) -> Value {
    let response = node.put(&format!("/v1/quotas/{name}"), quota).await;
    assert_eq!(response.status, 200, "{response:?}");
    response.json()["usage"]["warnings"].take()
}

#[tokio::test]
async fn lower_tenant_budget_names_the_tenants_that_it_stops() {
    let node = family().await;
    ok(node
        .put("/v1/quotas/org/tenants/rich", json!({"plan": "gold"}))
        .await);
    for (tenant, spent) in [("low", 2), ("high", 8), ("rich", 50)] {
        spend(&node, "big", Some(tenant), spent).await;
    }
    for (usual, gold, stopped) in [(5, 100, Some("high")), (5, 40, Some("rich")), (6, 40, None)] {
        let quota = json!({"per_tenant": {"rates": dollars(usual)}, "plans": {"gold": {"rates": dollars(gold)}}});
        let warnings = edit(&node, "org", quota).await;
        assert_eq!(codes(&warnings), stopped.map(|_| "below_usage").as_slice());
        assert!(stopped.is_none_or(|tenant| warnings.to_string().contains(tenant)));
    }
    // A new budget starts with what was spent.
    let quota = json!({"parents": ["org"], "per_tenant": {"rates": dollars(5)}});
    assert_eq!(codes(&edit(&node, "big", quota).await), ["below_usage"; 2]);
}

#[tokio::test]
async fn edits_warn_about_limits_that_end_or_are_hidden() {
    let node = family().await;
    let rates =
        |count, per_seconds| json!({"rates": [{"count": count, "per_seconds": per_seconds}]});
    edit(&node, "api", rates(5, 60)).await;
    ok(node.post("/v1/quotas/api/overrides", rates(0, 60)).await);
    for (name, quota, expected) in [
        ("api", rates(9, 60), &["overridden"][..]),
        ("api", rates(9, 30), &["override_ends"]),
        ("api", json!({"units": ["usd"]}), &["similar_unit"]),
        ("small", json!({"parents": ["big"], "queue": 500}), &[]),
        (
            "big",
            json!({"parents": ["org"], "queue": 499}),
            &["parent_queue"],
        ),
        (
            "small",
            json!({"parents": ["big"], "queue": 600}),
            &["parent_queue"],
        ),
        ("small", json!({}), &["leaves_parent"]),
    ] {
        assert_eq!(
            codes(&edit(&node, name, quota.clone()).await),
            expected,
            "{quota}"
        );
    }
}

#[tokio::test]
async fn check_rejects_invalid_plan_changes() {
    let node = family().await;
    let too_many = vec![json!({"tenant": "acme"}); 1_001];
    for assignments in [
        json!([{"tenant": "acme", "plan": "tin"}]),
        json!([{"tenant": ""}]),
        json!(too_many),
    ] {
        let body = json!({"quota": {}, "assignments": assignments});
        let response = node.post("/v1/quotas/big/check", body).await;
        assert_eq!(response.status, 400);
        assert_eq!(response.json()["field"], "assignments");
    }
}

#[tokio::test]
async fn changes_of_plan_find_an_oversized_job_behind_larger_backlogs() {
    let limits =
        |count| json!({"rates": [{"unit": "tokens", "count": count, "per_seconds": 3600}]});
    let quota = json!({"max": 1, "per_tenant": limits(10), "plans": {"gold": limits(100)}});
    let node = node_with(quota.clone()).await;
    let acme = format!("{QUOTA}/tenants/acme");
    ok(node.put(&acme, json!({"plan": "gold"})).await);
    let others = (0..140).map(|job| (format!("t{}", job / 2), 1));
    for (tenant, cost) in others.chain([("acme".to_owned(), 50)]) {
        let job = json!({"quota": "llm", "tenant": tenant, "executor": "caller", "cost": {"tokens": cost}});
        assert_eq!(node.post("/v1/jobs", job).await.status, 201);
    }

    let edit = json!({"quota": quota, "assignments": [{"tenant": "acme"}]});
    let checked = node.post(&format!("{QUOTA}/check"), edit).await.json();
    assert_eq!(codes(&checked["warnings"]), ["oversized_job"]);
    let prefer = [("prefer", "return=representation")];
    let removed = node.send(Method::DELETE, &acme, &prefer, "").await.json();
    assert_eq!(removed["warnings"], checked["warnings"]);
    assert_eq!(node.send(Method::DELETE, &acme, &[], "").await.status, 204);
}

#[tokio::test]
async fn misspelt_unit_that_is_accepted_gives_a_warning() {
    let node = family().await;
    for (unit, count) in [("microusd", 0), ("microsud", 1)] {
        let permit = json!({"quota": "big", "executor": "caller", "cost_max": {unit: 5}});
        let submitted = node.post("/v1/jobs", permit).await;
        let charge = json!({"usage_id": unit, "cost": {unit: 5}});
        let charged = node.post("/v1/quotas/big/charge", charge).await;
        assert_eq!([submitted.status, charged.status], [201, 200]);
        for body in [submitted.json(), charged.json()] {
            assert_eq!(
                body["warnings"].to_string().matches(unit).count(),
                count,
                "{body}"
            );
        }
    }
}

#[tokio::test]
async fn unit_beyond_the_ledgers_room_warns_and_makes_reports_incomplete() {
    let node = node().await;
    let incomplete = async || {
        let by_quota = get(&node, "quotas/llm/spending").await;
        let history = get(&node, "usage/cap:llm?step=day").await;
        [by_quota, history].map(|report| report["incomplete"].to_string().contains("ledger_full"))
    };
    let mut revision = Value::Null;
    // With `requests`, four rounds use all 57 columns.
    for round in 0..5 {
        let units = Vec::from_iter((0..14).map(|number| format!("u{round}x{number}")));
        let quota = json!({"units": units, "revision": revision});
        let mut stored = node.put(QUOTA, quota).await.json();
        revision = stored["revision"].take();
        let expected = vec!["too_many_units"; if round == 4 { 14 } else { 0 }];
        assert_eq!(codes(&stored["usage"]["warnings"]), expected, "{stored}");
        let cost = Value::from_iter(units.into_iter().map(|unit| (unit, 1)));
        ok(node
            .post("/v1/quotas/llm/charge", json!({"cost": cost}))
            .await);
        assert_eq!(incomplete().await, [round == 4; 2]);
    }
}

#[tokio::test]
async fn usage_that_was_reset_or_is_counted_already_gives_no_warning() {
    let node = family().await;
    spend(&node, "big", None, 300).await;
    edit(&node, "org", json!({"rates": dollars(400)})).await;
    edit(&node, "big", json!({"rates": dollars(800)})).await;
    let rejoined = json!({"parents": ["org"], "rates": dollars(800)});
    assert_eq!(edit(&node, "big", rejoined).await, Value::Null);

    let month = json!({"rates": [{"unit": "microusd", "period": "month"}]});
    ok(node.post("/v1/quotas/org/reset", month).await);
    let day = json!({"rates": [{"unit": "microusd", "count": 100_000_000, "period": "day"}]});
    assert_eq!(edit(&node, "org", day).await, Value::Null);
}
