//! What a bound submitter key may submit (S58).

use super::*;

pub(super) fn cap(key: &str) -> Value {
    json!({"type": "job", "amount": 99, "cap_key": key})
}

pub(super) fn rate(key: &str) -> Value {
    json!({"type": "rate", "key": key, "count": 99, "per_seconds": 1})
}

async fn with_events() -> Node {
    let node = secured().await;
    let nodes = json!([{"id": "a", "event": "a"}, {"id": "b", "event": "b"}, {"id": "bare"}]);
    for (id, event) in [
        ("a", json!({"limits": [cap("ours")]})),
        ("b", json!({"limits": [cap("theirs"), rate("ours")]})),
        ("flow", json!({"type": "workflow", "nodes": nodes})),
    ] {
        node.expect(200, ROOT, &format!("PUT /v1/events/{id}"), event)
            .await;
    }
    node
}

/// Sends a submission alone and in a batch, dry and for real. `denied` is the field at fault, if any.
pub(super) async fn check(node: &Node, key: &str, mut job_request: Value, denied: Option<&str>) {
    if job_request.get("targets").is_none() {
        job_request["executor"] = json!("caller");
    }
    for request in ["POST /v1/jobs?dry_run=true", "POST /v1/jobs"] {
        for (body, prefix) in [
            (job_request.clone(), ""),
            (json!({"jobs": [job_request]}), "jobs[0]."),
        ] {
            let response = node.send_as(key, request, body).await;
            match denied {
                None => assert!(response.status < 300, "{job_request}: {response:?}"),
                Some(field) => {
                    assert_eq!(response.status, 403, "{job_request}: {response:?}");
                    assert_eq!(response.json()["field"], format!("{prefix}{field}"));
                }
            }
        }
    }
}

#[tokio::test]
async fn an_event_binding_covers_ad_hoc_jobs_workflows_and_ids() {
    let node = with_events().await;
    let key = node
        .create_key(
            "k",
            json!({"role": "submitter", "read": "all", "events": ["a", "flow"]}),
        )
        .await;
    node.expect(
        201,
        ROOT,
        "POST /v1/jobs",
        json!({"id": "other", "event": "flow"}),
    )
    .await;
    let from = |job: &str, node: &str| json!({"job": job, "node": node});
    for (request, denied) in [
        (json!({"event": "a"}), None),
        (json!({"event": "b"}), Some("event")),
        (
            json!({"event": "a", "limits": [{"type": "retry", "amount": 0, "duration": 0}]}),
            None,
        ),
        (
            json!({"event": "a", "limits": [{"type": "retry", "amount": 1, "duration": 0}]}),
            Some("limits"),
        ),
        (json!({"event": "a", "targets": ["s"]}), Some("targets")),
        (json!({}), Some("event")),
        (
            json!({"event": "a", "limits": [cap("ours")]}),
            Some("limits"),
        ),
        (json!({"id": "other", "event": "flow"}), Some("id")),
        (json!({"id": "w", "event": "flow"}), None),
        (json!({"workflow": from("w", "a")}), None),
        (json!({"workflow": from("w", "bare")}), None),
        (json!({"workflow": from("w", "b")}), Some("event")),
        (
            json!({"workflow": from("w", "bare"), "event": "a"}),
            Some("event"),
        ),
        (
            json!({"workflow": from("other", "a")}),
            Some("workflow.job"),
        ),
    ] {
        check(&node, &key, request, denied).await;
    }
    let batch = json!({"jobs": [{"id": "new", "event": "flow"}, {"workflow": from("new", "b")}]});
    assert_eq!(
        node.expect(403, &key, "POST /v1/jobs", batch).await["field"],
        "jobs[1].event"
    );
    node.expect(404, &key, "GET /v1/jobs/new", json!({})).await;
}

#[tokio::test]
async fn a_capacity_binding_covers_every_key_that_limits_name() {
    let node = with_events().await;
    let body =
        json!({"role": "submitter", "read": "all", "limits": true, "capacity_keys": ["ours"]});
    let key = node.create_key("k", body).await;
    let mut disabled = cap("ours");
    disabled["enabled"] = json!(false);
    for (request, denied) in [
        (json!({"limits": [cap("ours")]}), None),
        (json!({"limits": [rate("ours")]}), None),
        (json!({"event": "a"}), None),
        (json!({"event": "b"}), Some("event")),
        (
            json!({"event": "b", "limits": [cap("ours")]}),
            Some("event"),
        ),
        (
            json!({"event": "a", "limits": [cap("theirs")]}),
            Some("limits[0]"),
        ),
        (
            json!({"limits": [cap("ours"), rate("theirs")]}),
            Some("limits[1]"),
        ),
        (json!({"limits": [disabled]}), Some("event")),
        (
            json!({"limits": [{"type": "job", "amount": 1}]}),
            Some("event"),
        ),
    ] {
        check(&node, &key, request, denied).await;
    }
}
