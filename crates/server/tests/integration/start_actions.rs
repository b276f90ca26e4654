//! Start actions: the HTTP request that the leader sends before it offers an attempt.

use std::time::Duration;

use crate::harness::{self, Node};
use axum::body::Bytes;
use axum::extract::State;
use axum::routing::post;
use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// The body of all the receiver's responses.
const RESPONSE_BODY: &str = "the disk is full";
/// The most requests that can wait for the test to read them.
const REQUESTS_MAX: usize = 64;

/// Receives start actions, and responds with the status that the test chooses.
struct Receiver {
    url: String,
    requests: mpsc::Receiver<ActionRequest>,
}

struct ActionRequest {
    headers: HeaderMap,
    body: Value,
    response: oneshot::Sender<StatusCode>,
}

impl Receiver {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!(
            "http://{}/hook?secret=1",
            listener.local_addr().expect("bound")
        );
        let (sender, requests) = mpsc::channel(REQUESTS_MAX);
        let router = axum::Router::new()
            .route("/hook", post(receive))
            .with_state(sender);
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { url, requests }
    }

    async fn request(&mut self) -> ActionRequest {
        let request = timeout(harness::TIMEOUT, self.requests.recv()).await;
        request
            .expect("a request in time")
            .expect("the receiver is running")
    }

    fn is_quiet(&mut self) -> bool {
        self.requests.try_recv().is_err()
    }
}

async fn receive(
    State(requests): State<mpsc::Sender<ActionRequest>>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, &'static str) {
    let (response, responded) = oneshot::channel();
    let body = serde_json::from_slice(&body).expect("JSON");
    let request = ActionRequest {
        headers,
        body,
        response,
    };
    if requests.send(request).await.is_err() {
        return (StatusCode::GONE, RESPONSE_BODY);
    }
    // If the test drops the sender, the request hangs.
    match responded.await {
        Ok(status) => (status, RESPONSE_BODY),
        Err(_) => std::future::pending().await,
    }
}

/// A node with the worker `s1`, which polls, and the event `e`.
async fn node(action: Value, more: Value) -> Node {
    let node = harness::single_node().await;
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let mut event = more;
    event["on_start"] = action;
    let response = node.put("/v1/events/e", event).await;
    assert_eq!(response.status, 200, "{:?}", response.json());
    node
}

async fn submit(node: &Node, body: Value) {
    let response = node.post("/v1/jobs", body).await;
    assert_eq!(response.status, 201, "{:?}", response.json());
}

fn held() -> Value {
    json!([{"job": "j", "attempt": 1}])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn attempt_is_offered_after_its_action() {
    let mut receiver = Receiver::start().await;
    let action = json!({"url": receiver.url, "headers": {"x-team": "crm"}});
    let node = node(action, json!({})).await;
    submit(&node, json!({"id": "j", "event": "e", "params": {"n": 1}})).await;
    let request = receiver.request().await;
    assert_eq!(request.headers["x-team"], "crm");
    assert_eq!(request.headers["content-type"], "application/json");
    assert_eq!(request.headers["idempotency-key"], "j/1");
    let job = node.get("/v1/jobs/j").await.json();
    let expected = json!({"job": "j", "attempt": 1, "event": "e", "pool": "event:e", "priority": 0,
        "params": {"n": 1}, "server": "s1", "start_at": job["started_at"],
        "start_at_us": request.body["start_at_us"], "start_index": job["start_index"]});
    assert_eq!(request.body, expected);

    assert_eq!(node.poll(json!({})).await["launches"], json!([]));
    // A confirmation of an attempt that was not offered is rejected.
    let response = node.poll(json!({"holds": held(), "started": held()})).await;
    assert_eq!(response["started"][0]["error"], "start_action_pending");
    assert_eq!(response["started"][0]["state"], "starting");

    let (response, _) = tokio::join!(node.poll(json!({"wait_ms": 20_000})), async {
        request.response.send(StatusCode::NO_CONTENT)
    });
    assert_eq!(response["launches"][0]["job"], "j");
    let response = node.poll(json!({"holds": held(), "started": held()})).await;
    assert_eq!(response["started"][0]["state"], "active");
    assert!(receiver.is_quiet(), "one request per attempt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_action_ends_the_job_and_refunds_the_start() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "job", "rate": 2, "window": 604_800, "align": "utc"}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    submit(&node, json!({"id": "j", "event": "e"})).await;
    let request = receiver.request().await;
    let window = node.get("/v1/windows").await.json();
    assert_eq!(window["items"][0]["count"], 1, "taken before the action");
    request
        .response
        .send(StatusCode::BAD_GATEWAY)
        .expect("the request is pending");
    let job = node
        .until("/v1/jobs/j", |job| job["state"] == "complete")
        .await;
    assert_eq!(job["code"], 125);
    let description = job["description"].as_str().expect("a description");
    assert!(description.starts_with(RESPONSE_BODY), "{description}");
    let cause = description.lines().last().expect("a cause");
    assert!(
        cause.contains("502") && cause.contains("/hook"),
        "{description}"
    );
    assert!(!description.contains("secret"), "{description}");
    let window = node.get("/v1/windows").await.json();
    assert_ne!(window["items"][0]["count"], 1, "refunded: {window}");
    assert_eq!(node.poll(json!({})).await["launches"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_out_action_can_continue_the_job() {
    let mut receiver = Receiver::start().await;
    // The action's own timeout, and then the one that the start timeout imposes.
    for (timeout_s, start_timeout_s) in [(1, 30), (300, 6)] {
        let action = json!({"url": receiver.url, "timeout_s": timeout_s, "on_failure": "continue"});
        let node = node(action, json!({})).await;
        let settings = json!({"start_timeout_s": start_timeout_s});
        assert_eq!(node.put("/v1/settings", settings).await.status, 200);
        submit(&node, json!({"id": "j", "event": "e"})).await;
        let request = receiver.request().await;
        let response = node.poll(json!({"wait_ms": 20_000})).await;
        let offered = &response["launches"][0];
        assert_eq!(
            (&offered["job"], &offered["attempt"]),
            (&json!("j"), &json!(1)),
            "{response}"
        );
        drop(request);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_uses_a_retry() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "retry", "amount": 1, "duration": 1}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    submit(&node, json!({"id": "j", "event": "e"})).await;
    let first = receiver.request().await;
    first
        .response
        .send(StatusCode::FOUND)
        .expect("the request is pending");
    let second = receiver.request().await;
    assert_eq!(second.body["attempt"], 2);
    second
        .response
        .send(StatusCode::OK)
        .expect("the request is pending");
    let response = node.poll(json!({"wait_ms": 20_000})).await;
    assert_eq!(response["launches"][0]["attempt"], 2, "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_callers_confirmation_waits_for_the_action() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    let body = json!({"id": "j", "event": "e", "executor": "caller", "lease_s": 600});
    submit(&node, body).await;
    let request = receiver.request().await;
    assert_eq!(request.body.get("server"), None);
    let confirm = json!({"attempt": 1});
    let short = [("fermata-timeout-ms", "300")];
    let early = node
        .json(
            http::Method::POST,
            "/v1/jobs/j/started",
            &short,
            confirm.clone(),
        )
        .await;
    assert_eq!(early.outcome(), (503, "start_action_pending".to_owned()));
    let (confirmed, _) = tokio::join!(node.post("/v1/jobs/j/started", confirm), async {
        request.response.send(StatusCode::OK)
    });
    assert_eq!(confirmed.json()["state"], "active");
}

/// A log entry for it would advance time first. That could start the attempt, which would then be
/// confirmed without its start action.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn early_confirmation_changes_nothing() {
    let receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    let later = json!({"id": "j", "event": "e", "executor": "caller", "delay_s": 3_600});
    submit(&node, later).await;
    let applied = node.replica.status().applied;
    for (job, outcome) in [("j", (409, "stale_attempt")), ("k", (404, "unknown_job"))] {
        let started = format!("/v1/jobs/{job}/started");
        let response = node.post(&started, json!({"attempt": 1})).await;
        assert_eq!(response.outcome(), (outcome.0, outcome.1.to_owned()));
        let reported = json!([{"job": job, "attempt": 1}]);
        let response = node.poll(json!({"started": reported})).await;
        assert_eq!(response["started"][0]["error"], outcome.1);
    }
    assert_eq!(
        node.replica.status().applied,
        applied,
        "nothing was committed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn job_is_cancelled_during_its_action() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    submit(&node, json!({"id": "j", "event": "e"})).await;
    let request = receiver.request().await;
    node.post("/v1/jobs/j/cancel", json!({})).await;
    // The receiver never responds.
    drop(request);
    let job = node.get("/v1/jobs/j").await.json();
    assert_eq!(
        (&job["state"], &job["reason"]),
        (&json!("aborted"), &json!("cancelled"))
    );
    let response = node.poll(json!({"wait_ms": 300})).await;
    assert_eq!(response["launches"], json!([]));
}

/// A takeover requeues the attempt, and the new leader sends the action for the next one (S39).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_leader_repeats_the_action_for_the_next_attempt() {
    let mut receiver = Receiver::start().await;
    let nodes = harness::three_nodes().await;
    let node = &nodes[0];
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let event = json!({"on_start": {"url": receiver.url}});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    submit(node, json!({"id": "j", "event": "e"})).await;
    let first = receiver.request().await;
    assert_eq!(first.body["attempt"], 1);
    let moved = node
        .post_until_known("/v1/cluster/transfer", json!({}))
        .await;
    assert_eq!(moved.status, 200, "{:?}", moved.json());
    let second = receiver.request().await;
    assert!(second.body["attempt"].as_u64() > Some(1), "{}", second.body);
    second
        .response
        .send(StatusCode::OK)
        .expect("the request is pending");
    let attempt = second.body["attempt"].clone();
    harness::until("an offer of the next attempt", || async {
        let body = json!({"incarnation": 1, "wait_ms": 0});
        let response = node.post("/v1/servers/s1/poll", body).await;
        (response.status == 200 && response.json()["launches"][0]["attempt"] == attempt)
            .then_some(())
    })
    .await;
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_action_is_rejected_when_defined() {
    let node = harness::single_node().await;
    let long = "x".repeat(3_000);
    let many: serde_json::Map<String, Value> =
        (0..17).map(|n| (format!("x-{n}"), json!(""))).collect();
    for (action, field) in [
        (json!({"url": "ftp://hooks/"}), "on_start.url"),
        (json!({"url": "hooks"}), "on_start.url"),
        (json!({"url": "http://"}), "on_start.url"),
        (json!({"url": "http://me:secret@hooks/"}), "on_start.url"),
        (
            json!({"url": format!("http://hooks/{long}")}),
            "on_start.url",
        ),
        (
            json!({"url": "http://hooks/", "timeout_s": 0}),
            "on_start.timeout_s",
        ),
        (
            json!({"url": "http://hooks/", "timeout_s": 301}),
            "on_start.timeout_s",
        ),
        (
            json!({"url": "http://hooks/", "headers": {"Host": "x"}}),
            "on_start.headers",
        ),
        (
            json!({"url": "http://hooks/", "headers": {"a b": "x"}}),
            "on_start.headers",
        ),
        (
            json!({"url": "http://hooks/", "headers": {"Idempotency-Key": "x"}}),
            "on_start.headers",
        ),
        (
            json!({"url": "http://hooks/", "headers": {"a": "x\ny"}}),
            "on_start.headers",
        ),
        (
            json!({"url": "http://hooks/", "headers": {"a": long}}),
            "on_start.headers",
        ),
        (
            json!({"url": "http://hooks/", "headers": many}),
            "on_start.headers",
        ),
    ] {
        let response = node.put("/v1/events/e", json!({"on_start": action})).await;
        assert_eq!(
            response.outcome(),
            (400, "invalid_request".to_owned()),
            "{action}"
        );
        assert_eq!(response.json()["field"], field, "{action}");
    }
    let action = json!({"url": "http://hooks/a?b=c", "headers": {"x": "y"}, "timeout_s": 300,
        "on_failure": "continue"});
    let response = node.put("/v1/events/e", json!({"on_start": action})).await;
    assert_eq!(response.json()["on_start"], action);
}

/// Actions beyond the limit wait, and none is lost. A receiver that hangs must not delay the jobs
/// of other events.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_actions_are_limited() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url, "timeout_s": 60}), json!({})).await;
    let mut other_receiver = Receiver::start().await;
    let other = json!({"on_start": {"url": other_receiver.url, "timeout_s": 60}});
    assert_eq!(node.put("/v1/events/other", other).await.status, 200);
    let jobs: Vec<Value> = (0..50)
        .map(|number| json!({"id": format!("j{number}"), "event": "e"}))
        .collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    let mut requests = Vec::new();
    for _ in 0..32 {
        requests.push(receiver.request().await);
    }
    let more = timeout(Duration::from_millis(200), receiver.requests.recv()).await;
    assert!(more.is_err(), "no 33rd at the same time");
    submit(&node, json!({"id": "k", "event": "other"})).await;
    let request = other_receiver.request().await;
    assert_eq!(request.body["job"], "k");
    request
        .response
        .send(StatusCode::OK)
        .expect("the request is pending");

    // A cancelled job frees its slot.
    let cancelled = requests.remove(0);
    let id = cancelled.body["job"].as_str().expect("an id").to_owned();
    node.post(&format!("/v1/jobs/{id}/cancel"), json!({})).await;
    requests.push(receiver.request().await);
    for request in requests {
        request
            .response
            .send(StatusCode::OK)
            .expect("the request is pending");
    }
    for _ in 33..50 {
        receiver
            .request()
            .await
            .response
            .send(StatusCode::OK)
            .expect("the request is pending");
    }
    harness::until("offers of all jobs", || async {
        let response = node.poll(json!({})).await;
        // All except the cancelled job, plus the job of the other event.
        (response["launches"].as_array()?.len() == 50).then_some(())
    })
    .await;
}

/// A pooled connection can close just as it is reused. That must not fail the job.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_may_close_its_connections() {
    const JOBS: usize = 60;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("bound"));
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut received = Vec::new();
                while !received.ends_with(b"}") {
                    if connection.read_buf(&mut received).await.unwrap_or(0) == 0 {
                        return;
                    }
                }
                let response = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                let _ = connection.write_all(response).await;
            });
        }
    });
    let node = node(json!({"url": url}), json!({})).await;
    let jobs: Vec<Value> = (0..JOBS).map(|_| json!({"event": "e"})).collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    harness::until("offers of all jobs", || async {
        let response = node.poll(json!({})).await;
        (response["launches"].as_array()?.len() == JOBS).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_job_gets_a_new_notice_with_its_tenant_and_cost() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "job", "rate": 100, "window": 60}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    let cost = json!({"event:e": 7});
    submit(
        &node,
        json!({"id": "j", "event": "e", "tenant": "a", "cost": cost}),
    )
    .await;
    let request = receiver.request().await;
    request
        .response
        .send(StatusCode::OK)
        .expect("the request is pending");
    node.poll(json!({"wait_ms": 20_000})).await;
    node.poll(json!({"holds": held(), "started": held()})).await;
    let ended = json!({"job": "j", "attempt": 1, "code": 1, "throttled": {"retry_after_s": 1}});
    node.poll(json!({"completed": [ended]})).await;
    let notice = receiver.request().await.body;
    assert_eq!(notice["attempt"], 2);
    assert_eq!((&notice["tenant"], &notice["cost"]), (&json!("a"), &cost));
}
