//! Start actions: the leader's HTTP call between a start and its hand-out.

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

/// What the receiver says whatever it answers.
const SAID: &str = "the disk is full";
/// Most calls that wait for the test to look at them.
const CALLS_MAX: usize = 64;

/// A receiver of start actions that answers what the test says.
struct Receiver {
    url: String,
    calls: mpsc::Receiver<Call>,
}

struct Call {
    headers: HeaderMap,
    body: Value,
    answer: oneshot::Sender<StatusCode>,
}

impl Receiver {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!(
            "http://{}/hook?secret=1",
            listener.local_addr().expect("bound")
        );
        let (sender, calls) = mpsc::channel(CALLS_MAX);
        let router = axum::Router::new()
            .route("/hook", post(receive))
            .with_state(sender);
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { url, calls }
    }

    async fn call(&mut self) -> Call {
        let call = timeout(harness::PATIENCE, self.calls.recv()).await;
        call.expect("a call in time").expect("it serves")
    }

    fn is_quiet(&mut self) -> bool {
        self.calls.try_recv().is_err()
    }
}

async fn receive(
    State(calls): State<mpsc::Sender<Call>>,
    headers: HeaderMap,
    body: Bytes,
) -> (StatusCode, &'static str) {
    let (answer, answered) = oneshot::channel();
    let body = serde_json::from_slice(&body).expect("JSON");
    let call = Call {
        headers,
        body,
        answer,
    };
    if calls.send(call).await.is_err() {
        return (StatusCode::GONE, SAID);
    }
    // Dropped by the test: it is never answered.
    match answered.await {
        Ok(status) => (status, SAID),
        Err(_) => std::future::pending().await,
    }
}

/// A node with server `s1`, whose worker polls, and the event `e`.
async fn node(action: Value, more: Value) -> Node {
    let node = harness::alone().await;
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let mut event = more;
    event["on_start"] = action;
    let answer = node.put("/v1/events/e", event).await;
    assert_eq!(answer.status, 200, "{:?}", answer.json());
    node
}

async fn launch(node: &Node, body: Value) {
    let answer = node.post("/v1/jobs", body).await;
    assert_eq!(answer.status, 201, "{:?}", answer.json());
}

fn held() -> Value {
    json!([{"job": "j", "attempt": 1}])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attempt_is_handed_out_once_its_action_is_over() {
    let mut receiver = Receiver::start().await;
    let action = json!({"url": receiver.url, "headers": {"x-team": "crm"}});
    let node = node(action, json!({})).await;
    launch(&node, json!({"id": "j", "event": "e", "params": {"n": 1}})).await;
    let call = receiver.call().await;
    assert_eq!(call.headers["x-team"], "crm");
    assert_eq!(call.headers["content-type"], "application/json");
    assert_eq!(call.headers["idempotency-key"], "j/1");
    let job = node.get("/v1/jobs/j").await.json();
    let told = json!({"job": "j", "attempt": 1, "event": "e", "pool": "event:e", "priority": 0,
        "params": {"n": 1}, "server": "s1", "start_at": job["started_at"],
        "start_at_us": call.body["start_at_us"], "start_index": job["start_index"]});
    assert_eq!(call.body, told);

    assert_eq!(node.poll(json!({})).await["launches"], json!([]));
    // A worker that confirms what it was not offered is not believed.
    let answer = node.poll(json!({"holds": held(), "started": held()})).await;
    assert_eq!(answer["started"][0]["error"], "start_action_pending");
    assert_eq!(answer["started"][0]["state"], "starting");

    let (answer, _) = tokio::join!(node.poll(json!({"wait_ms": 20_000})), async {
        call.answer.send(StatusCode::NO_CONTENT)
    });
    assert_eq!(answer["launches"][0]["job"], "j");
    let answer = node.poll(json!({"holds": held(), "started": held()})).await;
    assert_eq!(answer["started"][0]["state"], "active");
    assert!(receiver.is_quiet(), "one call for an attempt");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_aborts_and_gives_the_start_back() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "job", "rate": 2, "window": 604_800, "align": "utc"}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    launch(&node, json!({"id": "j", "event": "e"})).await;
    let call = receiver.call().await;
    let window = node.get("/v1/windows").await.json();
    assert_eq!(window["items"][0]["count"], 1, "taken before the action");
    call.answer.send(StatusCode::BAD_GATEWAY).expect("it waits");
    let job = node
        .until("/v1/jobs/j", |job| job["state"] == "complete")
        .await;
    assert_eq!(job["code"], 125);
    let said = job["description"].as_str().expect("a description");
    assert!(said.starts_with(SAID), "{said}");
    let cause = said.lines().last().expect("a cause");
    assert!(cause.contains("502") && cause.contains("/hook"), "{said}");
    assert!(!said.contains("secret"), "{said}");
    let window = node.get("/v1/windows").await.json();
    assert_ne!(window["items"][0]["count"], 1, "given back: {window}");
    assert_eq!(node.poll(json!({})).await["launches"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timeout_can_let_the_job_go_on() {
    let mut receiver = Receiver::start().await;
    // Its own, and what the attempt's leaves it.
    for (timeout_s, start_timeout_s) in [(1, 30), (300, 6)] {
        let action = json!({"url": receiver.url, "timeout_s": timeout_s, "on_failure": "continue"});
        let node = node(action, json!({})).await;
        let settings = json!({"start_timeout_s": start_timeout_s});
        assert_eq!(node.put("/v1/settings", settings).await.status, 200);
        launch(&node, json!({"id": "j", "event": "e"})).await;
        let call = receiver.call().await;
        let answer = node.poll(json!({"wait_ms": 20_000})).await;
        let offered = &answer["launches"][0];
        assert_eq!(
            (&offered["job"], &offered["attempt"]),
            (&json!("j"), &json!(1)),
            "{answer}"
        );
        drop(call);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_uses_a_retry() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "retry", "amount": 1, "duration": 1}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    launch(&node, json!({"id": "j", "event": "e"})).await;
    let first = receiver.call().await;
    first.answer.send(StatusCode::FOUND).expect("it waits");
    let second = receiver.call().await;
    assert_eq!(second.body["attempt"], 2);
    second.answer.send(StatusCode::OK).expect("it waits");
    let answer = node.poll(json!({"wait_ms": 20_000})).await;
    assert_eq!(answer["launches"][0]["attempt"], 2, "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_callers_confirmation_waits_for_the_action() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    let body = json!({"id": "j", "event": "e", "executor": "caller", "lease_s": 600});
    launch(&node, body).await;
    let call = receiver.call().await;
    assert_eq!(call.body.get("server"), None);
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
        call.answer.send(StatusCode::OK)
    });
    assert_eq!(confirmed.json()["state"], "active");
}

/// The entry of such a confirmation would let time pass first, which may begin the attempt: it would be
/// confirmed without its start action.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmation_before_its_attempt_changes_nothing() {
    let receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    let later = json!({"id": "j", "event": "e", "executor": "caller", "delay_s": 3_600});
    launch(&node, later).await;
    let applied = node.replica.status().applied;
    for (job, outcome) in [("j", (409, "stale_attempt")), ("k", (404, "unknown_job"))] {
        let started = format!("/v1/jobs/{job}/started");
        let answer = node.post(&started, json!({"attempt": 1})).await;
        assert_eq!(answer.outcome(), (outcome.0, outcome.1.to_owned()));
        let reported = json!([{"job": job, "attempt": 1}]);
        let answer = node.poll(json!({"started": reported})).await;
        assert_eq!(answer["started"][0]["error"], outcome.1);
    }
    assert_eq!(
        node.replica.status().applied,
        applied,
        "nothing was committed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_job_waits_for_nothing() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url}), json!({})).await;
    launch(&node, json!({"id": "j", "event": "e"})).await;
    let call = receiver.call().await;
    node.post("/v1/jobs/j/cancel", json!({})).await;
    // The call is broken off.
    drop(call);
    let job = node.get("/v1/jobs/j").await.json();
    assert_eq!(
        (&job["state"], &job["reason"]),
        (&json!("aborted"), &json!("cancelled"))
    );
    let answer = node.poll(json!({"wait_ms": 300})).await;
    assert_eq!(answer["launches"], json!([]));
}

/// S39: a takeover puts the attempt back, and the next leader makes the call for the next attempt.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_leader_calls_again_for_the_next_attempt() {
    let mut receiver = Receiver::start().await;
    let three = harness::three().await;
    let node = &three[0];
    assert_eq!(node.put("/v1/servers/s1", json!({})).await.status, 200);
    node.poll(json!({})).await;
    let event = json!({"on_start": {"url": receiver.url}});
    assert_eq!(node.put("/v1/events/e", event).await.status, 200);
    launch(node, json!({"id": "j", "event": "e"})).await;
    let first = receiver.call().await;
    assert_eq!(first.body["attempt"], 1);
    let moved = node
        .post_until_known("/v1/cluster/transfer", json!({}))
        .await;
    assert_eq!(moved.status, 200, "{:?}", moved.json());
    let second = receiver.call().await;
    assert!(second.body["attempt"].as_u64() > Some(1), "{}", second.body);
    second.answer.send(StatusCode::OK).expect("it waits");
    let attempt = second.body["attempt"].clone();
    harness::until("the next attempt is offered", || async {
        let body = json!({"incarnation": 1, "wait_ms": 0});
        let answer = node.post("/v1/servers/s1/poll", body).await;
        (answer.status == 200 && answer.json()["launches"][0]["attempt"] == attempt).then_some(())
    })
    .await;
    drop(first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_sent_is_refused_when_it_is_defined() {
    let node = harness::alone().await;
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
        let answer = node.put("/v1/events/e", json!({"on_start": action})).await;
        assert_eq!(
            answer.outcome(),
            (400, "invalid_request".to_owned()),
            "{action}"
        );
        assert_eq!(answer.json()["field"], field, "{action}");
    }
    let action = json!({"url": "http://hooks/a?b=c", "headers": {"x": "y"}, "timeout_s": 300,
        "on_failure": "continue"});
    let answer = node.put("/v1/events/e", json!({"on_start": action})).await;
    assert_eq!(answer.json()["on_start"], action);
}

/// More than are made at a time: the others wait for their turn, and none is forgotten. One receiver that
/// hung had the jobs of all other events wait, and end as `start_timeout`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bounded_number_of_calls_is_made_at_a_time() {
    let mut receiver = Receiver::start().await;
    let node = node(json!({"url": receiver.url, "timeout_s": 60}), json!({})).await;
    let mut other_receiver = Receiver::start().await;
    let other = json!({"on_start": {"url": other_receiver.url, "timeout_s": 60}});
    assert_eq!(node.put("/v1/events/other", other).await.status, 200);
    let jobs: Vec<Value> = (0..50)
        .map(|number| json!({"id": format!("j{number}"), "event": "e"}))
        .collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    let mut calls = Vec::new();
    for _ in 0..32 {
        calls.push(receiver.call().await);
    }
    let more = timeout(Duration::from_millis(200), receiver.calls.recv()).await;
    assert!(more.is_err(), "no 33rd at the same time");
    launch(&node, json!({"id": "k", "event": "other"})).await;
    let call = other_receiver.call().await;
    assert_eq!(call.body["job"], "k");
    call.answer.send(StatusCode::OK).expect("it waits");

    // Who is not wanted any more gives its turn back.
    let cancelled = calls.remove(0);
    let id = cancelled.body["job"].as_str().expect("an id").to_owned();
    node.post(&format!("/v1/jobs/{id}/cancel"), json!({})).await;
    calls.push(receiver.call().await);
    for call in calls {
        call.answer.send(StatusCode::OK).expect("it waits");
    }
    for _ in 33..50 {
        receiver
            .call()
            .await
            .answer
            .send(StatusCode::OK)
            .expect("it waits");
    }
    harness::until("all are offered", || async {
        let answer = node.poll(json!({})).await;
        // All but the one that was cancelled, and that of the other event.
        (answer["launches"].as_array()?.len() == 50).then_some(())
    })
    .await;
}

/// A connection that was kept broke in the moment in which it was used again, and the job ended though
/// its receiver was well and had heard of nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_may_close_its_connections() {
    const JOBS: usize = 60;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/", listener.local_addr().expect("bound"));
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut heard = Vec::new();
                while !heard.ends_with(b"}") {
                    if connection.read_buf(&mut heard).await.unwrap_or(0) == 0 {
                        return;
                    }
                }
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                let _ = connection.write_all(answer).await;
            });
        }
    });
    let node = node(json!({"url": url}), json!({})).await;
    let jobs: Vec<Value> = (0..JOBS).map(|_| json!({"event": "e"})).collect();
    node.post("/v1/jobs", json!({"jobs": jobs})).await;
    harness::until("all are offered", || async {
        let answer = node.poll(json!({})).await;
        (answer["launches"].as_array()?.len() == JOBS).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_job_gets_a_new_notice_with_its_tenant_and_cost() {
    let mut receiver = Receiver::start().await;
    let limits = json!([{"type": "job", "rate": 100, "window": 60}]);
    let node = node(json!({"url": receiver.url}), json!({"limits": limits})).await;
    let cost = json!({"event:e": 7});
    launch(
        &node,
        json!({"id": "j", "event": "e", "tenant": "a", "cost": cost}),
    )
    .await;
    let call = receiver.call().await;
    call.answer.send(StatusCode::OK).expect("it waits");
    node.poll(json!({"wait_ms": 20_000})).await;
    node.poll(json!({"holds": held(), "started": held()})).await;
    let ended = json!({"job": "j", "attempt": 1, "code": 1, "throttled": {"retry_after_s": 1}});
    node.poll(json!({"completed": [ended]})).await;
    let notice = receiver.call().await.body;
    assert_eq!(notice["attempt"], 2);
    assert_eq!((&notice["tenant"], &notice["cost"]), (&json!("a"), &cost));
}
