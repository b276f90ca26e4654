//! What a bound key reads by default, and which names a node without keys responds to (S230).

use http::Method;
use serde_json::json;

use super::{ROOT, secured};
use crate::harness;

#[tokio::test]
async fn bound_key_reads_its_quota_and_tenants_but_no_other_work() {
    let node = secured().await;
    for request in [
        "PUT /v1/quotas/crm",
        "PUT /v1/quotas/other",
        "PUT /v1/events/payroll",
    ] {
        node.expect(200, ROOT, request, json!({})).await;
    }
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "secret", "event": "payroll"}),
    )
    .await;
    let mut key = json!({"role": "submitter", "capacity_keys": ["crm"]});
    let shop = node.create_key("shop", key.clone()).await;
    key["read"] = "all".into();
    let all = node.create_key("all", key).await;
    node.expect(
        201,
        &shop,
        "POST /v1/jobs",
        json!({"id": "own", "quota": "crm"}),
    )
    .await;
    for (path, status) in [
        ("jobs/own", 200),
        ("quotas/crm", 200),
        ("quotas/crm/tenants/acme", 200),
        ("jobs/secret", 404),
        ("events/payroll", 404),
        ("quotas/other", 404),
        ("quotas/other/tenants/acme", 404),
    ] {
        node.expect(status, &shop, &format!("GET /v1/{path}"), json!({}))
            .await;
        node.expect(200, &all, &format!("GET /v1/{path}"), json!({}))
            .await;
    }
    assert_eq!(
        node.expect(200, &shop, "GET /v1/session", json!({})).await["read"],
        "bound"
    );
}

#[tokio::test]
async fn key_with_an_event_and_a_quota_submits_the_events_of_both() {
    let node = secured().await;
    for (request, body) in [
        ("PUT /v1/quotas/crm", json!({})),
        ("PUT /v1/events/chat", json!({})),
        ("PUT /v1/events/payroll", json!({})),
        ("PUT /v1/events/sync", json!({"quota": "crm"})),
    ] {
        node.expect(200, ROOT, request, body).await;
    }
    let bindings = json!({"role": "submitter", "capacity_keys": ["crm"], "events": ["chat"]});
    let key = node.create_key("shop", bindings).await;
    for (event, status) in [("chat", 201), ("sync", 201), ("payroll", 404)] {
        let job_request = json!({"event": event, "executor": "caller"});
        node.expect(status, &key, "POST /v1/jobs", job_request)
            .await;
    }
    let events = node.expect(200, &key, "GET /v1/events", json!({})).await;
    let ids = events["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["id"]);
    assert_eq!(Vec::from_iter(ids), ["chat", "sync"]);
}

#[tokio::test]
async fn node_without_keys_responds_only_to_its_own_names() {
    let node = harness::single_node().await;
    for path in ["/v1/jobs", "/v1/backup", "/metrics"] {
        for (host, status) in [
            ("other.example", 403),
            ("127.0.0.1.other.example:7400", 403),
            ("LOCALHOST:7400", 200),
            ("192.0.2.7", 200),
            ("[::1]:7400", 200),
            ("[::1]", 200),
        ] {
            let response = node
                .json(Method::GET, path, &[("host", host)], json!({}))
                .await;
            assert_eq!(response.status, status, "{host}{path}");
            if status == 403 {
                assert!(
                    response.json()["detail"]
                        .to_string()
                        .contains("--public-url")
                );
            }
        }
    }
    let node = secured().await;
    let headers = [
        ("host", "other.example"),
        ("authorization", &format!("Bearer {ROOT}")),
    ];
    assert_eq!(
        node.json(Method::GET, "/v1/jobs", &headers, json!({}))
            .await
            .status,
        200
    );
}
