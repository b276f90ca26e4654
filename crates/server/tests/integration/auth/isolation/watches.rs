//! A watch belongs to its key, and shows only what that key may read.

use super::*;

const WATCH: &str = "POST /v1/watches/w";

async fn team(node: &Node, name: &str) -> String {
    let key = json!({"role": "submitter", "read": "own"});
    let key = node.create_key(name, key).await;
    let job = json!({"id": name, "delay_s": 3600});
    node.expect(201, &key, "POST /v1/jobs", job).await;
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_key_neither_sees_nor_disturbs_a_watch() {
    let [leader, node] = &pair(required(), required()).await;
    let (a, b) = (team(leader, "a").await, team(leader, "b").await);
    let first = json!({"new": true, "end": ["a", "b"]});
    let first = node.expect(200, &a, WATCH, first).await;
    assert_eq!(first, json!({"jobs": [], "unknown": ["b"]}));
    let interfere = async {
        leader.until_long_polls(1).await;
        let absent = node.expect(200, &b, WATCH, json!({"remove": ["a"]})).await;
        assert_eq!(absent["expired"], true);
        let own = json!({"new": true, "remove": ["a"], "start": ["a"]});
        let own = node.expect(200, &b, WATCH, own).await;
        assert_eq!(own["unknown"], json!(["a"]));
        node.expect(200, &a, "POST /v1/jobs/a/cancel", json!({}))
            .await;
    };
    let wait = node.expect(200, &a, WATCH, json!({"wait_ms": 25_000}));
    let (ended, ()) = tokio::join!(wait, interfere);
    assert_eq!(ended["jobs"][0]["id"], "a");
    let other = node.expect(200, &b, WATCH, json!({})).await;
    assert_eq!(other, json!({"jobs": [], "unknown": []}));
}

#[tokio::test]
async fn revocation_ends_a_viewers_watch() {
    let node = secured().await;
    let key = node.create_key("v", json!({"role": "viewer"})).await;
    let wait = node.expect(401, &key, WATCH, json!({"new": true, "wait_ms": 25_000}));
    let revoke = async {
        node.until_long_polls(1).await;
        node.expect(204, ROOT, "DELETE /v1/keys/v", json!({})).await;
    };
    tokio::join!(wait, revoke);
}
