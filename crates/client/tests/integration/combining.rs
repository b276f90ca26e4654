//! Concurrent calls share batches, and keep their own results.

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::jobs::Wait;
use fermata_api::params::Params;
use fermata_api::problem::ErrorCode;
use fermata_api::quotas::TakeRequest;
use fermata_client::{Cause, Client, ClientError, ClientOptions, Job};
use serde_json::{Value, json};
use tokio::task::{JoinHandle, JoinSet};

use crate::fake_node::{DEADLINE, FakeNode, Request, advance_clock, connect, within_deadline};
use crate::quotas::problem;
use crate::requests::long_timeouts;

/// The calls that go on their own routes before any are combined.
pub(crate) const LONE: usize = 4;
const BATCHES: usize = 3;

type Submitting = JoinHandle<Result<Job, ClientError>>;

pub(crate) fn job(id: &str, state: &str) -> Value {
    json!({"id": id, "state": state, "priority": 0, "executor": "caller", "attempt": 1,
        "launched_at": "2026-03-02T12:00:00.000Z", "launch_number": 5, "confirm": true})
}

fn submit(client: &Client, id: &str) -> Submitting {
    tokio::spawn(client.submit("e").id(id).send())
}

pub(crate) async fn join<T>(task: JoinHandle<T>) -> T {
    within_deadline("a result", task).await.expect("no panic")
}

/// Holds the lone requests, so that further calls are combined.
pub(crate) async fn occupy(node: &mut FakeNode, client: &Client) -> Vec<(Submitting, Request)> {
    let mut held = Vec::new();
    for _ in 0..LONE {
        let call = submit(client, "held");
        let request = node.next_request().await;
        assert_eq!(request.target, "/v1/jobs");
        held.push((call, request));
    }
    held
}

fn items(batch: &Request) -> &[Value] {
    assert_eq!(batch.target, "/v1/batch");
    batch.body["requests"].as_array().expect("a list")
}

fn ids(batch: &Request) -> Vec<&str> {
    let ids = items(batch).iter().map(|it| it["body"]["id"].as_str());
    ids.map(|id| id.expect("a launch")).collect()
}

/// Accepts submissions and heartbeats, alone or in a batch. Returns how many there were.
pub(crate) fn accept(request: Request, state: &str) -> usize {
    let respond = |body: &Value| match body["id"].as_str() {
        Some(id) => job(id, state),
        None => json!({"state": state, "attempt": 1, "lease_s": 30, "cancel": false}),
    };
    if request.target != "/v1/batch" {
        let body = respond(&request.body);
        request.respond(200, &body);
        return 1;
    }
    let item = |it: &Value| json!({"status": 200, "body": respond(&it["body"]), "novel": 1});
    let responses: Vec<Value> = items(&request).iter().map(item).collect();
    request.respond(200, &json!({"responses": responses, "novel": 1}));
    responses.len()
}

#[tokio::test]
async fn many_submissions_use_few_requests_and_connections() {
    const COUNT: usize = 2_000;
    let (mut node, client) = connect().await;
    let calls: Vec<_> = (0..COUNT)
        .map(|n| submit(&client, &n.to_string()))
        .collect();
    let (mut served, mut requests, mut connections) = (0, 0, BTreeSet::new());
    while served < COUNT {
        let request = node.next_request().await;
        connections.insert(request.connection);
        served += accept(request, "queued");
        requests += 1;
    }
    for (n, call) in calls.into_iter().enumerate() {
        assert_eq!(join(call).await.expect("a job").id, n.to_string());
    }
    assert!(requests < 50, "{requests} requests");
    // The pool may open a spare connection while another is being returned.
    assert!(connections.len() <= 2 * (LONE + BATCHES), "{connections:?}");
}

#[tokio::test]
async fn each_item_keeps_its_headers_and_result() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let traced = client.with_traceparent(TRACE);
    let rate = TakeRequest::new(1, 1);
    let calls = Box::pin(async {
        tokio::join!(
            biased;
            traced.submit("e").id("a").send(),
            client.submit("e").id("b").send(),
            traced.take_quota("a/b").idempotency_key("k\"").send(),
            client.charge_quota("q").idempotency_key("c").send(),
            client.take("r", &rate),
            client.complete_job("j", 1, 0).send(),
            client.cancel_job("j"),
        )
    });
    let serve = async {
        let batch = node.next_request().await;
        let sent = items(&batch).iter();
        let sent = sent.map(|it| json!([it["path"], it["idempotency_key"], it["traceparent"]]));
        let expected = json!([
            ["/v1/jobs", null, TRACE],
            ["/v1/jobs", null, null],
            ["/v1/quotas/a%2Fb/take", "k\"", null],
            ["/v1/quotas/q/charge", "c", null],
            ["/v1/rates/r/take", null, null],
            ["/v1/jobs/j/completed", null, null],
            ["/v1/jobs/j/cancel", null, null],
        ]);
        assert_eq!(sent.collect::<Value>(), expected);
        assert!(!batch.headers.contains_key("traceparent"));
        let error = |code, status| json!({"status": status, "body": problem(code, status)});
        let responses = json!({"responses": [
            {"status": 201, "body": job("a", "queued")},
            error("unknown_outcome", 503),
            error("rate_limited", 429),
            error("invalid_request", 403),
            error("rate_limited", 429),
            error("stale_attempt", 409),
            {"status": 200, "body": job("j", "aborted")},
        ]});
        batch.respond(200, &responses);
        let retry = node.next_request().await;
        assert_eq!(ids(&retry), ["b"]);
        accept(retry, "queued");
    };
    let ((a, b, take, charge, rate, completed, cancelled), ()) = tokio::join!(calls, serve);
    assert_eq!([a.unwrap().id, b.unwrap().id], ["a", "b"]);
    assert!(!take.unwrap().is_granted() && !rate.unwrap().is_granted());
    assert!(charge.unwrap_err().is_forbidden());
    assert_eq!(completed.unwrap_err().code(), Some(ErrorCode::StaleAttempt));
    assert_eq!(cancelled.unwrap().id, "j");
}

#[tokio::test]
async fn dropped_call_is_not_sent_and_aborts_no_other() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let mut batches = Vec::new();
    for _ in 0..BATCHES {
        submit(&client, "held");
        batches.push(node.next_request().await);
    }
    let [unsent, sent, kept] = ["unsent", "sent", "kept"].map(|id| submit(&client, id));
    // A read is not combined, and shows that the submissions have been queued.
    let reader = client.clone();
    tokio::spawn(async move { reader.get_job("j").await });
    let read = node.next_request().await;
    assert_eq!(read.method, "GET");
    unsent.abort();
    assert!(unsent.await.is_err());
    accept(batches.remove(0), "queued");
    let batch = node.next_request().await;
    assert_eq!(ids(&batch), ["sent", "kept"]);
    sent.abort();
    assert!(sent.await.is_err());
    accept(batch, "queued");
    assert_eq!(join(kept).await.expect("a job").id, "kept");
}

#[tokio::test]
async fn deadline_tells_sent_calls_from_unsent_ones() {
    let node = &mut FakeNode::start().await;
    let options = ClientOptions {
        connections_max: LONE + 1,
        ..long_timeouts()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    let _held = occupy(node, &client).await;
    let sent = submit(&client, "sent");
    let batch = node.next_request().await;
    assert_eq!(ids(&batch), ["sent"]);
    let unsent = submit(&client, "unsent");
    tokio::task::yield_now().await;
    advance_clock(DEADLINE).await;
    let error = join(sent).await.expect_err("no response");
    assert!(
        matches!(&error, ClientError::Unknown { launched: submitted, .. } if *submitted == ["sent"]),
        "{error:?}"
    );
    let error = join(unsent).await.expect_err("no connection");
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    assert!(matches!(error.cause(), Some(Cause::Busy)), "{error}");
}

#[tokio::test]
async fn rejected_batch_is_sent_separately_for_a_minute() {
    let rejections: [fn(Request); 6] = [
        |batch| batch.respond(404, &problem("not_found", 404)),
        |batch| batch.respond(409, &problem("membership_conflict", 409)),
        |batch| batch.respond_text(403, "<html>"),
        |batch| batch.respond_text(502, "<html>"),
        |batch| batch.respond_text(200, "<html>"),
        Request::disconnect,
    ];
    for reject in rejections {
        let (mut node, client) = connect().await;
        let held = occupy(&mut node, &client).await;
        let first = submit(&client, "a");
        let batch = node.next_request().await;
        assert_eq!(ids(&batch), ["a"]);
        reject(batch);
        for call in [Some(first), None] {
            let call = call.unwrap_or_else(|| submit(&client, "b"));
            let request = node.next_request().await;
            assert_eq!(request.target, "/v1/jobs");
            accept(request, "queued");
            join(call).await.expect("a job");
        }
        for (call, request) in held {
            accept(request, "queued");
            join(call).await.expect("a job");
        }
        advance_clock(Duration::from_secs(60)).await;
        let _held = occupy(&mut node, &client).await;
        submit(&client, "c");
        assert_eq!(ids(&node.next_request().await), ["c"]);
    }
}

#[tokio::test]
async fn lost_batch_is_retried_as_a_batch() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let first = submit(&client, "first");
    accept(node.next_request().await, "queued");
    join(first).await.expect("a job");
    let call = submit(&client, "a");
    node.next_request().await.disconnect();
    let retry = node.next_request().await;
    assert_eq!(ids(&retry), ["a"]);
    accept(retry, "queued");
    join(call).await.expect("a job");
}

#[tokio::test]
async fn unusual_calls_go_alone() {
    let (mut node, client) = connect().await;
    let (_lone, mut held) = (occupy(&mut node, &client).await, Vec::new());
    let large = Params::from_value(&json!({"text": "x".repeat(65_500)})).expect("params");
    tokio::spawn(client.submit("e").params(large).send());
    tokio::spawn(client.take_quota("q").timeout(DEADLINE).send());
    for key in [" padded", "é"] {
        tokio::spawn(client.take_quota("q").idempotency_key(key).send());
    }
    for _ in 0..4 {
        let request = node.next_request().await;
        assert_ne!(request.target, "/v1/batch");
        held.push(request);
    }
}

#[tokio::test]
async fn combining_can_be_turned_off() {
    let mut node = FakeNode::start().await;
    let builder = Client::builder([&node.url]).options(long_timeouts());
    let client = builder.combine_requests(false).build().expect("a client");
    let _first = occupy(&mut node, &client).await;
    let _more = occupy(&mut node, &client).await;
    let mut held = Vec::new();
    for _ in 0..2 * LONE {
        let wait = client.wait_for_job("j", Wait::End);
        tokio::spawn(wait.send());
        let request = node.next_request().await;
        assert_eq!(request.method, "GET");
        held.push(request);
    }
}

#[tokio::test]
async fn runtime_that_shuts_down_strands_no_other() {
    let (mut node, client) = connect().await;
    let other = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .expect("a runtime");
    let mut held = Vec::new();
    for _ in 0..LONE + BATCHES {
        other.spawn(client.submit("e").send());
        held.push(node.next_request().await);
    }
    let call = submit(&client, "a");
    let request = node.next_request().await;
    other.shutdown_background();
    assert_eq!(request.target, "/v1/jobs");
    accept(request, "queued");
    join(call).await.expect("a job");
}

#[tokio::test]
async fn renewals_go_together_and_pass_blocked_submissions() {
    const COUNT: usize = 40;
    const INTERVAL: Duration = Duration::from_secs(1_200);
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: 10 * INTERVAL,
        answer_timeout: 10 * INTERVAL,
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    let (mut permits, mut calls) = (Vec::new(), JoinSet::new());
    for _ in 0..COUNT {
        let acquiring = tokio::spawn(client.submit("e").permit().lease(3 * INTERVAL).acquire());
        accept(node.next_request().await, "active");
        permits.push(join(acquiring).await.expect("a permit"));
        advance_clock(Duration::from_secs(1)).await;
    }
    let mut held = Vec::new();
    for _ in 0..LONE + BATCHES {
        calls.spawn(client.submit("e").send());
        held.push(node.next_request().await);
    }
    // Only the first lease is due, and none but the first few has a time of its own.
    advance_clock(INTERVAL - Duration::from_secs(COUNT as u64)).await;
    let (mut renewed, mut requests) = (0, 0);
    while renewed < COUNT - LONE {
        let request = node.next_request().await;
        assert!(request.body.to_string().contains("attempt"));
        renewed += accept(request, "active");
        requests += 1;
    }
    assert!(requests <= LONE + BATCHES, "{requests} requests");
}
