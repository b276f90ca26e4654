//! Backfilling, turns by cost and full queues (S84, S92, S95).

use super::*;

const WAITING_TAKE: &str = "/v1/quotas/llm/take?timeout_s=25";

fn job(tenant: &str, cost: u64) -> Value {
    json!({"executor": "caller", "quota": "llm", "confirm": true, "lease_s": 600,
           "tenant": tenant, "cost": {"tokens": cost}})
}

fn take(tenant: &str, cost: u64) -> Value {
    json!({"tenant": tenant, "cost": {"tokens": cost}})
}

fn hourly_tokens(count: u64) -> Value {
    json!({"rates": [{"unit": "tokens", "count": count, "per_seconds": 3600}]})
}

async fn state_after_submission(node: &Node, tenant: &str, cost: u64) -> Value {
    ok(node.post("/v1/jobs", job(tenant, cost)).await)["state"].take()
}

/// A quota without tokens left, and with a queued job for each of `tenants`.
async fn exhausted(queue: u64, per_tenant: Value, tenants: &[&str]) -> Node {
    let mut quota = hourly_tokens(10);
    (quota["queue"], quota["per_tenant"]) = (json!(queue), per_tenant);
    let node = node_with(quota).await;
    ok(node.post("/v1/quotas/llm/charge", tokens(10)).await);
    for tenant in tenants {
        assert_eq!(state_after_submission(&node, tenant, 1).await, "queued");
    }
    node
}

/// Asserts that single and batched submissions and a waiting take fail with this cause and `field`.
async fn assert_no_room(node: &Node, tenant: &str, cause: &str, field: Option<&str>) {
    let submitted = node.post("/v1/jobs", job(tenant, 1)).await.json();
    let batch = json!({"jobs": [job(tenant, 1)]});
    let item = ok(node.post("/v1/jobs", batch).await)["results"][0]["problem"].take();
    let requests = json!({"requests": [{"path": "/v1/jobs", "body": job(tenant, 1)}]});
    let combined = ok(node.post("/v1/batch", requests).await)["responses"][0]["body"].take();
    let taken = node.post(WAITING_TAKE, take(tenant, 1)).await.json();
    let problems = [
        (submitted, ""),
        (item, "jobs[0]."),
        (combined, ""),
        (taken, ""),
    ];
    for (problem, prefix) in problems {
        assert_fields(&problem, &json!({"status": 429, "code": "queue_full"}));
        let detail = problem["detail"].as_str().expect("a detail");
        assert!(detail.ends_with(cause), "{detail}");
        let field = field.map(|name| format!("{prefix}{name}"));
        assert_eq!(problem["field"], json!(field), "{detail}");
    }
}

#[tokio::test]
async fn a_full_queue_names_the_tenant_that_fills_it() {
    let node = exhausted(4, json!({}), &["a", "b", "b", "b"]).await;
    let cause = "the queue of quota \"llm\" is full, and tenant \"b\" has 3 of the 4 queued; \
                 set per_tenant.queue to leave room for other tenants";
    assert_no_room(&node, "c", cause, None).await;

    // This take does not ask for a place in the queue.
    let denied = node.post("/v1/quotas/llm/take", take("c", 1)).await;
    assert_says(&denied.json()["detail"], "has used all 10 tokens");
}

#[tokio::test]
async fn a_tenant_queue_limit_leaves_room_for_others() {
    let node = exhausted(3, json!({"queue": 2}), &["a", "a"]).await;
    let own = "tenant \"a\" is at per_tenant.queue 2 of quota \"llm\"";
    assert_no_room(&node, "a", own, Some("tenant")).await;
    assert_eq!(state_after_submission(&node, "b", 1).await, "queued");
    let shared = "tenant \"a\" has 2 of the 3 queued; \
                  lower per_tenant.queue to leave room for other tenants";
    assert_no_room(&node, "c", shared, None).await;
}

#[tokio::test]
async fn small_jobs_and_takes_pass_a_large_job_that_they_cannot_delay() {
    let node = node_with(hourly_tokens(1_000_000)).await;
    assert_eq!(state_after_submission(&node, "a", 550_000).await, "active");
    // The priority keeps it ahead of tenants that have been charged less.
    let mut large = job("a", 500_000);
    large["priority"] = json!(1);
    assert_eq!(ok(submit(&node, "large", large).await)["state"], "queued");

    assert_eq!(state_after_submission(&node, "b", 10).await, "active");
    ok(node.post("/v1/quotas/llm/take", take("c", 10)).await);
    assert_eq!(used(&node).await, json!([550_020]));
    assert_eq!(get(&node, "jobs/large").await["state"], "queued");
}

#[tokio::test]
async fn backlogged_tenants_share_tokens_equally() {
    let node = node_with(hourly_tokens(20_000)).await;
    let backoff = "/v1/windows/cap:llm/backoff";
    ok(node.post(backoff, json!({"for_s": 600})).await);
    for (tenant, cost, count) in [("large", 5_000, 5), ("small", 100, 200)] {
        let batch = json!({"jobs": vec![job(tenant, cost); count]});
        ok(node.post("/v1/jobs", batch).await);
    }
    assert_eq!(node.delete(backoff).await.status, 204);

    let tenants = get(&node, "quotas/llm/tenants").await["items"].take();
    assert_fields(&tenants[0], &json!({"tenant": "large", "running": 2}));
    assert_fields(&tenants[1], &json!({"tenant": "small", "running": 100}));
}
