//! Which requests hold their IDs beyond `retention_s` (S220).

use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

const GENERATED: (&str, &str) = ("prefer", "generated-ids");

/// A node on which other IDs are free as soon as the next entry is applied.
async fn node() -> Node {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/settings", json!({"retention_s": 0}))
        .await;
    node.call(
        200,
        "PUT /v1/quotas/q",
        json!({"rates": [{"count": 100, "per_seconds": 604_800, "style": "sliding"}]}),
    )
    .await;
    node
}

async fn post(node: &Node, path: &str, headers: &[(&str, &str)], body: Value) -> Value {
    let response = node.json(Method::POST, path, headers, body).await;
    assert!(response.status < 300, "{}", response.json());
    response.json()
}

#[tokio::test]
async fn job_is_repeated_unless_its_id_was_generated() {
    let node = node().await;
    let alone = |id: &str| ("/v1/jobs", json!({"id": id}));
    let listed = |id: &str| ("/v1/jobs", json!({"jobs": [{"id": id}]}));
    let batched = |id: &str| {
        (
            "/v1/batch",
            json!({"requests": [{"path": "/v1/jobs", "body": {"id": id}}]}),
        )
    };
    let forms: [&dyn Fn(&str) -> (&'static str, Value); 3] = [&alone, &listed, &batched];
    for (number, form) in forms.into_iter().enumerate() {
        for (id, headers, state) in [
            ("chosen", &[][..], "aborted"),
            ("generated", &[GENERATED], "queued"),
        ] {
            let id = format!("{id}-{number}");
            let (path, body) = form(&id);
            post(&node, path, headers, body.clone()).await;
            post(&node, &format!("/v1/jobs/{id}/cancel"), &[], json!({})).await;
            node.json(Method::POST, path, headers, body).await;
            assert_eq!(
                node.get(&format!("/v1/jobs/{id}")).await.json()["state"],
                state,
                "{id}"
            );
        }
    }
}

#[tokio::test]
async fn charge_counts_once_unless_its_key_was_generated() {
    let node = node().await;
    let chosen = [("idempotency-key", "order-1041")];
    let generated = [("idempotency-key", "8f3a"), GENERATED];
    for (headers, used) in [(&chosen[..], 1), (&generated, 3)] {
        for _ in 0..2 {
            post(&node, "/v1/quotas/q/charge", headers, json!({})).await;
        }
        let quota = node.get("/v1/quotas/q").await.json();
        assert_eq!(quota["usage"]["rates"][0]["used"], used, "{quota}");
    }
}
