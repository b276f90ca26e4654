//! The rollback window, and audit records on both sides of it.

use crate::harness::{self, Node};
use fermata_server::member::{FORMAT_LATEST, Start};
use http::Method;
use serde_json::{Value, json};

const VALUES: &str = "/v1/audit?values=true";
const UPGRADE: &str = "/v1/cluster/upgrade";

#[tokio::test(flavor = "multi_thread")]
async fn held_cluster_upgrades_on_request() {
    let node = Node::start_held(1, Start::Bootstrap, FORMAT_LATEST).await;
    let rejected = node.get(VALUES).await;
    assert_eq!(rejected.status, 409);
    assert_eq!(
        rejected.json()["detail"],
        "this request needs format 2, but the cluster is on format 1: node 1 runs with \
         --hold-format; run `fermata cluster upgrade`"
    );
    let warnings = async || node.get("/v1/cluster").await.json()["warnings"].clone();
    assert_eq!(warnings().await[0]["code"], "format_behind");
    let typo = node.post(UPGRADE, json!({"dry_run": true})).await;
    assert_eq!(typo.json()["code"], "unknown_field");
    let view = node.get("/v1/cluster/format").await.json();
    assert_eq!(view["format"], 1);
    assert_eq!(view["held_back_by"][0]["reason"], "held");

    for _ in 0..2 {
        let view = node.post(UPGRADE, json!({})).await.json();
        assert_eq!(
            view,
            json!({"format": FORMAT_LATEST, "format_max": FORMAT_LATEST, "held_back_by": []})
        );
    }
    assert_eq!(node.get(VALUES).await.status, 200);
    assert_eq!(warnings().await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_names_an_old_leader() {
    let old = Node::start_held(1, Start::Bootstrap, 1).await;
    let peers = vec![old.replica.peer_address().to_string()];
    let new = Node::start_held(2, Start::Join { peers }, FORMAT_LATEST).await;
    new.until("/v1/cluster/format", |view| {
        view["held_back_by"][0]["reason"] == "unsupported"
    })
    .await;
    for response in [
        new.post(UPGRADE, json!({})).await,
        new.get(VALUES).await,
        new.post("/v1/batch", json!({"requests": []})).await,
        new.put("/v1/settings/memory", json!({"budget_bytes": 1 << 20}))
            .await,
    ] {
        assert_eq!(response.status, 409);
        let detail = response.json()["detail"].to_string();
        assert!(
            detail.contains("node 1 runs a binary that supports only format 1"),
            "{detail}"
        );
    }
    assert_eq!(old.replica.status().format, 1);
}

fn full_event() -> Value {
    json!({
        "title": "Mail", "type": "workflow", "enabled": false, "category": "c", "algo": "random",
        "limits": [{"type": "job", "amount": 2}], "targets": ["g"], "priority": -3,
        "params": {"a": 1}, "nodes": [{"id": "n"}], "resolve_limits": "first_start",
    })
}

async fn edit_everything(node: &Node) {
    let hook = json!({"url": "http://127.0.0.1/hook", "headers": {"x-token": "secret"}});
    let limits = json!({"default": [{"type": "job", "amount": 1}]});
    let hold = json!({"amount": 0, "note": "\"é\u{301}\"", "expires_at": "2100-01-01T00:00:00Z"});
    let edits = [
        ("categories/c", json!({})),
        ("categories/c", json!({"title": "C"})),
        ("events/e", json!({})),
        ("events/e", json!({})),
        ("events/e", full_event()),
        ("events/e", json!({"on_start": hook})),
        ("events/e", Value::Null),
        (
            "settings",
            json!({"lease_s": 40, "universal_limits": limits}),
        ),
        ("servers/s", json!({"max_jobs": 1})),
        ("servers/s", json!({"max_jobs": 2, "enabled": false})),
        ("overrides/cap:k", hold),
        (
            "overrides/cap:k",
            json!({"amount": 0, "count": 5, "window_s": 60}),
        ),
        ("overrides/cap:k", Value::Null),
        ("overrides/cap:k", Value::Null),
        ("windows", Value::Null),
    ];
    for (path, body) in edits {
        let method = if body.is_null() {
            Method::DELETE
        } else {
            Method::PUT
        };
        let response = node.json(method, &format!("/v1/{path}"), &[], body).await;
        assert!(response.status < 300, "{path}: {}", response.json());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plain_audit_log_reads_the_same_in_both_formats() {
    let mut logs = Vec::new();
    for node in [
        Node::start_held(1, Start::Bootstrap, FORMAT_LATEST).await,
        harness::single_node().await,
    ] {
        edit_everything(&node).await;
        let mut page = node.get("/v1/audit").await.json();
        for item in page["items"].as_array_mut().expect("items") {
            item["at"].take();
            item["index"].take();
        }
        logs.push(page);
    }
    assert_eq!(logs[0]["items"][0]["number"], 15);
    assert_eq!(logs[0], logs[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn values_are_written_like_the_definitions() {
    let node = harness::single_node().await;
    edit_everything(&node).await;
    let mut stored = node.put("/v1/events/other", full_event()).await.json();
    stored
        .as_object_mut()
        .expect("an event")
        .retain(|name, _| full_event().get(name).is_some());
    node.put("/v1/events/large", json!({"params": "x".repeat(9_000)}))
        .await;

    let page = node.get(VALUES).await.json();
    let items: Vec<_> = page["items"]
        .as_array()
        .expect("items")
        .iter()
        .rev()
        .collect();
    assert_eq!(items[0].get("before"), None);
    assert_eq!(items[1]["before"], json!({"title": null}));
    assert_eq!(items[4]["after"], stored);
    assert_eq!(
        items[5]["after"]["on_start"]["headers"],
        json!({"x-token": "<redacted>"})
    );
    assert_eq!(items[6].get("after"), None);
    assert_eq!(items[9]["before"], json!({"max_jobs": 1, "enabled": true}));
    assert_eq!(items[9]["after"], json!({"max_jobs": 2, "enabled": false}));
    assert_eq!(items[16]["omitted"], json!(["params"]));
    assert_eq!(items[16]["after"].get("params"), None);
}
