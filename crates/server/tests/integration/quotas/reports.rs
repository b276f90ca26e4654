//! Completions that report a cost or a throttle (S65, S67).

use super::*;

fn job() -> Value {
    json!({"limits": [rate("k", 100, "wait")], "cost": {"rate:k": 60}})
}

#[tokio::test]
async fn a_completion_settles_once() {
    let node = node().await;
    ok(submit(&node, "j", job()).await);
    activate(&node, "j", 1).await;
    let ended = ok(complete(&node, "j", 1, json!({"cost": {"rate:k": 10}})).await);
    assert_says(&ended["meta"], "settled rate:k: charged 60, used 10");
    ok(complete(&node, "j", 1, json!({"cost": {"rate:k": 99}})).await);
    assert_eq!(get(&node, "windows/rate:k").await["count"], 10);
}

#[tokio::test]
async fn an_invalid_report_changes_nothing() {
    let node = node().await;
    ok(submit(&node, "j", job()).await);
    activate(&node, "j", 1).await;
    for (body, path) in [
        (json!({"cost": {"rate:k": -1}}), "cost.rate:k"),
        (json!({"cost": {"rate:other": 1}}), "cost"),
        (json!({"throttled": [30]}), "throttled"),
        (json!({"throttled": {}}), "throttled.retry_after_s"),
        (
            json!({"throttled": {"retry_after_s": "soon"}}),
            "throttled.retry_after_s",
        ),
        (
            json!({"throttled": {"retry_after_s": 1, "key": "k"}}),
            "throttled.key",
        ),
        (
            json!({"throttled": {"retry_after_s": 1, "window": "rate:other"}}),
            "throttled.window",
        ),
    ] {
        let problem = complete(&node, "j", 1, body).await.json();
        assert_eq!(problem["status"], 400, "{problem}");
        let named = problem["field"].as_str().expect("a field");
        assert!(named.starts_with(path), "{problem}");
    }
    assert_eq!(get(&node, "jobs/j").await["state"], "active");
    let unknown = complete(&node, "none", 1, json!({"cost": {"rate:k": 1}})).await;
    assert_eq!(unknown.json()["code"], "unknown_job");
}

#[tokio::test]
async fn any_retry_after_is_rounded_up_and_clamped() {
    let (node, most) = (node().await, 32 * 86_400);
    let cases = [
        (json!(0.35), 1),
        (json!(2.01), 3),
        (json!(0), 1),
        (json!(-7), 1),
        (json!(-0.5), 1),
        (json!(u64::MAX), most),
        (json!(1e300), most),
    ];
    for (number, (given, seconds)) in cases.into_iter().enumerate() {
        let id = format!("j{number}");
        ok(submit(&node, &id, json!({"limits": [rate(&id, 9, "wait")]})).await);
        activate(&node, &id, 1).await;
        let report = json!({"throttled": {"retry_after_s": given}});
        let job = ok(complete(&node, &id, 1, report).await);
        assert_says(&job["meta"], &format!("retry after {seconds} s"));
    }
}

#[tokio::test]
async fn a_throttled_caller_waits_and_starts_again() {
    let node = node().await;
    ok(submit(&node, "j", job()).await);
    activate(&node, "j", 1).await;
    let report = json!({"throttled": {"retry_after_s": 600}, "cost": {"rate:k": 0}});
    let queued = ok(complete(&node, "j", 1, report.clone()).await);
    assert_eq!(
        (&queued["state"], &queued["throttles"]),
        (&json!("queued"), &json!(1))
    );
    assert_says(&queued["meta"], "retry after 600 s");
    assert_eq!(
        complete(&node, "j", 1, report).await.json()["code"],
        "stale_attempt"
    );
    ok(node.post("/v1/jobs/j/heartbeat", json!({})).await);

    let clear = async {
        node.until_long_polls(1).await;
        ok(node.delete("/v1/windows/rate:k/backoff").await);
    };
    let (started, ()) = tokio::join!(get(&node, "jobs/j?wait=start"), clear);
    assert_eq!(
        (&started["attempt"], &started["throttles"]),
        (&json!(2), &json!(1))
    );
    activate(&node, "j", 2).await;
    assert_eq!(
        ok(complete(&node, "j", 2, json!({})).await)["state"],
        "complete"
    );
}

#[tokio::test]
async fn a_worker_reports_through_its_poll() {
    let node = node().await;
    ok(node.put("/v1/servers/s1", json!({})).await);
    node.poll(json!({})).await;
    let mut body = job();
    (body["id"], body["tenant"]) = (json!("j"), json!("acme"));
    ok(node.post("/v1/jobs", body).await);
    let offer = node.poll(json!({})).await["launches"][0].take();
    assert_eq!(
        (&offer["tenant"], &offer["cost"]),
        (&json!("acme"), &json!({"rate:k": 60}))
    );
    let held = json!([{"job": "j", "attempt": 1}]);
    node.poll(json!({"holds": held, "started": held})).await;

    // No window id, unit or backoff may block the worker, whatever the format.
    let cost = json!({"rate:k": 5, "rate:other": 1, "K": 1, "tokens": 1, "quota:q/tokens/day": 1});
    let ended = json!({"job": "j", "attempt": 1, "code": 1, "cost": cost,
                       "throttled": {"retry_after_s": 1e18, "window": "k"}});
    let response = node
        .poll(json!({"holds": held, "completed": [ended]}))
        .await;
    let warnings = [
        "ignored the cost of \"K\", which is neither a unit nor a window ID",
        "backed off all of the job's windows, because \"k\" is no window ID",
    ];
    assert_eq!(
        response["completed"],
        json!([{"job": "j", "attempt": 1, "state": "queued", "warnings": warnings}])
    );
    assert_says(
        &get(&node, "jobs/j").await["meta"],
        "rate:other, which this job does not use",
    );
    assert_eq!(get(&node, "windows/rate:k").await["count"], 5);

    ok(node.delete("/v1/windows/rate:k/backoff").await);
    assert_eq!(node.poll(json!({})).await["launches"][0]["attempt"], 2);
}
