//! Each tenant pays for its own work, and only for work that could have begun (S221–S225).

use serde_json::{Value, json};

use crate::harness::{self, Node};

fn monthly(count: u64) -> Value {
    json!([{"unit": "tokens", "count": count, "period": "month"}])
}

async fn node(quotas: &[&str]) -> Node {
    let node = harness::single_node().await;
    for name in quotas {
        let quota = json!({"max": 1, "per_tenant": {"rates": monthly(1_000_000)}});
        node.call(200, &format!("PUT /v1/quotas/{name}"), quota)
            .await;
    }
    node
}

async fn used(node: &Node, quota: &str, tenant: &str) -> Value {
    let usage = node
        .get(&format!("/v1/quotas/{quota}/tenants/{tenant}"))
        .await;
    usage.json()["rates"][0]["used"].clone()
}

async fn permit(node: &Node, id: &str, tenant: &str, lease_s: u64) -> Value {
    let permit = json!({
        "id": id, "quota": "llm", "executor": "caller", "confirm_immediate": true,
        "tenant": tenant, "cost": {"tokens": 50_000}, "lease_s": lease_s,
    });
    node.call(201, "POST /v1/jobs", permit).await["state"].clone()
}

async fn complete(node: &Node, id: &str) {
    let request = format!("POST /v1/jobs/{id}/completed");
    node.call(200, &request, json!({"attempt": 1, "code": 0}))
        .await;
}

#[tokio::test]
async fn permit_that_waited_is_billed_only_if_its_caller_confirms_it() {
    let node = node(&["llm"]).await;
    assert_eq!(permit(&node, "first", "other", 600).await, "active");
    assert_eq!(permit(&node, "alive", "globex", 600).await, "queued");
    complete(&node, "first").await;
    assert_eq!(node.get("/v1/jobs/alive").await.json()["state"], "starting");
    let confirm = |attempt| json!({"path": "/v1/jobs/alive/started", "body": {"attempt": attempt}});
    let batch = json!({"requests": [confirm(2), confirm(1)]});
    let responses = &node.call(200, "POST /v1/batch", batch).await["responses"];
    assert_eq!(responses[0]["body"]["code"], "stale_attempt");
    assert_eq!(responses[1]["body"]["state"], "active");

    assert_eq!(permit(&node, "killed", "acme", 3).await, "queued");
    complete(&node, "alive").await;
    let ended = node
        .until("/v1/jobs/killed", |job| job["state"] == "aborted")
        .await;
    assert_eq!(ended["reason"], "lease_expired");
    assert_eq!(used(&node, "llm", "acme").await, 0);
    assert_eq!(used(&node, "llm", "globex").await, 50_000);
}

#[tokio::test]
async fn job_has_the_tenant_that_it_names_or_else_its_events_or_else_its_jobs() {
    let node = node(&[]).await;
    node.call(200, "PUT /v1/events/own", json!({"tenant": "event"}))
        .await;
    node.call(200, "PUT /v1/events/plain", json!({})).await;
    for (job, expected) in [
        (json!({"event": "own"}), json!("event")),
        (json!({"event": "own", "tenant": "named"}), json!("named")),
        (json!({"event": "own", "no_tenant": true}), Value::Null),
        (
            json!({"event": "own", "tenant": "job", "tenant_inherited": true}),
            json!("event"),
        ),
        (
            json!({"event": "plain", "tenant": "job", "tenant_inherited": true}),
            json!("job"),
        ),
        (json!({"event": "plain"}), Value::Null),
    ] {
        let alone = node.call(201, "POST /v1/jobs", job.clone()).await;
        let listed = node
            .call(200, "POST /v1/jobs", json!({"jobs": [job]}))
            .await;
        assert_eq!(alone["tenant"], expected, "{job}");
        assert_eq!(listed["results"][0]["job"]["tenant"], expected, "{job}");
    }
    node.call(
        400,
        "POST /v1/jobs",
        json!({"tenant": "a", "no_tenant": true}),
    )
    .await;
}

#[tokio::test]
async fn step_has_its_runs_tenant_or_else_its_events() {
    let node = node(&[]).await;
    node.call(200, "PUT /v1/events/own", json!({"tenant": "event"}))
        .await;
    let workflow =
        json!({"type": "workflow", "run": "cluster", "nodes": [{"id": "n", "event": "own"}]});
    node.call(200, "PUT /v1/events/flow", workflow).await;
    for (run, expected) in [
        (json!({"event": "flow"}), "event"),
        (json!({"event": "flow", "tenant": "run"}), "run"),
    ] {
        node.call(201, "POST /v1/jobs", run).await;
        let steps = format!("/v1/jobs?event=own&tenant={expected}");
        node.until(&steps, |page| page["items"][0].is_object())
            .await;
    }
}

#[tokio::test]
async fn dedup_key_joins_only_within_a_tenant() {
    let node = node(&[]).await;
    node.call(200, "PUT /v1/events/e", json!({})).await;
    let mut ids = Vec::new();
    for (id, tenant) in [
        ("a", json!("acme")),
        ("g", json!("globex")),
        ("n", Value::Null),
        ("again", json!("acme")),
    ] {
        let job = json!({"id": id, "event": "e", "dedup_key": "k", "tenant": tenant});
        ids.push(node.post("/v1/jobs", job).await.json()["id"].clone());
    }
    assert_eq!(ids, ["a", "g", "n", "a"]);
}

#[tokio::test]
async fn charges_that_share_a_usage_id_are_billed_as_named() {
    let node = node(&["llm", "sms"]).await;
    let charges = [
        ("llm", "a", 10),
        ("llm", "b", 20),
        ("sms", "c", 30),
        ("sms", "a", 40),
    ];
    for (quota, tenant, tokens) in charges.into_iter().chain(charges) {
        let charge = json!({"tenant": tenant, "usage_id": "order-1", "cost": {"tokens": tokens}});
        node.call(200, &format!("POST /v1/quotas/{quota}/charge"), charge)
            .await;
    }
    for (quota, tenant, tokens) in charges {
        assert_eq!(used(&node, quota, tenant).await, tokens, "{quota} {tenant}");
    }
}

#[tokio::test]
async fn deferred_usage_stays_with_the_tenant_whose_call_began_it() {
    let node = node(&["llm", "reads"]).await;
    for tenant in ["acme", "globex"] {
        permit(&node, tenant, tenant, 600).await;
        let completion = json!({"attempt": 1, "code": 0, "usage_id": "batch"});
        node.call(
            200,
            &format!("POST /v1/jobs/{tenant}/completed"),
            completion,
        )
        .await;
        assert_eq!(used(&node, "llm", tenant).await, 50_000);
    }
    let mut charge = json!({"tenant": "reader", "usage_id": "batch", "cost": {"tokens": 70}});
    let conflict = node
        .call(409, "POST /v1/quotas/reads/charge", charge.clone())
        .await;
    assert_eq!(conflict["field"], "usage_id");
    charge["if_known"] = true.into();
    node.call(200, "POST /v1/quotas/reads/charge", charge).await;
    assert_eq!(used(&node, "llm", "acme").await, 70);
    assert_eq!(used(&node, "llm", "globex").await, 50_000);
    assert_eq!(used(&node, "reads", "reader").await, 0);
}

#[tokio::test]
async fn reset_of_every_tenants_month_covers_plans_without_that_budget() {
    let node = node(&[]).await;
    let daily = json!([{"unit": "tokens", "count": 900, "period": "day"}]);
    let plans = json!({"free": {"none": ["tokens/month"]}, "daily": {"none": ["tokens/month"], "rates": daily}});
    let quota = json!({"per_tenant": {"rates": monthly(1_000)}, "plans": plans});
    node.call(200, "PUT /v1/quotas/llm", quota).await;
    for plan in ["free", "daily"] {
        node.call(
            200,
            &format!("PUT /v1/quotas/llm/tenants/{plan}"),
            json!({"plan": plan}),
        )
        .await;
        let charge = json!({"tenant": plan, "cost": {"tokens": 800}});
        node.call(200, "POST /v1/quotas/llm/charge", charge).await;
    }
    let month = json!({"rates": [{"unit": "tokens", "period": "month"}]});
    node.call(200, "POST /v1/quotas/llm/reset", month).await;
    assert_eq!(
        used(&node, "llm", "daily").await,
        800,
        "the day was not reset"
    );
    for tenant in ["free", "daily"] {
        node.call(
            200,
            &format!("PUT /v1/quotas/llm/tenants/{tenant}"),
            json!({"no_plan": true}),
        )
        .await;
        assert_eq!(used(&node, "llm", tenant).await, 0, "{tenant}");
    }
}

#[tokio::test]
async fn budgets_are_reset_only_by_name() {
    let node = node(&[]).await;
    let rates = json!([monthly(1_000)[0], {"count": 10, "per_seconds": 3_600}]);
    node.call(200, "PUT /v1/quotas/llm", json!({"rates": rates}))
        .await;
    for (path, spent) in [("/v1/windows", 100), ("/v1/windows/cap:llm", 200)] {
        node.call(
            200,
            "POST /v1/quotas/llm/charge",
            json!({"cost": {"tokens": 100}}),
        )
        .await;
        assert_eq!(node.delete(path).await.status, 204);
        let rates = &node.get("/v1/quotas/llm").await.json()["usage"]["rates"];
        assert_eq!([&rates[0]["used"], &rates[1]["used"]], [spent, 0], "{path}");
    }
    assert_eq!(
        node.delete("/v1/windows?keep_budgets=false").await.status,
        400
    );
}
