//! The events that code declares, through deploys, old workers and an admin's edits (S227).

use serde_json::{Value, json};

use super::{ROOT, secured};
use crate::harness::Node;

const DECLARE: &str = "POST /v1/tasks/declare";
const DEFINE: &str = "POST /v1/tasks/define";

/// A request with the one task `send`.
fn send(mut task: Value) -> Value {
    task["name"] = json!("send");
    json!({"tasks": [task]})
}

fn rate(count: u64, per_seconds: u64) -> Value {
    json!({"count": count, "per_seconds": per_seconds})
}

async fn changes(node: &Node, request: &str, task: Value) -> Value {
    node.expect(200, ROOT, request, send(task)).await["tasks"][0]["changes"].take()
}

async fn event(node: &Node) -> Value {
    node.expect(200, ROOT, "GET /v1/events/send", json!({}))
        .await
}

async fn edit(node: &Node, change: impl FnOnce(&mut Value)) {
    let mut stored = event(node).await;
    change(&mut stored);
    node.expect(200, ROOT, "PUT /v1/events/send", stored).await;
}

#[tokio::test]
async fn worker_creates_the_event_and_its_jobs_wait_for_the_rate() {
    let node = secured().await;
    let task = json!({"max": 5, "rate": rate(1, 3600), "retries": 3, "retry_backoff": 2, "time_limit_s": 60,
        "schedule": "0  2 * * *", "time_zone": "europe/berlin", "notify": "alert", "priority": 7});
    let created = node.expect(200, ROOT, DECLARE, send(task.clone())).await;
    assert_eq!(
        (&created["tasks"][0]["result"], &created["warnings"]),
        (&json!("created"), &json!([]))
    );
    let stored = event(&node).await;
    assert_eq!(
        stored["limits"],
        json!([
            {"type": "rate", "enabled": true, "key": "task:send", "count": 1, "per_seconds": 3600, "style": "sliding", "mode": "wait"},
            {"type": "time", "enabled": true, "duration": 60},
            {"type": "retry", "enabled": true, "amount": 3, "duration": 10, "backoff": 2},
        ])
    );
    let fields = ["max", "schedule", "time_zone", "notify", "priority"].map(|it| &stored[it]);
    assert_eq!(
        json!(fields),
        json!([5, ["0 2 * * *"], "Europe/Berlin", "alert", 7])
    );

    let applied = *node.replica.applied().borrow();
    assert_eq!(changes(&node, DECLARE, task.clone()).await, json!([]));
    assert_eq!(*node.replica.applied().borrow(), applied);
    assert_eq!(changes(&node, DEFINE, task.clone()).await, json!([]));
    assert_eq!(event(&node).await, stored);
    for state in ["starting", "queued"] {
        let job = json!({"event": "send", "executor": "caller"});
        assert_eq!(
            node.expect(201, ROOT, "POST /v1/jobs", job).await["state"],
            state
        );
    }
}

#[tokio::test]
async fn job_waits_for_the_tasks_first_worker_instead_of_one_that_takes_any_job() {
    let node = secured().await;
    node.expect(200, ROOT, "PUT /v1/servers/any", json!({}))
        .await;
    let poll = json!({"incarnation": 1, "wait_ms": 0});
    node.expect(200, ROOT, "POST /v1/servers/any/poll", poll)
        .await;
    changes(&node, DEFINE, json!({})).await;
    let job = node
        .expect(201, ROOT, "POST /v1/jobs", json!({"event": "send"}))
        .await;
    assert_eq!(job["state"], "queued");
}

#[tokio::test]
async fn unknown_sender_applies_only_limits_that_are_new_and_lower() {
    let node = secured().await;
    let old = json!({"max": 5, "rate": rate(10, 60), "retries": 3});
    changes(&node, DECLARE, old.clone()).await;
    for (task, expected) in [
        (
            json!({"max": 9, "rate": rate(1, 1), "retries": 5, "priority": 1, "schedule": "* * * * *"}),
            json!([]),
        ),
        (json!({"rate": rate(11, 3600)}), json!([])),
        (json!({}), json!([])),
        (
            json!({"max": 4, "retries": 0}),
            json!(["max: 5 -> 4", "retries: 3 -> 0"]),
        ),
        (
            json!({"rate": rate(2, 30), "time_limit_s": 9}),
            json!([
                "rate \"task:send\": 10/60s -> 2/30s",
                "time limit: none -> 9 s"
            ]),
        ),
    ] {
        assert_eq!(
            changes(&node, DECLARE, task.clone()).await,
            expected,
            "{task}"
        );
    }

    let new = json!({"max": 20, "retries": 8});
    changes(&node, DEFINE, new).await;
    let raised = event(&node).await;
    let restarted = node.expect(200, ROOT, DECLARE, send(old)).await;
    assert_eq!(event(&node).await, raised, "an old worker changes nothing");
    assert!(
        restarted["warnings"][0]
            .to_string()
            .contains("max: 20 -> 5"),
        "{restarted}"
    );
}

#[tokio::test]
async fn deploy_removes_what_the_code_dropped_and_keeps_what_an_admin_set() {
    let node = secured().await;
    let old =
        json!({"schedule": "0 2 * * *", "rate": rate(10, 60), "retries": 3, "retry_backoff": 2});
    changes(&node, DEFINE, old.clone()).await;
    edit(&node, |event| {
        (event["enabled"], event["max"], event["targets"]) =
            (json!(false), json!(2), json!(["eu"]));
        event["limits"][1]["duration"] = json!(99);
    })
    .await;

    let new = send(json!({"retries": 3}));
    let warned = node.expect(200, ROOT, DECLARE, new.clone()).await;
    let removed = json!([
        "rate \"task:send\": 10/60s -> none",
        "retry backoff: 2 -> none",
        "schedule: \"0 2 * * *\" -> none"
    ]);
    let warning = warned["warnings"][0].as_str().unwrap();
    assert!(warning.contains(removed[2].as_str().unwrap()), "{warning}");
    let (before, mut dry_run) = (event(&node).await, new.clone());
    dry_run["dry_run"] = json!(true);
    assert_eq!(
        node.expect(200, ROOT, DEFINE, dry_run).await["tasks"][0]["changes"],
        removed
    );
    assert_eq!(event(&node).await, before);

    assert_eq!(
        node.expect(200, ROOT, DEFINE, new.clone()).await["tasks"][0]["changes"],
        removed
    );
    let stored = event(&node).await;
    let fields = ["enabled", "max", "targets", "schedule", "limits"].map(|it| &stored[it]);
    let retry = json!({"type": "retry", "enabled": true, "amount": 3, "duration": 99});
    assert_eq!(json!(fields), json!([false, 2, ["eu"], null, [retry]]));
    assert_eq!(
        node.expect(200, ROOT, DECLARE, new.clone()).await["warnings"],
        json!([])
    );

    // An old worker does not take back the schedule, which is now the admin's.
    edit(&node, |event| event["schedule"] = json!("0 2 * * *")).await;
    changes(&node, DECLARE, old).await;
    assert_eq!(
        node.expect(200, ROOT, DEFINE, new).await["tasks"][0]["changes"],
        json!([])
    );
}

#[tokio::test]
async fn event_whose_task_is_gone_is_named_until_it_is_deleted() {
    let node = secured().await;
    node.expect(200, ROOT, "PUT /v1/events/by-hand", json!({}))
        .await;
    changes(&node, DECLARE, json!({})).await;
    let none = json!({"tasks": []});
    let warnings = node.expect(200, ROOT, DEFINE, none.clone()).await["warnings"].take();
    assert_eq!(warnings.as_array().unwrap().len(), 1);
    assert!(
        warnings[0]
            .to_string()
            .contains("fermata event delete send")
    );
    node.expect(204, ROOT, "DELETE /v1/events/send", json!({}))
        .await;
    assert_eq!(
        node.expect(200, ROOT, DEFINE, none).await["warnings"],
        json!([])
    );
}

#[tokio::test]
async fn worker_key_gets_the_cause_of_what_it_may_not_change() {
    let node = secured().await;
    let key = node.create_key("w", json!({"role": "worker"})).await;
    let max = |max: u64| send(json!({"max": max}));
    let denied = async |body| node.expect(403, &key, DECLARE, body).await["detail"].to_string();
    assert!(denied(max(5)).await.contains("does not exist"));
    node.expect(403, &key, DEFINE, max(5)).await;
    node.expect(200, ROOT, DEFINE, max(5)).await;
    node.expect(200, &key, DECLARE, max(5)).await;
    assert!(denied(max(4)).await.contains("max: 5 -> 4"));

    edit(&node, |event| {
        (event["max"], event["enabled"]) = (json!(50), json!(false));
    })
    .await;
    node.expect(200, &key, DECLARE, max(5)).await;
    assert_eq!(event(&node).await["max"], 50);

    let bound = node
        .create_key(
            "b",
            json!({"role": "submitter", "events": ["other"], "read": "bound"}),
        )
        .await;
    let hidden = node.expect(403, &bound, DECLARE, max(5)).await;
    assert!(
        hidden["detail"]
            .to_string()
            .contains("or this key is not bound to it")
    );
}

#[tokio::test]
async fn one_invalid_task_is_named_and_nothing_is_stored() {
    let node = secured().await;
    for (status, mut task, cause) in [
        (400, json!({"schedule": "61 * * * *"}), "schedule"),
        (400, json!({"time_zone": "Mars/Olympus"}), "Mars"),
        (400, json!({"key": "k"}), "without rate"),
        (400, json!({"retry_delay_s": 1}), "without retries"),
        (400, json!({"retries": 1, "retry_backoff": 11}), "backoff"),
        (
            400,
            json!({"retries": 1, "limits": [{"type": "retry", "amount": 2, "duration": 1}]}),
            "duplicate",
        ),
        (400, json!({"max": 0}), "max"),
        (404, json!({"quota": "typo"}), "typo"),
    ] {
        task["name"] = json!("bad");
        let body = json!({"tasks": [{"name": "good"}, task]});
        let problem = node.expect(status, ROOT, DEFINE, body).await;
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            detail.starts_with("task \"bad\": ") && detail.contains(cause),
            "{detail}"
        );
    }
    node.expect(404, ROOT, "GET /v1/events/good", json!({}))
        .await;
}

#[tokio::test]
async fn worker_lists_1024_events() {
    let events = Vec::from_iter((0..1_024).map(|number| format!("task-{number}")));
    let tasks = Vec::from_iter(events.iter().map(|name| json!({"name": name})));
    let node = secured().await;
    node.expect(200, ROOT, DECLARE, json!({"tasks": tasks}))
        .await;
    let worker = node
        .expect(200, ROOT, "PUT /v1/servers/w", json!({"events": events}))
        .await;
    assert_eq!(worker["events"].as_array().unwrap().len(), 1_024);
}
