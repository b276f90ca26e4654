//! `POST /v1/servers/{id}/register`.

use serde_json::json;

use super::{ROOT, secured};

const REGISTER: &str = "POST /v1/servers/w1/register";

#[tokio::test]
async fn registration_keeps_what_an_admin_has_set_and_warns() {
    let node = secured().await;
    let key = node.create_key("w", json!({"role": "worker"})).await;
    node.expect(200, ROOT, "PUT /v1/events/sync", json!({}))
        .await;
    let body = json!({"groups": ["a"], "max_jobs": 4, "events": ["sync"]});
    let first = node.expect(200, &key, REGISTER, body.clone()).await;
    assert_eq!(first["server"]["events"], json!(["sync"]));
    assert_eq!(first["server"]["max_jobs"], 4);
    assert_eq!(first["warnings"], json!([]));

    let edit = json!({"groups": ["b"], "enabled": false});
    node.expect(200, ROOT, "PUT /v1/servers/w1", edit).await;
    let body = json!({"groups": ["a"], "events": ["sync", "snyc"], "enabled": true});
    let second = node.expect(200, &key, REGISTER, body).await;
    assert_eq!(second["server"]["enabled"], false);
    let warnings = json!([
        "worker w1 is disabled and gets no jobs until `fermata workers enable`",
        "an admin has set the groups of worker w1; it has [\"b\"]",
        "event \"snyc\" does not exist yet; check its spelling",
    ]);
    assert_eq!(second["warnings"], warnings);
}

#[tokio::test]
async fn bound_key_replaces_only_a_generated_id() {
    let node = secured().await;
    let bound = json!({"role": "worker", "server": "mine"});
    let key = node.create_key("w", bound).await;
    node.expect(403, &key, REGISTER, json!({})).await;
    let generated = json!({"generated_id": true});
    let registered = node.expect(200, &key, REGISTER, generated).await;
    assert_eq!(registered["server"]["id"], "mine");
}

#[tokio::test]
async fn registration_never_undoes_a_concurrent_disable() {
    let node = secured().await;
    let key = node.create_key("w", json!({"role": "worker"})).await;
    for _ in 0..20 {
        node.expect(200, ROOT, "PUT /v1/servers/w1", json!({}))
            .await;
        let disable = node.expect(200, ROOT, "PUT /v1/servers/w1", json!({"enabled": false}));
        tokio::join!(disable, node.expect(200, &key, REGISTER, json!({})));
        let stored = node
            .expect(200, ROOT, "GET /v1/servers/w1", json!({}))
            .await;
        assert_eq!(stored["enabled"], false);
    }
}
