//! Creation, revocation and expiry (S58).

use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use tokio::time::timeout;

use super::*;
use crate::harness::{self, TIMEOUT};

#[tokio::test]
async fn a_key_is_shown_once_and_its_changes_are_audited() {
    let node = secured().await;
    let body = json!({"id": "ops", "role": "admin"});
    let created = node.expect(201, ROOT, "POST /v1/keys", body.clone()).await;
    let key = created["secret"].as_str().unwrap();
    node.expect(409, ROOT, "POST /v1/keys", body).await;
    let list = node.expect(200, key, "GET /v1/keys", json!({})).await;
    assert_eq!(list["items"][0]["owner"], "ops");
    node.expect(204, key, "DELETE /v1/keys/ops", json!({}))
        .await;
    node.expect(401, key, "GET /v1/keys", json!({})).await;
    node.expect(404, ROOT, "DELETE /v1/keys/ops", json!({}))
        .await;

    let audit = node
        .expect(200, ROOT, "GET /v1/audit?values=true", json!({}))
        .await;
    assert!(!format!("{list}{audit}").contains(key));
    let records = audit["items"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["target"] == "key:ops");
    let records: Value = records
        .map(|it| {
            json!([
                it["actor"],
                it["action"],
                it["operation"],
                it["after"]["role"]
            ])
        })
        .collect();
    let expected = json!([
        ["ops@127.0.0.1", "put_settings", "revoke_key", null],
        ["bootstrap@127.0.0.1", "put_settings", "create_key", "admin"],
    ]);
    assert_eq!(records, expected);
}

#[tokio::test]
async fn a_retry_succeeds_but_cannot_revive_a_revoked_key() {
    let node = secured().await;
    let body = json!({"id": "k", "role": "viewer", "secret": secret("k")});
    let first = node.expect(201, ROOT, "POST /v1/keys", body.clone()).await;
    assert_eq!(
        node.expect(201, ROOT, "POST /v1/keys", body.clone()).await,
        first
    );
    node.expect(204, ROOT, "DELETE /v1/keys/k", json!({})).await;
    assert_eq!(
        node.expect(400, ROOT, "POST /v1/keys", body).await["field"],
        "secret"
    );
}

#[tokio::test]
async fn an_invalid_key_is_rejected_with_its_field() {
    let node = secured().await;
    let taken = node.create_key("taken", json!({"role": "viewer"})).await;
    for (field, value) in [
        ("id", json!("bootstrap")),
        ("owner", json!("a b")),
        ("role", json!("root")),
        ("events", json!(["e"])),
        ("capacity_keys", json!(["k"])),
        ("server", json!("s")),
        ("limits", json!(true)),
        ("expires_at", json!("2020-01-01T00:00:00Z")),
        ("secret", json!("short")),
        ("secret", json!(taken)),
    ] {
        let mut body = json!({"id": "k", "role": "viewer", "read": "all"});
        body[field] = value;
        assert_eq!(
            node.expect(400, ROOT, "POST /v1/keys", body).await["field"],
            field
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_key_works_at_once_on_a_follower() {
    let nodes = pair(required(), required()).await;
    for round in 0..30 {
        let key = nodes[0]
            .create_key(&format!("k{round}"), json!({"role": "viewer"}))
            .await;
        nodes[1]
            .expect(200, &key, "GET /v1/stats?consistency=stale", json!({}))
            .await;
    }
}

const WAIT: &str = "GET /v1/jobs/j?wait=end&timeout_s=600";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_ends_long_polls_and_streams() {
    let nodes = pair(required(), required()).await;
    nodes[0]
        .expect(
            201,
            ROOT,
            "POST /v1/jobs",
            json!({"id": "j", "delay_s": 999}),
        )
        .await;
    nodes[0]
        .expect(
            200,
            ROOT,
            "PUT /v1/settings",
            json!({"server_timeout_s": 600}),
        )
        .await;
    for (id, node) in ["a", "b"].into_iter().zip(&nodes) {
        let key = node.create_key(id, json!({"role": "worker"})).await;
        node.expect(200, &key, &format!("PUT /v1/servers/{id}"), json!({}))
            .await;
        let poll = format!("POST /v1/servers/{id}/poll");
        let stream = http::Request::get(format!("{}/v1/stream", node.url))
            .header("authorization", format!("Bearer {key}"));
        let revoke = async {
            node.until_long_polls(2).await;
            let stream = harness::client()
                .request(stream.body(Body::empty()).unwrap())
                .await
                .unwrap();
            assert_eq!(stream.status(), 200);
            node.send_as(ROOT, &format!("DELETE /v1/keys/{id}"), json!({}))
                .await;
            let _ = timeout(TIMEOUT, stream.collect())
                .await
                .expect("the stream ends");
        };
        tokio::join!(
            node.expect(401, &key, WAIT, json!({})),
            node.expect(
                401,
                &key,
                &poll,
                json!({"incarnation": 1, "wait_ms": 20_000})
            ),
            revoke,
        );
    }
}

#[tokio::test]
async fn write_that_races_a_revocation_succeeds_or_gets_401() {
    let node = secured().await;
    node.expect(200, ROOT, "PUT /v1/quotas/q", json!({"max": 1}))
        .await;
    let item = json!({"path": "/v1/quotas/q/take", "idempotency_key": "take"});
    for id in ["a", "b", "c", "d"] {
        let key = node.create_key(id, json!({"role": "submitter"})).await;
        let revoke = format!("DELETE /v1/keys/{id}");
        let (_, request, batch) = tokio::join!(
            node.send_as(ROOT, &revoke, json!({})),
            node.send_as(&key, "POST /v1/jobs", json!({"delay_s": 999})),
            node.send_as(&key, "POST /v1/batch", json!({"requests": [item]})),
        );
        assert!(
            request.status == 201 || request.status == 401,
            "{request:?}"
        );
        let is_granted = batch.json()["responses"][0]["status"] == 200;
        assert!(is_granted || batch.status == 401, "{batch:?}");
    }
}

#[tokio::test]
async fn expiry_ends_a_long_poll() {
    let node = secured().await;
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "j", "delay_s": 999}),
    )
    .await;
    let at = node.replica.now().plus_s(3);
    let key = node
        .create_key("k", json!({"role": "viewer", "expires_at": at.to_string()}))
        .await;
    node.expect(401, &key, WAIT, json!({})).await;
    assert!(node.replica.now() >= at);
    node.expect(401, &key, "GET /v1/stats", json!({})).await;
    let list = node.expect(200, ROOT, "GET /v1/keys", json!({})).await;
    assert_eq!(list["items"][0]["expired"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_keys_get_503_after_the_limit_and_the_bootstrap_key_works() {
    const READ: &str = "GET /v1/stats?consistency=stale";
    let mut brief = required();
    brief.auth = brief
        .auth
        .map(|auth| auth.with_staleness_max(Duration::from_secs(1)));
    let [node, other] = pair(brief, required()).await;
    let key = node.create_key("k", json!({"role": "viewer"})).await;
    node.expect(200, &key, READ, json!({})).await;
    other.replica.shutdown().await.unwrap();
    let rejected = until("the key is refused", || async {
        Some(node.try_as(&key, READ, json!({})).await).filter(|it| it.status != 200)
    })
    .await;
    assert_eq!(rejected.outcome(), (503, "no_leader".to_owned()));
    assert_eq!(
        node.try_as(&secret("new"), READ, json!({})).await.status,
        503
    );
    assert_eq!(node.try_as(ROOT, READ, json!({})).await.status, 200);
}
