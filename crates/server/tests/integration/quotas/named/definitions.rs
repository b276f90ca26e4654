//! Defining and deleting quotas.

use super::*;

#[tokio::test]
async fn a_quota_round_trips_with_defaults_and_revisions() {
    let node = node().await;
    let path = "/v1/quotas/a%2Fb";
    let body = json!({"max": 2, "per_tenant": {"max": 1}, "rates": [
        {"count": 5, "per_seconds": 60}, {"unit": "tokens", "count": 9, "period": "month"}]});
    let created = node.put(path, body).await;
    let etag = created.header("etag").expect("an ETag").to_owned();
    let created = ok(created);
    let rates = json!([
        {"unit": "requests", "count": 5, "per_seconds": 60, "style": "sliding"},
        {"unit": "tokens", "count": 9, "period": "month", "time_zone": "UTC"}]);
    let expected = json!({"name": "a/b", "pool": "cap:a/b", "max": 2, "queue": 10_000,
        "rates": rates, "per_tenant": {"max": 1, "rates": []}, "reserve_percent": 0});
    assert_fields(&created, &expected);
    let usage = json!({"window": "quota:a%2Fb/tokens/month", "used": 0, "remaining": 9});
    assert_fields(&created["usage"]["rates"][1], &usage);
    assert_fields(&get(&node, "quotas").await["items"][0], &expected);

    let mut edited = created.clone();
    edited["max"] = json!(3);
    assert_eq!(ok(node.put(path, edited).await)["max"], 3);
    assert_eq!(node.put(path, created).await.status, 412);
    for header in [("if-match", &*etag), ("if-none-match", "*")] {
        assert_eq!(
            node.json(Method::PUT, path, &[header], json!({}))
                .await
                .status,
            412
        );
    }
    assert_eq!(node.delete(path).await.status, 204);
    assert_eq!(
        node.get(path).await.outcome(),
        (404, "unknown_pool".to_owned())
    );

    let audit = get(&node, "audit?values=true").await;
    let record =
        json!({"action": "put_settings", "target": "quota:a/b", "operation": "delete_quota"});
    assert_fields(&audit["items"][0], &record);
    let record = json!({"operation": "put_quota", "before": {"max": 2}, "after": {"max": 3}});
    assert_fields(&audit["items"][1], &record);
    assert_eq!(audit["items"][2]["after"]["rates"], rates);
}

#[tokio::test]
async fn an_invalid_quota_names_its_field_and_changes_nothing() {
    let node = node().await;
    for (rate, field) in [
        (json!({}), "per_seconds"),
        (json!({"per_seconds": 0}), "per_seconds"),
        (json!({"per_seconds": 1, "period": "day"}), "per_seconds"),
        (json!({"per_seconds": 1, "time_zone": "UTC"}), "time_zone"),
        (json!({"per_seconds": 1, "unit": "Tokens"}), "unit"),
        (json!({"per_seconds": 1, "burst": 1}), "burst"),
        (json!({"period": "year"}), "period"),
        (json!({"period": "day", "style": "fixed"}), "style"),
        (
            json!({"period": "day", "time_zone": "Mars/Olympus"}),
            "time_zone",
        ),
    ] {
        let mut rates = json!({"rates": [rate]});
        rates["rates"][0]["count"] = json!(1);
        let response = node.put(QUOTA, json!({"per_tenant": rates})).await;
        assert_invalid(&response, &format!("per_tenant.rates[0].{field}"));
        assert_invalid(&node.put(QUOTA, rates).await, &format!("rates[0].{field}"));
    }
    let daily = json!({"count": 1, "period": "day"});
    for (body, field) in [
        (json!({"name": "other"}), "name"),
        (json!({"max": 0}), "max"),
        (json!({"maximum": 1}), "maximum"),
        (json!({"reserve_percent": 100}), "reserve_percent"),
        (json!({"rates": [daily, daily]}), "rates[1]"),
    ] {
        assert_invalid(&node.put(QUOTA, body).await, field);
    }
    assert_eq!(get(&node, "quotas").await["items"], json!([]));
}

#[tokio::test]
async fn an_unknown_quota_gets_the_closest_name() {
    let node = node_with(json!({})).await;
    ok(node.put("/v1/quotas/openai", json!({})).await);
    let job = json!({"quota": "opnai"});
    let workflow = json!({"type": "workflow", "nodes": [{"id": "a", "quota": "llm"}, {"id": "b", "quota": "opnai"}]});
    let batch = ok(node.post("/v1/jobs", json!({"jobs": [job]})).await);
    for (problem, field) in [
        (node.get("/v1/quotas/opnai").await.json(), "quota"),
        (node.get("/v1/quotas/opnai/tenants").await.json(), "quota"),
        (
            node.post("/v1/quotas/opnai/take", json!({})).await.json(),
            "quota",
        ),
        (node.post("/v1/jobs", job.clone()).await.json(), "quota"),
        (
            node.post("/v1/jobs?dry_run=true", job.clone()).await.json(),
            "quota",
        ),
        (batch["results"][0]["problem"].clone(), "jobs[0].quota"),
        (node.put("/v1/events/e", job).await.json(), "quota"),
        (
            node.put("/v1/events/e", workflow).await.json(),
            "nodes[1].quota",
        ),
    ] {
        let detail = "quota \"opnai\" not found; did you mean \"openai\"?";
        assert_fields(
            &problem,
            &json!({"status": 404, "field": field, "detail": detail}),
        );
    }
}

#[tokio::test]
async fn a_quota_in_use_is_not_deleted() {
    let node = node_with(json!({})).await;
    let event = json!({"quota": "llm", "queue_timeout_s": 60});
    let stored = ok(node.put("/v1/events/e", event.clone()).await);
    assert_fields(&stored, &event);
    assert_eq!(stored["limits"], json!([]));
    let workflow =
        json!({"type": "workflow", "nodes": [{"id": "n", "quota": "llm", "limits": []}]});
    assert_fields(
        &ok(node.put("/v1/events/w", workflow.clone()).await),
        &workflow,
    );
    assert_fields(&ok(submit(&node, "j", json!({"event": "e"})).await), &event);

    let detail = "quota \"llm\" is still in use by event \"e\", event \"w\", 1 unfinished job";
    assert_fields(
        &node.delete(QUOTA).await.json(),
        &json!({"code": "in_use", "detail": detail}),
    );
}
