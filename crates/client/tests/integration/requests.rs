//! Requests, retries and failover against failing nodes.

use std::time::Duration;

use fermata_api::bounds::{BODY_BYTES_MAX, SERVER_IDLE_MS_MAX};
use fermata_api::jobs::{Batch, Job, JobState, Launch, Wait};
use fermata_api::params::Params;
use fermata_api::problem::ErrorCode;
use fermata_api::servers::WorkerPoll;
use fermata_client::{Cause, Client, ClientError, ClientOptions, split_batches};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::fake_node::{DEADLINE, FakeNode, advance_clock, dead_url, within_deadline};

fn options() -> ClientOptions {
    ClientOptions {
        deadline: DEADLINE,
        ..ClientOptions::default()
    }
}

/// Options that never time out on a slow node.
pub(crate) fn long_timeouts() -> ClientOptions {
    ClientOptions {
        answer_timeout: DEADLINE,
        ..options()
    }
}

/// A short deadline that still allows several attempts.
fn fail_fast() -> ClientOptions {
    ClientOptions {
        deadline: Duration::from_millis(300),
        ..ClientOptions::default()
    }
}

fn client<const N: usize>(urls: [&str; N], options: ClientOptions) -> Client {
    Client::connect_with(urls, options).expect("the URLs are well-formed")
}

pub(crate) fn job(id: &Value, state: &str) -> Value {
    json!({"id": id, "state": state, "pool": "event:e", "priority": 0, "executor": "server",
        "attempt": 1, "launched_at": "2026-03-02T12:00:00.000Z",
        "launch_number": 5, "added_later": true})
}

pub(crate) fn problem(code: &str, status: u16) -> Value {
    json!({"type": "urn", "title": "t", "status": status, "detail": "d", "code": code})
}

/// Reads a job in the background.
fn read_job(client: &Client) -> JoinHandle<Job> {
    let client = client.clone();
    tokio::spawn(async move { client.get_job("j").await.expect("a response") })
}

fn submit() -> Launch {
    let mut request = Launch::default();
    request.event = Some("e".to_owned());
    request
}

#[tokio::test]
async fn lost_submission_response_is_retried_with_same_id() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let call = tokio::spawn(async move { client.submit("e").send().await });
    let first = node.next_request().await;
    assert_eq!(
        (first.method.as_str(), first.target.as_str()),
        ("POST", "/v1/jobs")
    );
    assert_eq!(first.headers["content-type"], "application/json");
    assert!(first.headers.contains_key("fermata-timeout-ms"));
    let id = first.body["id"].clone();
    assert_eq!(id.as_str().map(str::len), Some(36), "a UUID: {id}");
    first.disconnect();
    let second = node.next_request().await;
    assert_eq!(second.body, json!({"id": id, "event": "e"}));
    second.respond(201, &job(&id, "starting"));
    let job = call.await.expect("no panic").expect("launched");
    assert_eq!(
        (job.id.as_str(), job.state),
        (id.as_str().expect("text"), JobState::Starting)
    );
}

#[tokio::test]
async fn dry_run_and_explain_use_documented_routes() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let why = json!({"id": "j", "state": "queued", "gates": [], "added_later": 1});
    let sender = client.clone();
    let call = tokio::spawn(async move { sender.submit("e").dry_run().await });
    let request = node.next_request().await;
    let seen = (request.method.as_str(), request.target.as_str());
    assert_eq!(seen, ("POST", "/v1/jobs?dry_run=true"));
    assert_eq!(request.body["event"], "e");
    request.respond(200, &why);
    let actual = call.await.expect("no panic").expect("a response");
    assert_eq!(actual.state, JobState::Queued);

    let sender = client.clone();
    let batch = vec![submit(), submit()];
    let call = tokio::spawn(async move { sender.submit_batch(batch).dry_run().await });
    let request = node.next_request().await;
    assert_eq!(request.target, "/v1/jobs?dry_run=true");
    assert_eq!(request.body["jobs"].as_array().map(Vec::len), Some(2));
    request.respond(200, &json!({"results": [{"status": 200, "why": why}]}));
    let actual = call.await.expect("no panic").expect("a response");
    assert!(actual.results[0].why.is_some());

    let call = tokio::spawn(async move { client.explain_job("j/1").await });
    let request = node.next_request().await;
    let seen = (request.method.as_str(), request.target.as_str());
    assert_eq!(seen, ("GET", "/v1/jobs/j%2F1/why"));
    request.respond(404, &problem("unknown_job", 404));
    let refused = call.await.expect("no panic");
    assert!(refused.is_err_and(|error| error.is_refused()));
}

#[tokio::test]
async fn unresolved_submission_returns_unknown_with_its_id() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], fail_fast());
    let call = tokio::spawn(async move { client.submit("e").send().await });
    // Later rejections do not resolve the first attempt, whose response is lost.
    let first = node.next_request().await;
    let id = first.body["id"].as_str().expect("an id").to_owned();
    first.disconnect();
    let mut attempts = 1;
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.next_request() => {
                attempts += 1;
                request.respond(503, &problem("no_leader", 503));
            }
        }
    };
    let Err(ClientError::Unknown {
        launched: submitted,
        ..
    }) = result
    else {
        panic!("expected an unknown outcome: {result:?}");
    };
    assert_eq!(submitted, [id], "the error names the job");
    assert!(attempts > 2, "retried within the deadline: {attempts}");
}

#[tokio::test]
async fn no_leader_returns_unavailable_at_deadline() {
    let mut node = FakeNode::start().await;
    let dead = dead_url().await;
    let client = client([&node.url, &dead], fail_fast());
    let began = Instant::now();
    let call = tokio::spawn(async move { client.submit("e").send().await });
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.next_request() => request.respond(503, &problem("no_leader", 503)),
        }
    };
    assert!(
        matches!(
            &result,
            Err(ClientError::Unavailable {
                cause: Cause::Answered { .. },
                ..
            })
        ),
        "the lost quorum is the cause, not the dead node: {result:?}"
    );
    assert!(began.elapsed() < DEADLINE / 2, "{:?}", began.elapsed());
}

#[tokio::test]
async fn client_uses_discovered_nodes_after_seed_stops() {
    let mut seed = FakeNode::start().await;
    let mut others = [FakeNode::start().await, FakeNode::start().await];
    let client = client([&seed.url], options());
    let queued = job(&json!("j"), "queued");
    let call = read_job(&client);
    let [one, two] = &others;
    // The list may hold aliases and invalid entries.
    let members = format!("http://localhost:1, n3:7400, {}, {},", one.url, two.url);
    let request = seed.next_request().await;
    request.respond_with_members(200, &members, &queued);
    call.await.expect("no panic");

    drop(seed);
    for node in &mut others {
        let call = read_job(&client);
        // The client moves on when a node stops.
        node.next_request().await.respond(200, &queued);
        call.await.expect("no panic");
        *node = FakeNode::start().await;
    }
}

/// A restarted leader is followed immediately if it is one of the configured nodes.
#[tokio::test]
async fn recovered_leader_is_followed() {
    let mut follower = FakeNode::start().await;
    let leader_url = dead_url().await;
    let client = client([&follower.url, &leader_url], long_timeouts());
    let queued = job(&json!("j"), "queued");
    for _ in 0..2 {
        let call = read_job(&client);
        let request = follower.next_request().await;
        request.respond_with_leader(200, &leader_url, &queued);
        call.await.expect("no panic");
    }
    let mut leader = FakeNode::start_at(&leader_url).await;
    // The follower fails, so the other node is tried. It fails too, but is reachable.
    let call = read_job(&client);
    for node in [&mut follower, &mut leader] {
        let request = node.next_request().await;
        request.respond(503, &problem("no_leader", 503));
    }
    let request = follower.next_request().await;
    request.respond_with_leader(200, &leader_url, &queued);
    call.await.expect("no panic");
    let call = read_job(&client);
    leader.next_request().await.respond(200, &queued);
    call.await.expect("no panic");
}

#[tokio::test]
async fn unresponsive_node_causes_failover() {
    let mut paused = FakeNode::start().await;
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        answer_timeout: Duration::from_millis(100),
        ..options()
    };
    let client = client([&paused.url, &node.url], options);
    // Either node may be tried first.
    let call = tokio::spawn(async move { client.get_job("j").await });
    let request = tokio::select! {
        first = paused.next_request() => {
            let second = node.next_request().await;
            drop(first);
            second
        }
        first = node.next_request() => first,
    };
    request.respond(200, &job(&json!("j"), "queued"));
    call.await.expect("no panic").expect("a response");
}

#[tokio::test]
async fn reset_is_not_retried_after_unknown_outcome() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let resetting = client.clone();
    let window = tokio::spawn(async move { resetting.reset_window("cap:a/b").await });
    assert_sent_once(&mut node, "/v1/windows/cap:a%2Fb", window).await;
    let stats = tokio::spawn(async move { client.reset_stats().await });
    assert_sent_once(&mut node, "/v1/stats", stats).await;
}

#[tokio::test]
async fn transfer_is_retried_only_if_it_names_the_successor() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let unnamed = client.clone();
    let call = tokio::spawn(async move { unnamed.transfer(None).await });
    node.next_request().await.disconnect();
    let result = within_deadline("an outcome", call).await.expect("no panic");
    assert!(matches!(result, Err(ClientError::Unknown { .. })));

    tokio::spawn(async move { client.transfer(Some(2)).await });
    node.next_request().await.disconnect();
    assert_eq!(node.next_request().await.target, "/v1/cluster/transfer");
}

async fn assert_sent_once(
    node: &mut FakeNode,
    target: &str,
    call: JoinHandle<Result<(), ClientError>>,
) {
    // `no_leader` is a definite failure, so the request is retried.
    node.next_request()
        .await
        .respond(503, &problem("no_leader", 503));
    let request = node.next_request().await;
    assert_eq!(
        (request.method.as_str(), request.target.as_str()),
        ("DELETE", target)
    );
    request.disconnect();
    let result = within_deadline("an outcome", call).await.expect("no panic");
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{target}: {result:?}"
    );
    assert!(node.is_idle());
}

#[tokio::test]
async fn rejection_is_returned_without_retry() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let cases = [
        (429, "rate_limited", ErrorCode::RateLimited),
        (404, "event_missing", ErrorCode::EventMissing),
        (409, "id_conflict", ErrorCode::IdConflict),
        // Definite despite the 503.
        (503, "no_server", ErrorCode::NoServer),
        (503, "cluster_full", ErrorCode::ClusterFull),
    ];
    for (status, name, code) in cases {
        let client = client.clone();
        let call = tokio::spawn(async move { client.submit("e").send().await });
        let request = node.next_request().await;
        let mut problem = problem(name, status);
        problem["job"] = job(&request.body["id"], "aborted");
        problem["retry_with"] = json!("new_id");
        request.respond(status, &problem);
        let error = call.await.expect("no panic").expect_err("refused");
        assert_eq!(error.code(), Some(code));
        assert_eq!(error.job().map(|job| job.state), Some(JobState::Aborted));
    }
    assert!(node.is_idle(), "no request was retried");
}

#[tokio::test]
async fn undecodable_response_returns_unexpected() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    for (status, body) in [(200, "<html>"), (200, "{}"), (404, "gone"), (302, "")] {
        let client = client.clone();
        let call = tokio::spawn(async move { client.get_job("j").await });
        node.next_request().await.respond_text(status, body);
        let result = call.await.expect("no panic");
        assert!(
            matches!(&result, Err(ClientError::Unexpected { status: actual, .. }) if *actual == status),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn long_poll_sends_its_timeout() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let call = tokio::spawn(async move {
        let hold = Duration::from_millis(1_500);
        client
            .submit("e")
            .wait(Wait::End)
            .timeout(hold)
            .send()
            .await
    });
    let request = node.next_request().await;
    assert_eq!(request.target, "/v1/jobs?timeout_s=2&wait=end");
    let id = request.body["id"].clone();
    advance_clock(Duration::from_secs(2)).await;
    request.respond(202, &job(&id, "queued"));
    let job = call.await.expect("no panic").expect("a response");
    assert_eq!(job.state, JobState::Queued);
}

/// A node limits a long poll to an hour, and ends it early when shutting down.
#[tokio::test]
async fn long_wait_uses_several_long_polls() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], long_timeouts());
    let call = tokio::spawn(async move {
        let day = Duration::from_secs(86_400);
        client.submit("e").wait(Wait::End).timeout(day).send().await
    });
    let request = node.next_request().await;
    assert_eq!(request.target, "/v1/jobs?timeout_s=10&wait=end");
    let id = request.body["id"].clone();
    request.respond(202, &job(&id, "queued"));
    let target = format!(
        "/v1/jobs/{}?timeout_s=10&wait=end",
        id.as_str().expect("text")
    );
    let request = node.next_request().await;
    assert_eq!(request.target, target);
    advance_clock(Duration::from_secs(10)).await;
    request.respond(202, &job(&id, "active"));
    let request = node.next_request().await;
    assert_eq!(request.target, target);
    request.respond(200, &job(&id, "complete"));
    let job = call.await.expect("no panic").expect("a response");
    assert_eq!(job.state, JobState::Complete);
}

/// The node that got the submission would return an error; a later read only shows the job.
#[tokio::test]
async fn submission_aborted_while_waiting_is_rejected() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], long_timeouts());
    let call = tokio::spawn(async move {
        let hour = Duration::from_secs(3_600);
        client
            .submit("e")
            .wait(Wait::Start)
            .timeout(hour)
            .send()
            .await
    });
    let request = node.next_request().await;
    let id = request.body["id"].clone();
    request.respond(202, &job(&id, "queued"));
    let mut aborted = job(&id, "aborted");
    aborted["reason"] = "rate_limited".into();
    node.next_request().await.respond(200, &aborted);
    let error = call.await.expect("no panic").expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::RateLimited), "{error}");
}

#[tokio::test]
async fn outage_after_submission_returns_unknown() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], fail_fast());
    let call = tokio::spawn(async move {
        let hold = Duration::from_secs(1);
        client
            .submit("e")
            .wait(Wait::End)
            .timeout(hold)
            .send()
            .await
    });
    let request = node.next_request().await;
    let id = request.body["id"].clone();
    request.respond(202, &job(&id, "queued"));
    let mut call = std::pin::pin!(call);
    let result = loop {
        tokio::select! {
            result = &mut call => break result.expect("no panic"),
            request = node.next_request() => request.respond(503, &problem("no_leader", 503)),
        }
    };
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{result:?}"
    );
}

/// The job may have run, and `unknown_job` would make the caller submit it again.
#[tokio::test]
async fn wait_returns_submitted_job_after_retention_ends() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], long_timeouts());
    let call = tokio::spawn(async move {
        let hold = Duration::from_secs(9);
        client
            .submit("e")
            .wait(Wait::End)
            .timeout(hold)
            .send()
            .await
    });
    let request = node.next_request().await;
    let id = request.body["id"].clone();
    request.respond(202, &job(&id, "active"));
    node.next_request()
        .await
        .respond(404, &problem("unknown_job", 404));
    let job = call.await.expect("no panic").expect("launched");
    assert_eq!(job.state, JobState::Active);
}

/// Callers may pass on untrusted values.
#[tokio::test]
async fn extreme_values_do_not_panic() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: Duration::MAX,
        answer_timeout: Duration::MAX,
        connect_timeout: Duration::MAX,
        connections_max: usize::MAX,
    };
    let client = client([&node.url], options);
    let long = "x".repeat(70_000);
    let url = format!("http://{long}:1");
    let connected = Client::connect([&url]).map(|_| ());
    assert!(matches!(connected, Err(ClientError::InvalidUrl { .. })));
    for refused in [
        client.get_job(&long).await.map(|_| ()),
        client.list_jobs().after(&long).send().await.map(|_| ()),
        client.renew_lease(&long, None).await.map(|_| ()),
    ] {
        let Err(ClientError::InvalidRequest(why)) = refused else {
            panic!("{refused:?}");
        };
        assert!(why.contains("70"), "{why}");
    }
    let polling = client.clone();
    let poll = tokio::spawn(async move {
        let mut poll = WorkerPoll::default();
        poll.wait_ms = Some(u64::MAX);
        polling.poll("s1", &poll, Duration::MAX).await
    });
    let poll_response = json!({"lease_ms": 1, "server_timeout_ms": 1});
    node.next_request().await.respond(200, &poll_response);
    poll.await.expect("no panic").expect("a response");
    let wait = tokio::spawn(async move {
        client
            .wait_for_job("j", Wait::End)
            .timeout(Duration::MAX)
            .send()
            .await
    });
    let request = node.next_request().await;
    assert_eq!(request.target, "/v1/jobs/j?timeout_s=10&wait=end");
    request.respond(200, &job(&json!("j"), "complete"));
    wait.await.expect("no panic").expect("a response");
}

/// A node that has just started responds a little late, which must not count as a timeout.
#[tokio::test]
async fn retried_long_poll_gets_remaining_time_plus_timeout() {
    const HOLD: Duration = Duration::from_secs(2);
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: Duration::from_secs(1),
        ..ClientOptions::default()
    };
    let client = client([&node.url], options);
    let call = tokio::spawn(async move {
        client
            .wait_for_job("j", Wait::End)
            .timeout(HOLD)
            .send()
            .await
    });
    let first = node.next_request().await;
    assert_eq!(first.target, "/v1/jobs/j?timeout_s=2&wait=end");
    // The node holds the long poll for a while, then fails.
    let other = timeout(HOLD * 3 / 5, node.next_request()).await;
    assert!(other.is_err(), "retried during the long poll");
    first.disconnect();
    let second = node.next_request().await;
    let held_ms = match second.target.as_str() {
        "/v1/jobs/j?timeout_s=1&wait=end" => 1_000,
        "/v1/jobs/j?timeout_s=0&wait=end" => 0,
        other => panic!("{other}: longer than the rest"),
    };
    let time_ms = second.headers["fermata-timeout-ms"].to_str();
    let time_ms: u64 = time_ms.expect("text").parse().expect("a number");
    assert!(time_ms >= held_ms + 500, "{time_ms} ms to hold {held_ms}");
    second.respond(200, &job(&json!("j"), "complete"));
    call.await.expect("no panic").expect("a response");
}

#[test]
fn batches_are_split_by_count_and_size() {
    for (count, params_bytes, sizes) in [
        (0, 2, &[][..]),
        (2_500, 2, &[1_000, 1_000, 500]),
        (900, 15_000, &[556, 344]),
    ] {
        let params = format!("{:?}", "x".repeat(params_bytes - 2));
        let mut request = submit();
        request.params = Some(Params::from_json(&params).expect("JSON"));
        let mut split = Vec::new();
        for jobs in split_batches(std::iter::repeat_n(request, count)) {
            split.push(jobs.len());
            assert!(jobs.iter().all(|job| job.id.is_some()));
            let body = serde_json::to_string(&Batch::from_iter(jobs)).expect("JSON");
            assert!(body.len() <= BODY_BYTES_MAX, "{}", body.len());
        }
        assert_eq!(split, sizes, "{count} of {params_bytes} bytes");
    }
}

#[tokio::test]
async fn filters_are_encoded() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], options());
    let list = client
        .list_jobs()
        .pool("cap:a&b=c d/ü")
        .state(JobState::Queued);
    let call = tokio::spawn(list.limit(5).send());
    let request = node.next_request().await;
    assert_eq!(
        request.target,
        "/v1/jobs?limit=5&pool=cap:a%26b%3Dc%20d%2F%C3%BC&state=queued"
    );
    request.respond(200, &json!({"items": [job(&json!("j"), "queued")]}));
    let page = call.await.expect("no panic").expect("a response");
    assert_eq!((page.items.len(), page.after), (1, None));
}

#[tokio::test]
async fn connection_limit_is_enforced() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 2,
        answer_timeout: DEADLINE,
        ..options()
    };
    let client = client([&node.url], options);
    let mut calls = tokio::task::JoinSet::new();
    for _ in 0..6 {
        let client = client.clone();
        calls.spawn(async move { client.get_job("j").await.map(|_| ()) });
    }
    for _ in 0..3 {
        let (first, second) = (node.next_request().await, node.next_request().await);
        assert!(node.is_idle(), "a third request exceeded the limit");
        first.respond(200, &job(&json!("j"), "queued"));
        second.respond(200, &job(&json!("j"), "queued"));
    }
    while let Some(call) = within_deadline("all responses", calls.join_next()).await {
        call.expect("no panic").expect("a response");
    }
}

/// Otherwise a caller that waits for jobs could not confirm, complete or cancel any.
#[tokio::test]
async fn long_polls_do_not_block_other_requests() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 1,
        ..options()
    };
    let client = client([&node.url], options);
    let mut holding = Vec::new();
    for _ in 0..2 {
        let client = client.clone();
        holding.push(tokio::spawn(async move {
            client
                .wait_for_job("held", Wait::End)
                .timeout(DEADLINE)
                .send()
                .await
        }));
    }
    let held = node.next_request().await;
    let response = json!({"state": "active", "attempt": 1, "lease_s": 30, "cancel": false});
    let calls = tokio::spawn(async move {
        client.confirm_job("j", 1).await.expect("a response");
        client.renew_lease("j", Some(1)).await.expect("a response");
        client
            .complete_job("j", 1, 0)
            .send()
            .await
            .expect("a response");
        client.cancel_job("j").await.expect("a response");
    });
    for (call, response) in [
        ("started", &response),
        ("heartbeat", &response),
        ("completed", &job(&json!("j"), "complete")),
        ("cancel", &job(&json!("j"), "aborted")),
    ] {
        let request = node.next_request().await;
        assert_eq!(request.target, format!("/v1/jobs/j/{call}"));
        request.respond(200, response);
    }
    calls.await.expect("a response");
    assert!(node.is_idle(), "long polls share one connection");
    held.respond(200, &job(&json!("held"), "complete"));
    // Contended long polls take one-second turns.
    let next = node.next_request().await.target;
    assert_eq!(next, "/v1/jobs/held?timeout_s=1&wait=end");
}

/// The response to the first cancellation may have been lost.
#[tokio::test]
async fn cancelling_a_cancelled_job_succeeds() {
    for (reason, is_done) in [("cancelled", true), ("server_lost", false)] {
        let mut node = FakeNode::start().await;
        let client = client([&node.url], options());
        let cancel = tokio::spawn(async move { client.cancel_job("j").await });
        let mut refused = problem("final", 409);
        refused["job"] = job(&json!("j"), "aborted");
        refused["job"]["reason"] = reason.into();
        node.next_request().await.respond(409, &refused);
        let cancelled = within_deadline("a response", cancel)
            .await
            .expect("no panic");
        assert_eq!(cancelled.is_ok(), is_done, "{reason}: {cancelled:?}");
    }
}

#[test]
fn invalid_node_urls_are_rejected() {
    let none: [&str; 0] = [];
    assert!(Client::connect(none).is_err());
    for url in [
        "",
        "127.0.0.1:7400",
        "ftp://a:1",
        "http://a:74000",
        "http://:1",
        "http://a:1/v1",
        "http://u:p@a:1",
        "http://a:1?x",
    ] {
        assert!(Client::connect([url]).is_err(), "{url}");
    }
    assert!(Client::connect(["http://a:1/", "https://a:1", "http://[::1]:7400"]).is_ok());
}

#[tokio::test]
async fn an_idle_connection_is_dropped_before_the_server_closes_it() {
    let mut node = FakeNode::start().await;
    let client = client([&node.url], long_timeouts());
    for (idle_ms, is_first) in [
        (0, true),
        (1_000, true),
        (SERVER_IDLE_MS_MAX - 5_000, false),
    ] {
        advance_clock(Duration::from_millis(idle_ms)).await;
        let reading = read_job(&client);
        let request = node.next_request().await;
        assert_eq!(request.connection == 0, is_first, "after {idle_ms} ms");
        request.respond(200, &job(&json!("j"), "queued"));
        reading.await.expect("no panic");
    }
}

#[tokio::test]
async fn an_election_moves_only_requests_that_are_safe_to_repeat() {
    let mut old = FakeNode::start_watchable().await;
    let mut follower = FakeNode::start_watchable().await;
    let mut new = FakeNode::start().await;
    let client = client([&old.url], long_timeouts());
    let view = |is_leader, term, url: &str| json!({"is_leader": is_leader, "leader": {"term": term, "url": url}});

    let once = client.clone();
    let resetting = tokio::spawn(async move { once.reset_stats().await });
    let reset = old.next_request().await;
    let waiting = tokio::spawn(async move {
        client
            .submit("e")
            .wait(Wait::End)
            .timeout(DEADLINE)
            .send()
            .await
    });
    let frozen = old
        .next_matching("the launch", |it| it.method == "POST")
        .await;

    // The client has had no response yet, so only the watch can discover the follower.
    let first = old.next_request().await;
    first.respond_with_members(200, &follower.url, &view(true, 4, &old.url));
    let mut next_watch = async || loop {
        let request = follower.next_request().await;
        if request.target.contains("after_term") {
            break request;
        }
        request.respond(200, &view(false, 4, &old.url));
    };
    // An outdated view moves nothing.
    next_watch().await.respond(200, &view(false, 3, &new.url));
    let watch = next_watch().await;
    assert_eq!(watch.target, "/v1/cluster/leader?after_term=4");
    assert!(old.is_idle() && new.is_idle());

    watch.respond(200, &view(false, 5, &new.url));
    // The follower forwards until the new leader has responded to a probe.
    let repeated = tokio::select! {
        request = new.next_request() => request,
        request = follower.next_matching("the launch", |it| it.method == "POST") => request,
    };
    assert_eq!(repeated.body, frozen.body);
    repeated.respond(201, &job(&frozen.body["id"], "complete"));
    waiting.await.expect("no panic").expect("the job");

    reset.respond(404, &problem("not_found", 404));
    let error = resetting.await.expect("no panic").expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::NotFound));
    assert!(new.is_idle());
}

#[tokio::test]
async fn unknown_field_or_route_says_to_upgrade_the_nodes_first() {
    let mut node = FakeNode::start().await;
    let client = Client::connect([&node.url]).unwrap();
    for (status, code, detail, is_older) in [
        (400, "unknown_field", "unknown field", true),
        (
            404,
            "not_found",
            r#"path "/v1/events/e/release" not found"#,
            true,
        ),
        (404, "not_found", r#"key "k" not found"#, false),
    ] {
        let (result, ()) = tokio::join!(client.release_event("e"), async {
            let problem = json!({"code": code, "status": status, "detail": detail});
            node.next_request().await.respond(status, &problem);
        });
        let message = result.unwrap_err().to_string();
        assert_eq!(message.contains("upgrade the nodes"), is_older, "{message}");
    }
}
