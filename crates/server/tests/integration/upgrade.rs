//! The rollback window, and the values of audit records.

use crate::harness::{self, Node};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::Command;
use fermata_pool::outcome::Outcome;
use fermata_server::Options;
use fermata_server::member::{FORMAT_LATEST, Start};
use http::Method;
use serde_json::{Value, json};

const VALUES: &str = "/v1/audit?values=true";
const UPGRADE: &str = "/v1/cluster/upgrade";

#[tokio::test(flavor = "multi_thread")]
async fn held_cluster_upgrades_on_request() {
    let node = Node::held().await;
    let served = node.put("/v1/events/e", json!({})).await;
    assert_eq!(served.status, 200);
    assert_eq!(served.header("fermata-format"), Some("8"));
    let last_log = node.replica.status().last_log;
    let completed = Command::Completed {
        job: "j".into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    let of_next_format = completed.with(vec![Attribute::Finished]);
    let outcome = node.replica.propose(of_next_format).await;
    assert!(matches!(outcome, Ok(Outcome::Refused(_))), "{outcome:?}");
    assert_eq!(node.replica.status().last_log, last_log);
    let warnings = async || node.get("/v1/cluster").await.json()["warnings"].clone();
    assert_eq!(warnings().await[0]["code"], "format_behind");
    let typo = node.post(UPGRADE, json!({"dry_run": true})).await;
    assert_eq!(typo.json()["code"], "unknown_field");
    let view = node.get("/v1/cluster/format").await.json();
    assert_eq!(view["format"], 8);
    assert_eq!(view["held_back_by"][0]["reason"], "held");

    for _ in 0..2 {
        let view = node.post(UPGRADE, json!({})).await.json();
        assert_eq!(
            view,
            json!({"format": FORMAT_LATEST, "format_max": FORMAT_LATEST, "held_back_by": []})
        );
    }
    assert_eq!(warnings().await, json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_names_an_old_leader() {
    let old = Node::of_previous_release().await;
    let peers = vec![old.replica.peer_address().to_string()];
    let new = Node::configured(2, Start::Join { peers }, Options::default()).await;
    new.until("/v1/cluster/format", |view| {
        view["held_back_by"][0]["reason"] == "unsupported"
    })
    .await;
    let response = new.post(UPGRADE, json!({})).await;
    assert_eq!(response.status, 409);
    let detail = response.json()["detail"].to_string();
    assert!(
        detail.contains("node 1 runs a binary that supports only format 8"),
        "{detail}"
    );
    assert_eq!(old.replica.status().format, 8);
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
