//! Quotas in explanations, pools, windows, the stream and metrics.

use super::*;

const TOKENS: &str = "quota:llm/tokens/3600s";
const TOKENS_PATH: &str = "quota:llm%2Ftokens%2F3600s";

fn per_tenant() -> Value {
    let mut quota = llm();
    quota["per_tenant"] = json!({"max": 1, "rates": [{"count": 5, "period": "month"}]});
    quota
}

fn job(tenant: &str) -> Value {
    json!({"quota": "llm", "tenant": tenant, "cost": {"tokens": 100}, "queue_timeout_s": 600})
}

fn gate<'a>(why: &'a Value, field: &str, value: &str) -> &'a Value {
    let mut gates = why["gates"].as_array().expect("gates").iter();
    gates.find(|gate| gate[field] == value).expect("the gate")
}

#[tokio::test]
async fn a_tenant_at_its_max_is_explained() {
    let node = node_with(per_tenant()).await;
    for (id, tenant, state) in [
        ("a1", "a", "starting"),
        ("a2", "a", "queued"),
        ("b1", "b", "starting"),
    ] {
        assert_eq!(ok(submit(&node, id, job(tenant)).await)["state"], state);
    }
    let why = get(&node, "jobs/a2/why").await;
    assert_eq!(why["quota"], "llm");
    assert!(why["times_out_at"].is_string(), "{why}");
    let slot = json!({"gate": "slot", "tenant": "a", "running": 1, "amount": 1, "open": false, "waited_for": true});
    assert_fields(&why["gates"][0], &slot);
    let monthly = json!({"tenant": "a", "unit": "requests", "period": "month"});
    assert_fields(gate(&why, "id", "quota:llm/requests/month/a"), &monthly);
    assert_fields(
        gate(&why, "id", TOKENS),
        &json!({"unit": "tokens", "cost": 100}),
    );

    let waits = json!({"waits_for": {"gate": "slot"}, "waits_for_tenant_slot": true});
    assert_fields(&get(&node, "pools/cap:llm").await, &waits);
    assert_fields(
        &get(&node, "pools/cap:llm/tenants").await["items"][0],
        &waits,
    );
    let page = get(&node, "quotas/llm/tenants?limit=1").await;
    assert_fields(
        &page["items"][0],
        &json!({"tenant": "a", "running": 1, "queued": 1}),
    );
    assert_eq!(page["items"][0]["rates"][0]["used"], 1);
    assert_eq!(page["after"], "a");
    assert_eq!(
        get(&node, "quotas/llm/tenants?after=a").await["items"][0]["tenant"],
        "b"
    );
}

#[tokio::test]
async fn the_reserve_and_an_oversized_cost_are_explained() {
    let mut quota = llm();
    (quota["max"], quota["reserve_percent"]) = (json!(10), json!(20));
    let node = node_with(quota.clone()).await;
    ok(node.post("/v1/quotas/llm/take", tokens(500)).await);
    let batch = json!({"cost": {"tokens": 400}, "priority": -1});
    let denied = node.post("/v1/quotas/llm/take", batch.clone()).await;
    assert_says(&denied.json(), "a negative priority must leave 200");

    let mut job = batch;
    (job["quota"], job["executor"]) = (json!("llm"), json!("caller"));
    let why = ok(node.post("/v1/jobs?dry_run=true", job.clone()).await);
    assert_eq!(gate(&why, "gate", "slot")["reserve"], 2);
    assert_fields(
        gate(&why, "id", TOKENS),
        &json!({"reserve": 200, "open": false, "oversized": null}),
    );

    ok(submit(&node, "j", job).await);
    quota["rates"][1]["count"] = json!(450);
    ok(node.put(QUOTA, quota).await);
    assert_eq!(
        gate(&get(&node, "jobs/j/why").await, "id", TOKENS)["oversized"],
        true
    );
}

#[tokio::test]
async fn an_idle_quota_is_in_use_for_an_override() {
    let node = node_with(llm()).await;
    for (id, unit) in [("cap:llm", "requests"), (TOKENS_PATH, "tokens")] {
        let impact = json!({"in_use": true, "has_rate": true, "quota": "llm", "unit": unit});
        assert_fields(&get(&node, &format!("pools/{id}/impact")).await, &impact);
    }
    for id in ["cap:lim", "quota:llm%2Ftokens%2Fday"] {
        let impact = json!({"in_use": false, "suggestion": "cap:llm"});
        assert_fields(&get(&node, &format!("pools/{id}/impact")).await, &impact);
    }
}

#[tokio::test]
async fn rows_and_metrics_have_each_rate_but_no_tenant() {
    let options = Options {
        metrics_pools: 10,
        ..Options::default()
    };
    let node = Node::configured(1, Start::Bootstrap, options).await;
    ok(node.put(QUOTA, per_tenant()).await);
    let mut body = job("acme");
    body["confirm"] = json!(true);
    ok(submit(&node, "j", body).await);

    let label = json!({"id": TOKENS, "quota": "llm", "unit": "tokens"});
    assert_fields(&get(&node, &format!("windows/{TOKENS_PATH}")).await, &label);
    let event = crate::stream::first(&node, "pools", "").await;
    assert_eq!(event["total"], 2, "{event}");
    assert_fields(&event["rows"][1], &label);

    let metrics = harness::until("the confirmed start's wait", || async {
        let text = String::from_utf8_lossy(&node.get("/metrics").await.bytes).into_owned();
        text.contains("fermata_job_wait_seconds_count 1\n")
            .then_some(text)
    })
    .await;
    let series = format!("fermata_pool_rate_used{{pool=\"{TOKENS}\"}} 100\n");
    assert!(
        metrics.contains(&series) && !metrics.contains("acme"),
        "{metrics}"
    );
}
