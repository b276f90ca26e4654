//! `POST /v1/watches/{id}`: one long poll for many jobs.

use fermata_api::headers::TIMEOUT_MS;
use http::Method;
use serde_json::{Value, json};

use crate::forwarding::transfer_leadership;
use crate::harness::{self, Node, Response};

const WATCH: &str = "/v1/watches/w";
/// Longer than any test takes.
const WAIT_MS: u64 = 25_000;

async fn ok(node: &Node, path: &str, body: Value) -> Value {
    let response = node.post_until_known(path, body).await;
    assert!(response.status < 300, "{path}: {}", response.json());
    response.json()
}

async fn watch(node: &Node, body: Value) -> Value {
    ok(node, WATCH, body).await
}

async fn wait(node: &Node) -> Response {
    node.post(WATCH, json!({"wait_ms": WAIT_MS})).await
}

fn nothing() -> Value {
    json!({"jobs": [], "unknown": []})
}

/// Each reported job as `ID STATE ATTEMPT`.
fn reported(response: &Value) -> Vec<String> {
    let jobs = response["jobs"].as_array().expect("jobs");
    let line = |job: &Value| format!("{} {} {}", job["id"], job["state"], job["attempt"]);
    jobs.iter().map(|job| line(job).replace('"', "")).collect()
}

/// Submits callers' jobs that share one slot.
async fn submit(node: &Node, ids: &[&str]) {
    for id in ids {
        let limits = json!([
            {"type": "job", "amount": 1, "cap_key": "k"},
            {"type": "queue", "amount": 10},
        ]);
        let job = json!({"id": id, "executor": "caller", "lease_s": 600, "limits": limits});
        ok(node, "/v1/jobs", job).await;
    }
}

async fn cancel(node: &Node, id: &str) {
    ok(node, &format!("/v1/jobs/{id}/cancel"), json!({})).await;
}

/// Runs `action` while a request of the watch waits, and returns that request's response.
async fn during_wait(node: &Node, action: impl Future<Output = ()>) -> Response {
    let acted = async {
        node.until_long_polls(1).await;
        action.await;
    };
    tokio::join!(wait(node), Box::pin(acted)).0
}

#[tokio::test]
async fn each_job_is_reported_once() {
    let node = harness::single_node().await;
    submit(&node, &["a", "b", "c"]).await;
    let index = *node.replica.applied().borrow();
    let first = json!({"new": true, "start": ["a", "b"], "end": ["b", "c", "absent", "a b"]});
    let first = watch(&node, first).await;
    assert_eq!(reported(&first), ["a starting 1"]);
    assert_eq!(first["unknown"], json!(["absent", "a b"]));
    assert_eq!(watch(&node, json!({})).await, nothing());
    assert_eq!(*node.replica.applied().borrow(), index);

    let started = during_wait(&node, cancel(&node, "a")).await.json();
    assert_eq!(reported(&started), ["b starting 1"]);
    cancel(&node, "b").await;
    assert_eq!(watch(&node, json!({"wait_ms": 20})).await, nothing());
    ok(&node, "/v1/jobs/c/started", json!({"attempt": 1})).await;
    let report = json!({"attempt": 1, "code": 3, "description": "why"});
    let job = ok(&node, "/v1/jobs/c/completed", report).await;
    let ended = wait(&node).await.json();
    for field in ["id", "state", "code", "description", "ended_at"] {
        assert_eq!(ended["jobs"][0][field], job[field], "{field}");
    }
    let full = watch(&node, json!({"end": ["c"], "full": true})).await;
    assert_eq!(full, json!({"jobs": [], "full_jobs": [job], "unknown": []}));

    let metrics = node.get("/metrics").await;
    let metrics = String::from_utf8_lossy(&metrics.bytes);
    let mut lines = metrics.lines().filter(|it| it.contains("/v1/watches"));
    assert!(lines.clone().next().is_some() && lines.all(|it| !it.contains("duration")));
}

#[tokio::test]
async fn next_request_ends_the_wait_and_takes_over() {
    let node = harness::single_node().await;
    submit(&node, &["a", "b", "c"]).await;
    assert_eq!(watch(&node, json!({"end": ["a"]})).await["expired"], true);
    watch(&node, json!({"new": true, "end": ["b"], "number": 1})).await;
    let change = async {
        watch(&node, json!({"remove": ["b"], "end": ["c"], "number": 3})).await;
    };
    assert_eq!(during_wait(&node, change).await.json(), nothing());
    watch(&node, json!({"remove": ["c"], "number": 2})).await;
    let (timeout, body) = ([(TIMEOUT_MS, "200")], json!({"wait_ms": 30_000}));
    let shortened = node.json(Method::POST, WATCH, &timeout, body).await;
    assert_eq!(shortened.json(), nothing());
    cancel(&node, "b").await;
    cancel(&node, "c").await;
    assert_eq!(reported(&wait(&node).await.json()), ["c aborted 0"]);
}

#[tokio::test]
async fn throttled_job_is_reported_at_its_next_start() {
    let node = harness::single_node().await;
    let quota = json!({"rates": [{"count": 10, "per_seconds": 3600}]});
    assert_eq!(node.put("/v1/quotas/q", quota).await.status, 200);
    let job = json!({"id": "j", "quota": "q", "executor": "caller", "confirm": true});
    ok(&node, "/v1/jobs", job).await;
    let first = watch(&node, json!({"new": true, "start": ["j"]})).await;
    assert_eq!(reported(&first), ["j active 1"]);
    let report = json!({"attempt": 1, "code": 1, "throttled": {"retry_after_s": 3600}});
    ok(&node, "/v1/jobs/j/completed", report).await;
    assert_eq!(watch(&node, json!({"start": ["j"]})).await, nothing());
    assert_eq!(node.delete("/v1/windows/cap:q/backoff").await.status, 204);
    assert_eq!(reported(&wait(&node).await.json()), ["j active 2"]);
}

#[tokio::test]
async fn job_that_a_rate_aborted_has_a_retry_delay() {
    let node = harness::single_node().await;
    let quota = json!({"rates": [{"count": 1, "per_seconds": 3600}]});
    assert_eq!(node.put("/v1/quotas/q", quota).await.status, 200);
    ok(&node, "/v1/quotas/q/take", json!({})).await;
    let job = json!({"id": "j", "quota": "q", "executor": "caller", "queue_timeout_s": 1});
    ok(&node, "/v1/jobs", job).await;
    let request = json!({"new": true, "start": ["j"], "wait_ms": WAIT_MS});
    let response = watch(&node, request).await;
    assert_eq!(response["jobs"][0]["reason"], "rate_limited");
    assert!(response["retry_after_ms"]["j"].as_u64() > Some(3_000_000));
}

#[tokio::test]
async fn joined_submission_is_reported_under_its_own_id() {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/events/e", json!({})).await.status, 200);
    for id in ["first", "second"] {
        let job = json!({"id": id, "event": "e", "dedup_key": "k", "delay_s": 3600});
        ok(&node, "/v1/jobs", job).await;
    }
    watch(&node, json!({"new": true, "end": ["second"]})).await;
    cancel(&node, "first").await;
    let response = wait(&node).await.json();
    assert_eq!(reported(&response), ["second aborted 0"]);
    assert_eq!(response["jobs"][0]["deduplicated"], true);
}

#[tokio::test]
async fn charged_take_is_reported_after_its_retention() {
    let node = harness::single_node().await;
    let settings = node.put("/v1/settings", json!({"finished_max": 1})).await;
    let quota = json!({"rates": [{"count": 1, "per_seconds": 3600}]});
    let quota = node.put("/v1/quotas/q", quota).await;
    assert_eq!((settings.status, quota.status), (200, 200));
    let queued = json!({"path": "/v1/quotas/q/take?timeout_s=600", "idempotency_key": "t"});
    let batch = json!({"requests": [{"path": "/v1/quotas/q/take"}, queued]});
    let batch = ok(&node, "/v1/batch", batch).await;
    let id = batch["responses"][1]["body"]["id"].as_str().unwrap();
    watch(&node, json!({"new": true, "end": [id]})).await;
    node.delete("/v1/windows/cap:q").await;
    for other in ["a", "b"] {
        submit(&node, &[other]).await;
        cancel(&node, other).await;
    }
    assert_eq!(node.get(&format!("/v1/jobs/{id}")).await.status, 404);
    let job = &wait(&node).await.json()["jobs"][0];
    let seen = json!([job["id"], job["state"], job["result"]]);
    assert_eq!(seen, json!([id, "complete", "succeeded"]));
}

#[tokio::test]
async fn requests_and_responses_are_bounded() {
    let node = harness::single_node().await;
    let ids = |count: usize| Vec::from_iter((0..count).map(|number| number.to_string()));
    for (field, body) in [
        ("wait_ms", json!({"wait_ms": 30_001})),
        ("start", json!({"start": ids(20_001)})),
        ("end", json!({"remove": ids(20_000), "end": ["j"]})),
        ("end[0]", json!({"end": [1]})),
        (
            "end[1]",
            json!({"new": true, "end": ["j", "x".repeat(4_000_000)]}),
        ),
        ("start[0]", json!({"start": ["x".repeat(65)]})),
    ] {
        let problem = node.post(WATCH, body).await;
        assert_eq!(
            (problem.status, &problem.json()["field"]),
            (400, &json!(field))
        );
    }
    let ids = ids(1_001);
    let response = watch(&node, json!({"new": true, "end": ids})).await;
    assert_eq!(response["unknown"], json!(ids[..1_000]));
    assert_eq!(wait(&node).await.json()["unknown"], json!(ids[1_000..]));
}

#[tokio::test]
async fn closed_connection_drops_the_watch() {
    let node = harness::single_node().await;
    watch(&node, json!({"new": true})).await;
    tokio::select! {
        response = wait(&node) => panic!("{response:?}"),
        () = node.until_long_polls(1) => {}
    }
    node.until_long_polls(0).await;
    assert_eq!(watch(&node, json!({})).await["expired"], true);
}

#[tokio::test]
async fn shutdown_ends_the_wait() {
    let mut node = harness::single_node().await;
    watch(&node, json!({"new": true})).await;
    let url = format!("{}{WATCH}", node.url);
    let waiting = tokio::spawn(async move {
        let (client, body) = (harness::client(), json!({"wait_ms": WAIT_MS}).to_string());
        harness::request(&client, Method::POST, &url, &[harness::JSON], body).await
    });
    node.until_long_polls(1).await;
    node.stop_serving().await;
    assert_eq!(waiting.await.unwrap().outcome(), (503, "no_leader".into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn watch_is_forwarded_and_ends_with_leadership_or_quorum() {
    let nodes = harness::three_nodes().await;
    submit(&nodes[0], &["a", "b", "c"]).await;
    watch(&nodes[1], json!({"new": true, "end": ["b", "c"]})).await;
    let ended = during_wait(&nodes[2], cancel(&nodes[0], "c")).await;
    assert_eq!(reported(&ended.json()), ["c aborted 0"]);

    let moved = during_wait(&nodes[2], transfer_leadership(&nodes, 1)).await;
    assert!(moved.status == 503 || moved.json()["expired"] == true);
    let leader = &nodes[1];
    assert_eq!(watch(leader, json!({})).await["expired"], true);

    watch(leader, json!({"new": true, "end": ["b"]})).await;
    let stop_others = async {
        for other in [&nodes[0], &nodes[2]] {
            other.replica.shutdown().await.unwrap();
        }
        // Whether or not it has noticed, it cannot know that this job does not exist.
        let (timeout, body) = ([(TIMEOUT_MS, "200")], json!({"new": true, "end": ["x"]}));
        let added = leader.json(Method::POST, "/v1/watches/v", &timeout, body);
        assert_eq!(added.await.outcome(), (503, "no_leader".into()));
    };
    let alone = during_wait(leader, stop_others).await;
    assert_eq!(alone.outcome(), (503, "no_leader".into()));
}
