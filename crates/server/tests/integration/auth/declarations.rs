//! What a key that may not edit a quota can declare of it, and whose tenant it may use (S224, S227).

use serde_json::json;

use super::{ROOT, secured};

#[tokio::test]
async fn submitter_records_its_numbers_but_cannot_lower_or_own_a_limit() {
    let node = secured().await;
    let key = node
        .create_key("app", json!({"role": "submitter", "capacity_keys": ["q"]}))
        .await;
    let (declare, max) = ("POST /v1/quotas/q/declare", |max: u64| json!({"max": max}));
    let missing = node.expect(403, &key, declare, max(10)).await;
    assert!(missing["detail"].to_string().contains("does not exist"));
    node.expect(200, ROOT, "PUT /v1/quotas/q", max(10)).await;
    node.expect(200, &key, declare, max(10)).await;
    for _ in 0..2 {
        let lower = node.expect(403, &key, declare, max(5)).await;
        assert!(
            lower["detail"]
                .to_string()
                .contains("has max 10, but the code declares 5")
        );
    }
    node.expect(200, ROOT, "PUT /v1/quotas/q", max(50)).await;
    assert_eq!(node.expect(200, &key, declare, max(10)).await["max"], 50);
    let defined = node
        .expect(200, ROOT, "POST /v1/quotas/q/define", json!({}))
        .await;
    assert_eq!(defined["max"], 50);
    node.expect(403, &key, "POST /v1/quotas/q/define", max(50))
        .await;
    node.expect(403, &key, "POST /v1/quotas/other/declare", max(50))
        .await;
}

#[tokio::test]
async fn inherited_tenant_yields_to_the_keys_unless_the_key_lists_it() {
    let node = secured().await;
    let rates = json!([{"count": 100, "period": "month"}]);
    node.expect(
        200,
        ROOT,
        "PUT /v1/quotas/q",
        json!({"per_tenant": {"rates": rates}}),
    )
    .await;
    node.expect(200, ROOT, "PUT /v1/events/e", json!({"tenant": "event"}))
        .await;
    let key = node
        .create_key(
            "app",
            json!({"role": "submitter", "tenants": ["own", "listed"]}),
        )
        .await;
    for (tenant, expected) in [("other", "own"), ("listed", "listed")] {
        let inherited = json!({"tenant": tenant, "tenant_inherited": true});
        for request in ["POST /v1/quotas/q/take", "POST /v1/quotas/q/charge"] {
            node.expect(200, &key, request, inherited.clone()).await;
        }
        let list = json!({"tenants": [tenant], "tenant_inherited": true});
        node.expect(200, &key, "POST /v1/quotas/q/take", list).await;
        let usage = node
            .expect(
                200,
                ROOT,
                &format!("GET /v1/quotas/q/tenants/{expected}"),
                json!({}),
            )
            .await;
        assert_eq!(usage["rates"][0]["used"], 3);
        let job = json!({"event": "e", "tenant": tenant, "tenant_inherited": true});
        assert_eq!(
            node.expect(201, &key, "POST /v1/jobs", job).await["tenant"],
            expected
        );
    }
}
