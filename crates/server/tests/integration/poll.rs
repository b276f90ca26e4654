//! The worker's long poll: offers, confirmations, completions, stop orders and incarnations.

use std::time::Duration;

use crate::harness::{self, JSON, Node, Response};
use fermata_api::headers;
use http::Method;
use serde_json::{Value, json};
use tokio::time::Instant;

const POLL: &str = "/v1/servers/s1/poll";
/// A faster response was caused by a notification, and not by the poll's timeout.
const SOON: Duration = Duration::from_secs(8);

async fn node() -> Node {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    poll(&node, json!({"wait_ms": 0})).await;
    node
}

async fn poll(node: &Node, body: Value) -> Value {
    let response = try_poll(node, body).await;
    assert_eq!(response.status, 200, "{:?}", response.json());
    response.json()
}

async fn try_poll(node: &Node, mut body: Value) -> Response {
    if body.get("incarnation").is_none() {
        body["incarnation"] = json!(1);
    }
    node.post(POLL, body).await
}

async fn submit(node: &Node, id: &str) {
    let response = node
        .post("/v1/jobs", json!({"id": id, "params": {"n": 1.50}}))
        .await;
    assert_eq!(response.status, 201, "{:?}", response.json());
}

fn held(id: &str, attempt: u32) -> Value {
    json!({"job": id, "attempt": attempt})
}

fn offered(response: &Value) -> Vec<&str> {
    let Some(submissions) = response["launches"].as_array() else {
        panic!("no launches in {response}");
    };
    let jobs = submissions.iter().map(|offer| offer["job"].as_str());
    jobs.map(|job| job.unwrap_or_else(|| panic!("no id in {response}")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_is_offered_until_held_and_active_once_confirmed() {
    let node = node().await;
    submit(&node, "j").await;
    let response = poll(&node, json!({"wait_ms": 0})).await;
    let offer = &response["launches"][0];
    let job = node.get("/v1/jobs/j").await.json();
    assert_eq!((&offer["job"], &offer["attempt"]), (&json!("j"), &json!(1)));
    assert_eq!(offer["start_at"], job["started_at"]);
    assert_eq!(offer["start_index"], job["start_index"]);
    assert_eq!(offer["pool"], "job:j");
    assert_eq!(offer["params"].to_string(), r#"{"n":1.5}"#);
    let start_at_us = offer["start_at_us"].as_i64().expect("microseconds");
    assert!(start_at_us > 1_000_000_000_000_000, "{start_at_us}");
    assert_eq!(response["lease_ms"], 150_000);
    assert_eq!(response["server_timeout_ms"], 30_000);

    assert_eq!(
        offered(&poll(&node, json!({"wait_ms": 0})).await),
        ["j"],
        "again"
    );
    let response = poll(&node, json!({"wait_ms": 0, "holds": [held("j", 1)]})).await;
    assert!(
        offered(&response).is_empty(),
        "a held attempt is not offered"
    );

    let response = poll(
        &node,
        json!({"holds": [held("j", 1)], "started": [held("j", 1), held("k", 1), held("j", 2)]}),
    )
    .await;
    assert_eq!(
        response["started"],
        json!([
            {"job": "j", "attempt": 1, "state": "active"},
            {"job": "k", "attempt": 1, "error": "unknown_job"},
            {"job": "j", "attempt": 2, "state": "active", "error": "stale_attempt"},
        ])
    );
    let response = poll(
        &node,
        json!({"holds": [held("j", 1)], "completed": [{"job": "j", "attempt": 1, "code": 0, "description": "ok"}]}),
    )
    .await;
    assert_eq!(
        response["completed"],
        json!([{"job": "j", "attempt": 1, "state": "complete"}])
    );
    assert_eq!(
        response["stop"],
        json!([]),
        "a completed attempt gets no stop order"
    );
    assert_eq!(node.get("/v1/jobs/j").await.json()["description"], "ok");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_waits_for_an_update() {
    let node = node().await;
    let begun = Instant::now();
    let (response, ()) = tokio::join!(poll(&node, json!({"wait_ms": 20_000})), submit(&node, "j"));
    assert_eq!(offered(&response), ["j"]);
    assert!(begun.elapsed() < SOON, "the launch woke the poll");

    let begun = Instant::now();
    let response = poll(&node, json!({"wait_ms": 300, "holds": [held("j", 1)]})).await;
    assert!(offered(&response).is_empty());
    assert!(
        begun.elapsed() >= Duration::from_millis(300),
        "the poll waited until its timeout"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn poll_responds_within_a_short_deadline() {
    let node = node().await;
    for _ in 0..5 {
        // Shorter than the delay with which idle workers' renewals are batched.
        let headers = [JSON, (headers::TIMEOUT_MS, "150")];
        let body = json!({"incarnation": 1}).to_string();
        let response = node.send(Method::POST, POLL, &headers, body).await;
        assert_eq!(response.status, 200, "{:?}", response.json());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_offer_is_delayed() {
    let node = node().await;
    submit(&node, "j").await;
    assert_eq!(offered(&poll(&node, json!({})).await), ["j"]);
    let begun = Instant::now();
    assert_eq!(
        offered(&poll(&node, json!({})).await),
        ["j"],
        "the first response may have been lost"
    );
    let took = begun.elapsed();
    assert!(took >= Duration::from_millis(500), "no busy loop: {took:?}");
    assert!(took < Duration::from_secs(5), "and no long wait: {took:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_job_is_stopped_and_ends_with_its_report() {
    let node = node().await;
    submit(&node, "j").await;
    poll(
        &node,
        json!({"holds": [held("j", 1)], "started": [held("j", 1)]}),
    )
    .await;
    let cancel = async {
        let response = node.post("/v1/jobs/j/cancel", json!({})).await;
        assert_eq!(
            (&response.json()["state"], &response.json()["cancel"]),
            (&json!("active"), &json!(true))
        );
    };
    let begun = Instant::now();
    let (response, ()) = tokio::join!(poll(&node, json!({"holds": [held("j", 1)]})), cancel);
    assert!(begun.elapsed() < SOON, "the cancellation woke the poll");
    let order = json!([{"job": "j", "attempt": 1, "reason": "cancelled"}]);
    assert_eq!(response["stop"], order);
    let ended = json!([{"job": "j", "attempt": 1, "code": 143}]);
    let response = poll(&node, json!({"holds": [held("j", 1)], "completed": ended})).await;
    assert_eq!(response["completed"][0]["state"], "aborted");
    let response = poll(
        &node,
        json!({"wait_ms": 0, "holds": [held("j", 1), held("gone", 4)]}),
    )
    .await;
    assert_eq!(
        response["stop"],
        json!([{"job": "gone", "attempt": 4, "reason": "stale"}, {"job": "j", "attempt": 1, "reason": "stale"}])
    );
}

async fn assert_lost(node: &Node, job: &str) {
    let lost = node.get(&format!("/v1/jobs/{job}")).await.json();
    assert_eq!(
        (&lost["state"], &lost["reason"]),
        (&json!("aborted"), &json!("server_lost")),
        "{job}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn active_attempt_missing_from_two_consecutive_polls_is_lost() {
    let node = node().await;
    for job in ["a", "b", "c"] {
        submit(&node, job).await;
    }
    let all = json!([held("a", 1), held("b", 1), held("c", 1)]);
    poll(&node, json!({"holds": all, "started": all})).await;
    let state =
        async |job: &str| node.get(&format!("/v1/jobs/{job}")).await.json()["state"].clone();

    let without_b = json!([held("a", 1), held("c", 1)]);
    poll(&node, json!({"wait_ms": 0, "holds": without_b})).await;
    // A poll that lists the attempt resets the count.
    poll(&node, json!({"wait_ms": 0, "holds": all})).await;
    poll(&node, json!({"wait_ms": 0, "holds": without_b})).await;
    assert_eq!(state("b").await, "active");
    poll(&node, json!({"wait_ms": 0, "holds": without_b})).await;
    assert_lost(&node, "b").await;
    // The same for a worker that numbers its polls.
    for number in [1, 2] {
        assert_eq!(state("c").await, "active");
        let holds = json!([held("a", 1)]);
        poll(
            &node,
            json!({"number": number, "wait_ms": 0, "holds": holds}),
        )
        .await;
    }
    assert_lost(&node, "c").await;
    assert_eq!(state("a").await, "active");
}

/// Found by `scripts/chaos/cut-one-way --seed 2981793386285324335`: the network delivered old polls
/// after newer ones, and a healthy worker lost its attempts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reordered_polls_lose_no_attempts() {
    let node = node().await;
    submit(&node, "j").await;
    poll(&node, json!({"number": 1, "wait_ms": 0})).await;
    let attempts = json!([held("j", 1)]);
    poll(
        &node,
        json!({"number": 10, "holds": attempts, "started": attempts}),
    )
    .await;
    for number in (2..10).chain([10, 10]) {
        // Sent before the attempt was confirmed, or delivered twice.
        poll(&node, json!({"number": number, "wait_ms": 0, "holds": []})).await;
    }
    let response = poll(
        &node,
        json!({"number": 11, "wait_ms": 0, "holds": attempts}),
    )
    .await;
    assert_eq!(response["stop"], json!([]));
    let ended = json!([{"job": "j", "attempt": 1, "code": 0}]);
    let response = poll(
        &node,
        json!({"number": 12, "holds": attempts, "completed": ended}),
    )
    .await;
    assert_eq!(response["completed"][0]["state"], "complete");
}

/// A long timeout that was set by mistake and corrected must not delay the detection of a dead
/// worker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shorter_lease_applies_once_acknowledged() {
    let node = node().await;
    let timeouts =
        |job_timeout_s: u64| json!({"server_timeout_s": 1, "job_timeout_s": job_timeout_s});
    node.put("/v1/settings", timeouts(86_400)).await;
    submit(&node, "j").await;
    let attempts = json!([held("j", 1)]);
    let numbered_poll = async |number: u64, lease_ms: Value| {
        let body =
            json!({"number": number, "holds": attempts, "started": attempts, "lease_ms": lease_ms});
        poll(&node, body).await["lease_ms"].clone()
    };
    assert_eq!(numbered_poll(1, Value::Null).await, 86_401_000);
    node.put("/v1/settings", timeouts(1)).await;
    assert_eq!(numbered_poll(2, json!(86_401_000)).await, 2_000);
    assert_eq!(numbered_poll(3, json!(2_000)).await, 2_000);
    node.until("/v1/jobs/j", |job| job["reason"] == "server_lost")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_incarnation_supersedes_a_pending_poll() {
    let node = node().await;
    submit(&node, "j").await;
    poll(
        &node,
        json!({"holds": [held("j", 1)], "started": [held("j", 1)]}),
    )
    .await;
    let newer = async {
        node.until("/v1/servers/s1", |worker| worker["active"] == 1)
            .await;
        let response = poll(&node, json!({"incarnation": 2, "wait_ms": 0})).await;
        assert!(offered(&response).is_empty());
    };
    let held_poll = json!({"holds": [held("j", 1)], "wait_ms": 20_000});
    let begun = Instant::now();
    let (older, ()) = tokio::join!(try_poll(&node, held_poll), newer);
    assert!(begun.elapsed() < SOON, "the poll ended before its timeout");
    assert_eq!(older.outcome(), (409, "superseded".to_owned()));
    let response = try_poll(&node, json!({"wait_ms": 0})).await;
    assert_eq!(response.outcome(), (409, "superseded".to_owned()));
    assert_eq!(node.get("/v1/jobs/j").await.json()["reason"], "server_lost");
    let worker = node.get("/v1/servers/s1").await.json();
    assert_eq!(
        (&worker["incarnation"], &worker["online"]),
        (&json!(2), &json!(true))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_a_worker_ends_its_poll() {
    let node = node().await;
    let delete = async {
        assert_eq!(node.delete("/v1/servers/s1").await.status, 204);
    };
    let begun = Instant::now();
    let (held_poll, ()) = tokio::join!(try_poll(&node, json!({"wait_ms": 20_000})), delete);
    assert!(begun.elapsed() < SOON, "the poll ended before its timeout");
    assert_eq!(held_poll.outcome(), (404, "unknown_server".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offers_beyond_the_limit_come_in_the_next_poll() {
    let node = node().await;
    let jobs: Vec<Value> = (0..1_000)
        .map(|number| json!({"id": format!("j{number}")}))
        .collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    submit(&node, "last").await;
    let response = poll(&node, json!({"wait_ms": 0})).await;
    let first: Vec<Value> = offered(&response)
        .into_iter()
        .map(|job| held(job, 1))
        .collect();
    assert_eq!(first.len(), 1_000);
    let response = poll(&node, json!({"holds": first, "started": first})).await;
    assert_eq!(offered(&response), ["last"]);
    assert!(
        response["started"]
            .as_array()
            .is_some_and(|all| all.iter().all(|one| one["state"] == "active"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_executes_its_own_job() {
    let node = harness::single_node().await;
    let body = json!({"id": "c", "executor": "caller", "lease_s": 77});
    let job = node.post("/v1/jobs", body).await.json();
    assert_eq!(
        (&job["state"], &job["server"]),
        (&json!("starting"), &Value::Null)
    );
    let response = node.post("/v1/jobs/c/started", json!({"attempt": 1})).await;
    assert_eq!(
        response.json(),
        json!({"state": "active", "attempt": 1, "lease_s": 77, "cancel": false})
    );
    let beat = node
        .post("/v1/jobs/c/heartbeat", json!({"attempt": 1}))
        .await;
    assert_eq!(
        beat.json(),
        json!({"state": "active", "attempt": 1, "lease_s": 77, "cancel": false})
    );
    let stale = node
        .post("/v1/jobs/c/heartbeat", json!({"attempt": 2}))
        .await;
    assert_eq!(stale.outcome(), (409, "stale_attempt".to_owned()));
    node.post("/v1/jobs/c/cancel", json!({})).await;
    let beat = node.post("/v1/jobs/c/heartbeat", json!({})).await;
    assert_eq!(beat.json()["cancel"], true);
    node.post("/v1/jobs/c/completed", json!({"attempt": 1, "code": 0}))
        .await;
    let beat = node.post("/v1/jobs/c/heartbeat", json!({})).await;
    assert_eq!(beat.outcome(), (409, "final".to_owned()));

    node.post("/v1/jobs", json!({"id": "d", "delay_s": 60}))
        .await;
    let beat = node.post("/v1/jobs/d/heartbeat", json!({})).await;
    assert_eq!(
        beat.json(),
        json!({"state": "delayed", "attempt": 0, "cancel": false})
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seen_at_follows_the_latest_poll() {
    let node = node().await;
    let seen_at = async || node.get("/v1/servers/s1").await.json()["seen_at"].clone();
    poll(&node, json!({"wait_ms": 0})).await;
    let first = seen_at().await;
    assert!(first.is_string(), "{first}");
    // Each read derives it from two clocks, so two reads of the same poll can differ slightly.
    harness::until("a later `seen_at` in the list", || async {
        poll(&node, json!({"wait_ms": 0})).await;
        let listed = node.get("/v1/servers").await.json();
        (listed["items"][0]["seen_at"].as_str() > first.as_str()).then_some(())
    })
    .await;
    node.put("/v1/servers/never", json!({})).await;
    assert!(node.get("/v1/servers/never").await.json()["seen_at"].is_null());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_job_shows_its_exit_code() {
    let node = node().await;
    for (id, code) in [("clean", 0), ("killed", 143)] {
        submit(&node, id).await;
        node.poll(json!({"holds": [held(id, 1)], "started": [held(id, 1)]}))
            .await;
        node.post(&format!("/v1/jobs/{id}/cancel"), json!({})).await;
        node.poll(json!({"completed": [{"job": id, "attempt": 1, "code": code}]}))
            .await;
        let job = node.get(&format!("/v1/jobs/{id}")).await.json();
        assert_eq!(job["state"], "aborted");
        assert_eq!(job["reason"], "cancelled");
        assert_eq!(job["code"], code);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_missed_a_start_is_avoided_until_it_polls() {
    let node = node().await;
    node.put("/v1/servers/s2", json!({})).await;
    node.post(
        "/v1/servers/s2/poll",
        json!({"incarnation": 1, "wait_ms": 0}),
    )
    .await;
    node.put("/v1/settings", json!({"start_timeout_s": 1}))
        .await;
    submit(&node, "j").await;

    // Neither worker confirms, so each gets one attempt and the job then waits.
    let job = node
        .until("/v1/jobs/j", |job| job["state"] != "starting")
        .await;
    assert_eq!(job["state"], "queued");
    assert_eq!(job["attempt"], 2);
    for worker in ["/v1/servers/s1", "/v1/servers/s2"] {
        assert_eq!(node.get(worker).await.json()["online"], false);
    }

    node.put("/v1/settings", json!({})).await;
    assert_eq!(offered(&node.poll(json!({})).await), ["j"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missed_start_ends_the_open_poll() {
    let node = node().await;
    let settings = json!({"start_timeout_s": 1, "max_start_attempts": 10});
    assert_eq!(node.put("/v1/settings", settings).await.status, 200);
    submit(&node, "j").await;

    // On a busy machine, a poll may arrive after the timeout. It then gets the next attempt.
    for attempt in 1..10 {
        let body = json!({"holds": [held("j", attempt)], "wait_ms": 20_000});
        let sent = Instant::now();
        let response = try_poll(&node, body).await;
        assert!(sent.elapsed() < SOON, "the poll stayed open");
        if response.status != 200 {
            assert_eq!(response.json()["code"], "unknown_outcome");
            let next = poll(&node, json!({"wait_ms": 0})).await;
            assert_eq!(next["launches"][0]["attempt"], attempt + 1, "{next}");
            return;
        }
    }
    panic!("no poll was open at a start timeout");
}
