//! A worker that reports short jobs gets further ones to hold (S253).

use serde_json::{Value, json};

use crate::harness::{self, Node};

/// The worker `s1` runs eight jobs in its eight places. Then `j8` to `j17` wait, behind the more urgent `j18`.
async fn node() -> Node {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/events/e", json!({})).await.status, 200);
    let worker = node.put("/v1/servers/s1", json!({"max_jobs": 8})).await;
    assert_eq!(worker.status, 200);
    let response = node.poll(json!({"number": 1, "requeue": true})).await;
    assert_eq!(response["places"], 8);
    for number in 0..19 {
        let job = json!({"id": format!("j{number}"), "event": "e", "priority": number == 18});
        assert_eq!(node.post("/v1/jobs", job).await.status, 201);
    }
    let running = attempts(0..8);
    node.poll(json!({"number": 2, "holds": running, "started": running}))
        .await;
    node
}

fn attempts(numbers: impl IntoIterator<Item = u32>) -> Vec<Value> {
    let attempt = |number| json!({"job": format!("j{number}"), "attempt": 1});
    numbers.into_iter().map(attempt).collect()
}

fn report(number: u32, code: i32, duration_us: u64) -> Value {
    let mut completed = attempts(0..8);
    for it in &mut completed {
        (it["code"], it["duration_us"]) = (code.into(), duration_us.into());
        it["take_next"] = true.into();
    }
    json!({"number": number, "completed": completed, "run_ahead": true})
}

fn ahead(response: &Value) -> Value {
    let offers = response["launches"].as_array().expect("a list").iter();
    let ahead = offers.filter(|it| it["ahead"] == true && it["confirmed"] == true);
    ahead.map(|it| it["job"].clone()).collect()
}

async fn state(node: &Node, job: &str) -> Value {
    node.get(&format!("/v1/jobs/{job}")).await.json()["state"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_successes_bring_jobs_to_hold_in_the_order_of_their_starts() {
    let node = node().await;
    for number in [3, 4] {
        let response = node.poll(report(number, 0, 1_000)).await;
        assert_eq!(response["launches"][0]["job"], "j18");
        assert_eq!(ahead(&response), json!(["j15", "j16", "j17"]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_and_long_jobs_bring_none() {
    for (code, duration_us) in [(1, 1_000), (0, 51_000), (0, u64::MAX)] {
        let node = node().await;
        let response = node.poll(report(3, code, duration_us)).await;
        assert_eq!(ahead(&response), json!([]));
        assert_eq!(state(&node, "j15").await, "queued");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn returned_jobs_are_requeued_or_cancelled_and_then_stale() {
    let node = node().await;
    node.poll(report(3, 0, 1_000)).await;
    let cancelled = node.post("/v1/jobs/j17/cancel", json!({})).await;
    assert_eq!(cancelled.status, 200);
    for number in [4, 5] {
        let (holds, returned) = (attempts(8..19), attempts([16, 17]));
        let body = json!({"number": number, "holds": holds, "returned": returned});
        let stale = |job| json!({"job": job, "attempt": 1, "reason": "stale"});
        let response = node.poll(body).await;
        assert_eq!(response["stop"], json!([stale("j16"), stale("j17")]));
    }
    for (job, expected) in [("j15", "active"), ("j16", "queued"), ("j17", "aborted")] {
        assert_eq!(state(&node, job).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_cancellation_covers_held_jobs_that_return() {
    let node = node().await;
    node.poll(report(3, 0, 1_000)).await;
    for is_dry_run in [true, false] {
        let body = json!({"event": "e", "dry_run": is_dry_run});
        assert_eq!(node.post("/v1/cancel", body).await.json()["cancelled"], 0);
    }
    let body = json!({"number": 4, "holds": attempts(8..19), "returned": attempts([17])});
    let stale = json!([{"job": "j17", "attempt": 1, "reason": "stale"}]);
    assert_eq!(node.poll(body).await["stop"], stale);
    assert_eq!(state(&node, "j17").await, "aborted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_long_poll_ends_so_that_a_newer_one_gets_the_held_jobs() {
    let node = node().await;
    node.poll(report(4, 0, 1_000)).await;
    let outdated = node.poll(json!({"number": 3, "wait_ms": 60_000}));
    // A poll that waited would last a third of the worker timeout.
    let response = tokio::time::timeout(std::time::Duration::from_secs(8), outdated).await;
    assert_eq!(response.expect("a response")["launches"], json!([]));
    let response = node.poll(json!({"number": 5})).await;
    assert_eq!(ahead(&response), json!(["j15", "j16", "j17"]));
}
