//! Which requests hold their IDs beyond `retention_s` (S220).

use http::Method;
use serde_json::{Value, json};

use crate::harness::{self, Node};

const GENERATED: (&str, &str) = ("prefer", "generated-ids");

/// A node on which other IDs are free after a second.
async fn node() -> Node {
    let node = harness::single_node().await;
    node.call(200, "PUT /v1/settings", json!({"retention_s": 1}))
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
    let forms: [&dyn Fn(&str) -> _; 3] = [&alone, &listed, &batched];
    // Returns the state of the job that the ID then stands for.
    let submit = async |form: usize, kind: &str, headers: &[(&str, &str)]| {
        let id = format!("{kind}-{form}");
        let (path, body) = forms[form](&id);
        node.json(Method::POST, path, headers, body).await;
        node.get(&format!("/v1/jobs/{id}")).await.json()["state"].clone()
    };
    for form in 0..forms.len() {
        for (kind, headers) in [("chosen", &[][..]), ("generated", &[GENERATED])] {
            assert_eq!(submit(form, kind, headers).await, "queued");
            post(
                &node,
                &format!("/v1/jobs/{kind}-{form}/cancel"),
                &[],
                json!({}),
            )
            .await;
        }
    }
    for form in 0..forms.len() {
        let is_new =
            async || (submit(form, "generated", &[GENERATED]).await == "queued").then_some(());
        harness::until("the generated ID to be free", is_new).await;
        assert_eq!(submit(form, "chosen", &[]).await, "aborted");
    }
}

#[tokio::test]
async fn charge_counts_once_unless_its_key_was_generated() {
    let node = node().await;
    let charge = async |headers: &[(&str, &str)]| {
        post(&node, "/v1/quotas/q/charge", headers, json!({})).await;
        node.get("/v1/pools/cap:q/impact").await.json()["used"].clone()
    };
    let chosen = [("idempotency-key", "order-1041")];
    let generated = [("idempotency-key", "8f3a"), GENERATED];
    assert_eq!(charge(&chosen).await, 1);
    let counts_again = async || (charge(&generated).await == 3).then_some(());
    harness::until("the generated key to be free", counts_again).await;
    assert_eq!(charge(&chosen).await, 3);
}
