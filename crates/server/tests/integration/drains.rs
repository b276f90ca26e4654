//! Draining, leaving, deleting and expiring workers.

use crate::harness::{self, Node};
use http::Method;
use serde_json::{Value, json};

/// `s1` with a worker that polls, one job `active` and one `starting`.
async fn node() -> Node {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    for job in ["active", "starting"] {
        let limits = json!([{"type": "job", "rate": 9, "window": 604_800, "align": "utc"},
            {"type": "queue", "amount": 9}]);
        let request = json!({"id": job, "limits": limits});
        assert_eq!(node.post("/v1/jobs", request).await.status, 201);
    }
    node.poll(json!({"holds": held(), "started": held()})).await;
    assert_eq!(states(&node).await, ["active", "starting"]);
    node
}

fn held() -> Value {
    json!([{"job": "active", "attempt": 1}])
}

async fn states(node: &Node) -> [String; 2] {
    let state = async |job: &str| {
        let job = node.get(&format!("/v1/jobs/{job}")).await.json();
        job["state"].as_str().unwrap_or("?").to_owned()
    };
    [state("active").await, state("starting").await]
}

async fn worker(node: &Node) -> Value {
    let worker = node.get("/v1/servers/s1").await.json();
    json!([worker["enabled"], worker["online"], worker["draining"]])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn busy_worker_returns_its_offers_until_a_newer_poll_says_otherwise() {
    let node = node().await;
    let poll = async |number: u64, busy: bool| {
        let body = json!({"holds": held(), "number": number, "busy": busy});
        node.poll(body).await
    };
    assert_eq!(poll(2, true).await["launches"], json!([]));
    poll(1, false).await;
    assert_eq!(states(&node).await, ["active", "queued"]);
    assert_eq!(worker(&node).await, json!([true, true, false]));
    let stats = node.get("/v1/stats").await.json();
    assert!(stats.to_string().contains(r#""server_busy":1"#), "{stats}");

    assert_eq!(poll(3, false).await["launches"][0]["attempt"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn draining_worker_gets_no_offers_and_unconfirmed_jobs_requeue() {
    let node = node().await;
    let response = node.poll(json!({"holds": held(), "draining": true})).await;
    assert_eq!(response["launches"], json!([]));
    assert_eq!(
        response.get("drain"),
        None,
        "the worker started the drain itself"
    );
    assert_eq!(states(&node).await, ["active", "queued"]);
    assert_eq!(worker(&node).await, json!([true, true, true]));
    let job = node.get("/v1/jobs/starting").await.json();
    let meta = job["meta"].to_string();
    assert!(meta.contains("its worker is draining"), "{meta}");

    // Repeating it changes nothing, and a confirmation that was in flight is rejected.
    let stale = json!([{"job": "starting", "attempt": 1}]);
    let body = json!({"holds": held(), "draining": true, "started": stale});
    let response = node.poll(body).await;
    assert_eq!(response["started"][0]["error"], "stale_attempt");
    assert_eq!(states(&node).await, ["active", "queued"]);

    // The worker finishes and leaves. The next incarnation gets the queued job.
    let end = json!([{"job": "active", "attempt": 1, "code": 0}]);
    node.poll(json!({"holds": held(), "draining": true, "completed": end}))
        .await;
    let leave = node
        .post("/v1/servers/s1/leave", json!({"incarnation": 1}))
        .await;
    assert_eq!(leave.json()["online"], false);
    assert_eq!(states(&node).await, ["complete", "queued"]);
    let response = node.poll(json!({"incarnation": 2})).await;
    assert_eq!(response["launches"][0]["job"], "starting");
    assert_eq!(worker(&node).await, json!([true, true, false]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drain_wakes_the_poll_and_lasts_until_enabled() {
    let node = node().await;
    let drain = async {
        node.until_long_polls(1).await;
        let response = node.post("/v1/servers/s1/drain", json!({})).await;
        assert_eq!(response.json()["draining"], true);
    };
    let held_poll = json!({"holds": [{"job": "active", "attempt": 1}, {"job": "starting", "attempt": 1}],
        "wait_ms": 20_000});
    let (response, ()) = tokio::join!(node.poll(held_poll), drain);
    assert_eq!(response["drain"], true);
    assert_eq!(worker(&node).await, json!([false, true, true]));
    assert_eq!(states(&node).await, ["active", "queued"]);

    // A restarted worker gets no jobs until it is enabled.
    let leave = node
        .post("/v1/servers/s1/leave", json!({"incarnation": 1}))
        .await;
    assert_eq!(leave.status, 200);
    assert_eq!(
        states(&node).await,
        ["aborted", "queued"],
        "its active attempt is lost"
    );
    let response = node.poll(json!({"incarnation": 2})).await;
    assert_eq!(response["launches"], json!([]));
    assert_eq!(response.get("drain"), None, "the new worker is not drained");
    assert_eq!(
        node.put("/v1/servers/s1", json!({"enabled": true}))
            .await
            .status,
        200
    );
    let response = node.poll(json!({"incarnation": 2})).await;
    assert_eq!(response["launches"][0]["job"], "starting");

    let unknown = node.post("/v1/servers/s9/drain", json!({})).await;
    assert_eq!(unknown.outcome(), (404, "unknown_server".to_owned()));
}

/// A poll that was sent before the worker left must not bring it back online.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_poll_does_not_revive_a_departed_worker() {
    let node = node().await;
    let leave = async {
        node.until_long_polls(1).await;
        let leave = json!({"incarnation": 1});
        let response = node.post("/v1/servers/s1/leave", leave).await;
        assert_eq!(response.json()["online"], false);
    };
    // Leaving ends the worker's attempts, which wakes this poll.
    let poll = json!({"incarnation": 1, "wait_ms": 20_000,
        "holds": [{"job": "active", "attempt": 1}, {"job": "starting", "attempt": 1}]});
    let (response, ()) = tokio::join!(node.post("/v1/servers/s1/poll", poll), leave);
    assert_eq!(response.outcome(), (503, "unknown_outcome".to_owned()));
    assert_eq!(worker(&node).await, json!([true, false, false]));
    assert_eq!(states(&node).await, ["aborted", "queued"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_with_active_jobs_cannot_be_deleted() {
    let node = node().await;
    let rejected = node.delete("/v1/servers/s1").await;
    assert_eq!(rejected.outcome(), (409, "in_use".to_owned()));
    assert_eq!(rejected.json()["detail"], "still in use by active");
    assert_eq!(states(&node).await, ["active", "starting"]);

    let end = json!([{"job": "active", "attempt": 1, "code": 0}]);
    node.poll(json!({"holds": held(), "completed": end})).await;
    assert_eq!(node.delete("/v1/servers/s1").await.status, 204);
    assert_eq!(states(&node).await, ["complete", "queued"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_self_registered_workers_expire() {
    let node = harness::single_node().await;
    let register = async || {
        let prefer = [("prefer", "wait=1, Ephemeral; a=b")];
        let put = node.json(Method::PUT, "/v1/servers/s1", &prefer, json!({}));
        assert_eq!(put.await.status, 200);
    };
    let expires = || {
        node.replica
            .read(|state| state.worker_expires_at("s1").is_some())
    };
    register().await;
    assert!(expires());
    node.poll(json!({})).await;
    assert!(!expires());
    node.post("/v1/servers/s1/leave", json!({"incarnation": 1}))
        .await;
    assert!(expires());

    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    register().await;
    assert!(!expires());
}

#[tokio::test]
async fn job_of_a_worker_that_is_lost_while_draining_is_requeued_on_request() {
    for (drain, state) in [
        (json!({"requeue": true}), "queued"),
        (json!({"requeue": true, "no_retry": held()}), "aborted"),
        (
            json!({"requeue": true, "no_retry": [{"job": "gone", "attempt": 1}]}),
            "queued",
        ),
        (json!({}), "aborted"),
    ] {
        let node = node().await;
        // An admin's drain is in the state before the worker reports it.
        node.call(200, "POST /v1/servers/s1/drain", json!({})).await;
        let mut poll = drain.clone();
        (poll["holds"], poll["draining"]) = (held(), true.into());
        for _ in 0..2 {
            node.poll(poll.clone()).await;
        }
        node.call(200, "POST /v1/servers/s1/leave", json!({"incarnation": 1}))
            .await;
        assert_eq!(states(&node).await[0], state, "{drain}");
    }
}
