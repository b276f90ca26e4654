//! Joining, replacing and promoting waiting jobs, and declining a retry (S101, S186-S192).

use http::Method;
use serde_json::{Value, json};

use crate::event_controls::{finish, job, submit, with_stock};
use crate::harness::Node;

/// The job `running` holds the only slot of the event `stock`.
async fn busy() -> Node {
    let node = with_stock(Some(1)).await;
    submit(&node, "running", json!({"event": "stock"})).await;
    node
}

/// Submits a job for a worker, since only these have dedup keys.
async fn submit_for_worker(node: &Node, id: &str, mut body: Value) -> Value {
    body["id"] = json!(id);
    node.call(201, "POST /v1/jobs", body).await
}

/// Runs a job with retries on a new worker, which reports this completion.
async fn run_on_worker(node: &Node, completed: Value) {
    node.call(200, "PUT /v1/servers/s1", json!({})).await;
    node.poll(json!({})).await;
    submit_for_worker(node, "worker", retried()).await;
    let held = json!([{"job": "worker", "attempt": 1}]);
    node.poll(json!({"holds": held, "started": held})).await;
    node.poll(json!({"holds": held, "completed": [completed]}))
        .await;
}

fn deploy(commit: u32, replace: bool) -> Value {
    let params = json!({"commit": commit, "branch": "main"});
    json!({"event": "stock", "dedup_key": "prod", "params": params, "replace": replace})
}

fn retried() -> Value {
    json!({"event": "stock", "dedup_key": "k", "limits": [{"type": "retry", "amount": 3, "duration": 600}]})
}

async fn audited(node: &Node, operation: &str) -> Vec<Value> {
    let audit = node.get("/v1/audit").await.json();
    let records = audit["items"].as_array().expect("a list").iter();
    records
        .filter(|it| it["operation"] == operation)
        .cloned()
        .collect()
}

#[tokio::test]
async fn join_keeps_the_backoff_of_a_retry() {
    let node = with_stock(None).await;
    run_on_worker(&node, json!({"job": "worker", "attempt": 1, "code": 1})).await;
    let due = job(&node, "worker").await["due_at"].take();
    let joined = submit_for_worker(&node, "b", retried()).await;
    assert_eq!(
        json!([joined["id"], joined["state"], joined["due_at"]]),
        json!(["worker", "delayed", due])
    );
}

#[tokio::test]
async fn join_warns_about_other_params() {
    let node = busy().await;
    submit_for_worker(&node, "a", deploy(1, false)).await;
    assert_eq!(
        submit_for_worker(&node, "b", deploy(1, false))
            .await
            .get("warnings"),
        None
    );

    let other = deploy(2, false);
    let batch = json!({"requests": [{"path": "/v1/jobs", "body": other}]});
    for (target, body, pointer) in [
        ("/v1/jobs", other.clone(), "/warnings/0"),
        (
            "/v1/jobs?wait=start&timeout_s=1",
            other.clone(),
            "/warnings/0",
        ),
        (
            "/v1/jobs",
            json!({"jobs": [other]}),
            "/results/0/job/warnings/0",
        ),
        ("/v1/batch", batch, "/responses/0/body/warnings/0"),
    ] {
        for headers in [&[][..], &[("prefer", "return=minimal")]] {
            let response = node
                .json(Method::POST, target, headers, body.clone())
                .await
                .json();
            let warning = response.pointer(pointer).and_then(Value::as_str);
            assert!(
                warning.is_some_and(|it| it.contains("different params")),
                "{target}: {response}"
            );
        }
    }
}

#[tokio::test]
async fn replace_cancels_the_waiting_job_of_its_own_tenant() {
    let node = busy().await;
    let mut of_tenant = deploy(0, true);
    of_tenant["tenant"] = json!("acme");
    submit_for_worker(&node, "other", of_tenant).await;
    // The third submission repeats the first.
    for (id, commit) in [("a", 1), ("b", 2), ("a", 1)] {
        submit_for_worker(&node, id, deploy(commit, true)).await;
    }
    let old = job(&node, "a").await;
    assert_eq!(
        json!([old["reason"], old["replaced_by"]]),
        json!(["cancelled", "b"])
    );
    assert!(
        old["meta"].to_string().contains("replaced by job b"),
        "{old}"
    );

    let mut refused = deploy(3, true);
    refused["queue_timeout_s"] = json!(0);
    node.call(429, "POST /v1/jobs", refused).await;
    for id in ["b", "other"] {
        assert_eq!(job(&node, id).await["state"], "queued", "{id}");
    }
    let records = audited(&node, "replace_job").await;
    assert_eq!(records.len(), 1);
    let seen = json!([
        records[0]["target"],
        records[0]["change"],
        records[0]["actor"]
    ]);
    assert_eq!(
        seen,
        json!(["a", "replaced by job b", "anonymous@127.0.0.1"])
    );

    let problem = node
        .call(400, "POST /v1/jobs", json!({"replace": true}))
        .await;
    assert_eq!(problem["field"], "replace");
}

#[tokio::test]
async fn delay_max_bounds_the_due_time_of_a_debounce() {
    let node = busy().await;
    let debounce = |delay_max_s: u64| {
        let mut submit_for_worker = deploy(1, true);
        (
            submit_for_worker["delay_s"],
            submit_for_worker["delay_max_s"],
        ) = (json!(600), json!(delay_max_s));
        submit_for_worker
    };
    let due = |job: Value| job["due_at"].as_str().expect("a time").to_owned();
    let first = due(submit_for_worker(&node, "a", debounce(600)).await);
    assert!(due(submit_for_worker(&node, "b", debounce(600)).await) <= first);
    assert!(due(submit_for_worker(&node, "c", debounce(900)).await) > first);
    let problem = node.call(400, "POST /v1/jobs", debounce(599)).await;
    assert_eq!(problem["field"], "delay_max_s");
}

#[tokio::test]
async fn replacing_a_running_job_warns_unless_the_event_runs_one_at_a_time() {
    for (max, warns) in [(None, true), (Some(1), false)] {
        let node = with_stock(max).await;
        node.call(200, "PUT /v1/servers/s1", json!({})).await;
        node.poll(json!({})).await;
        assert_eq!(
            submit_for_worker(&node, "v1", deploy(1, true))
                .await
                .get("warnings"),
            None
        );
        let warnings =
            submit_for_worker(&node, "v2", deploy(2, true)).await["warnings"].to_string();
        let parts = ["v1", "fermata event set stock --max 1"];
        assert_eq!(
            parts.map(|part| warnings.contains(part)),
            [warns; 2],
            "{warnings}"
        );
    }
}

#[tokio::test]
async fn bulk_rerun_skips_a_superseded_failure_and_a_single_one_warns() {
    let node = with_stock(None).await;
    let failure = json!({"job": "worker", "attempt": 1, "code": 1, "retry": false});
    run_on_worker(&node, failure).await;
    submit_for_worker(
        &node,
        "v2",
        json!({"event": "stock", "dedup_key": "k", "replace": true}),
    )
    .await;
    for dry_run in [true, false] {
        let progress = node
            .call(200, "POST /v1/retry", json!({"dry_run": dry_run}))
            .await;
        let counts = ["retried", "not_retryable", "superseded"].map(|it| &progress[it]);
        assert_eq!(json!(counts), json!([0, 1, 1]), "{progress}");
        assert_eq!(
            progress["problems"][0]["detail"],
            "job \"v2\" replaced its dedup key later"
        );
    }
    let rerun = node
        .call(201, "POST /v1/jobs/worker/retry", json!({}))
        .await;
    assert!(rerun["warnings"].to_string().contains("v2"), "{rerun}");
}

#[tokio::test]
async fn promoted_job_starts_next_within_the_limits() {
    let node = busy().await;
    for id in ["a", "b"] {
        submit(&node, id, json!({"event": "stock"})).await;
    }
    let promoted = node.call(200, "POST /v1/jobs/b/promote", json!({})).await;
    assert_eq!(
        json!([promoted["state"], promoted["position"]]),
        json!(["queued", 0])
    );
    assert!(
        promoted["meta"].to_string().contains("promoted"),
        "{promoted}"
    );
    assert_eq!(audited(&node, "promote_job").await[0]["target"], "b");
    let lower = node
        .call(400, "POST /v1/jobs/a/promote", json!({"priority": -1}))
        .await;
    assert_eq!(lower["field"], "priority");

    finish(&node, "running", 0).await;
    assert_eq!(
        node.call(200, "POST /v1/jobs/b/promote", json!({})).await["state"],
        "active"
    );
    assert_eq!(job(&node, "a").await["state"], "queued");
    assert_eq!(
        node.call(409, "POST /v1/jobs/running/promote", json!({}))
            .await["code"],
        "final"
    );
    node.call(404, "POST /v1/jobs/unknown/promote", json!({}))
        .await;
}

#[tokio::test]
async fn completion_declines_the_retry_on_each_route() {
    let node = with_stock(None).await;
    let submit_for_worker = json!({"event": "stock", "limits": retried()["limits"]});
    submit(&node, "caller", submit_for_worker).await;
    let report = json!({"attempt": 1, "code": 1, "retry": false});
    node.call(200, "POST /v1/jobs/caller/completed", report)
        .await;

    let completed = json!({"job": "worker", "attempt": 1, "code": 1, "retry": false});
    run_on_worker(&node, completed).await;

    for id in ["caller", "worker"] {
        let ended = job(&node, id).await;
        assert_eq!(
            json!([ended["state"], ended["result"]]),
            json!(["complete", "failed"])
        );
        assert!(
            ended["meta"].to_string().contains("declined a retry"),
            "{ended}"
        );
    }
}

#[tokio::test]
async fn exit_codes_separate_failure_groups() {
    let node = with_stock(None).await;
    let mut groups = Vec::new();
    for (id, code) in [("a", 22), ("b", 28)] {
        submit(&node, id, json!({"event": "stock"})).await;
        let report = json!({"attempt": 1, "code": code, "description": "cleaning up"});
        let request = format!("POST /v1/jobs/{id}/completed");
        groups.push(node.call(200, &request, report).await["error_group"].take());
    }
    assert_ne!(groups[0], groups[1]);
}

#[tokio::test]
async fn replaced_job_is_not_rerun() {
    let node = busy().await;
    submit_for_worker(&node, "old", deploy(1, false)).await;
    submit_for_worker(&node, "new", deploy(2, true)).await;
    let problem = node.call(400, "POST /v1/jobs/old/retry", json!({})).await;
    assert!(problem["detail"].to_string().contains("replaced"));
    let request = format!("POST {}", fermata_api::routes::RETRY);
    let progress = node
        .call(200, &request, json!({"result": "cancelled"}))
        .await;
    assert_eq!([&progress["retried"], &progress["not_retryable"]], [0, 1]);
}

#[tokio::test]
async fn position_counts_the_other_events_of_a_quota() {
    let node = crate::harness::single_node().await;
    node.call(200, "PUT /v1/quotas/vendor", json!({"max": 1}))
        .await;
    node.call(200, "PUT /v1/pauses/vendor", json!({})).await;
    for event in ["a", "b"] {
        let request = format!("PUT /v1/events/{event}");
        node.call(200, &request, json!({"quota": "vendor"})).await;
    }
    let ids = ["a1", "b1", "b2", "a2"];
    for id in ids {
        submit(&node, id, json!({"event": id[..1], "executor": "caller"})).await;
    }
    for (ahead, id) in ids.into_iter().enumerate() {
        let why = node.get(&format!("/v1/jobs/{id}/why")).await.json();
        assert_eq!(
            [&job(&node, id).await["position"], &why["position"]],
            [ahead; 2]
        );
    }
    node.call(200, "POST /v1/jobs/a2/promote", json!({})).await;
    assert_eq!(job(&node, "a2").await["position"], 0);
    assert_eq!(job(&node, "b2").await["position"], 3);
}
