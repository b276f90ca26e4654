//! Beyond the first few, waiters share one watch.

use std::collections::BTreeSet;
use std::time::Duration;

use fermata_api::jobs::{JobState, Wait};
use fermata_api::problem::ErrorCode;
use fermata_client::{Client, ClientError, ClientOptions, Job};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::combining::{LONE, accept, job, join};
use crate::fake_node::{FakeNode, Request, advance_clock, connect};
use crate::quotas::problem;

fn wait(client: &Client, id: &str, until: Wait) -> JoinHandle<Result<Job, ClientError>> {
    tokio::spawn(client.wait_for_job(id, until).send())
}

/// Holds the waiters' own long polls, so that further waiters use the watch.
async fn occupy(node: &mut FakeNode, client: &Client) -> Vec<Request> {
    let mut held = Vec::new();
    for _ in 0..LONE {
        wait(client, "held", Wait::End);
        let request = node.next_request().await;
        assert_eq!(request.target, "/v1/jobs/held?timeout_s=10&wait=end");
        held.push(request);
    }
    held
}

async fn next_watch(node: &mut FakeNode) -> Request {
    let is_watch = |it: &Request| it.target.starts_with("/v1/watches/");
    node.next_matching("a watch", is_watch).await
}

async fn next_read(node: &mut FakeNode, id: &str) -> Request {
    let path = format!("/v1/jobs/{id}?");
    let is_read = |it: &Request| it.target.starts_with(&path);
    node.next_matching(&path, is_read).await
}

fn report(request: Request, jobs: &[Value]) {
    let body = json!({"jobs": [], "full_jobs": jobs, "unknown": [], "novel": 1});
    request.respond(200, &body);
}

#[tokio::test]
async fn many_permits_wait_on_few_connections() {
    const COUNT: usize = 500;
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let acquire = |_| {
        let permit = client.submit("e").permit();
        tokio::spawn(permit.lease(Duration::from_secs(3_600)).acquire())
    };
    let acquiring: Vec<_> = (0..COUNT).map(acquire).collect();
    let (mut started, mut connections, mut waiting) = (Vec::new(), BTreeSet::new(), None);
    while started.len() < COUNT || waiting.is_none() {
        let request = node.next_request().await;
        assert_eq!(request.method, "POST");
        connections.insert(request.connection);
        if !request.target.starts_with("/v1/watches/") {
            accept(request, "queued");
            continue;
        }
        let ids = request.body["start"].as_array().into_iter().flatten();
        started.extend(ids.map(|id| job(id.as_str().expect("an id"), "active")));
        if request.body["new"] == true {
            report(request, &[]);
        } else if let Some(older) = waiting.replace(request) {
            report(older, &[]);
        }
    }
    report(waiting.expect("a long poll"), &started);
    let mut permits = Vec::new();
    for task in acquiring {
        permits.push(join(task).await.expect("a permit"));
    }
    let ids: BTreeSet<_> = permits.iter().map(|it| &it.started_job().id).collect();
    assert_eq!(ids.len(), COUNT);
    assert!(connections.len() < 20, "{connections:?}");
}

#[tokio::test]
async fn failed_watch_is_replaced_with_all_jobs() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let a = wait(&client, "a", Wait::Start);
    let first = next_watch(&mut node).await;
    let mut paths = BTreeSet::from([first.target.clone()]);
    let expected = json!({"new": true, "number": 1, "start": ["a"], "wait_ms": 0, "full": true});
    assert_eq!(first.body, expected);
    report(first, &[]);
    let older = next_watch(&mut node).await;
    let b = wait(&client, "b", Wait::End);
    let mut poll = next_watch(&mut node).await;
    let expected = json!({"number": 3, "end": ["b"], "wait_ms": 10_000, "full": true});
    assert_eq!(poll.body, expected);
    report(older, &[]);
    let failures: [fn(Request); 3] = [
        Request::disconnect,
        |it| it.respond(503, &problem("no_leader", 503)),
        |it| it.respond(200, &json!({"jobs": [], "unknown": [], "expired": true})),
    ];
    for fail in failures {
        fail(poll);
        let new = next_watch(&mut node).await;
        assert!(paths.insert(new.target.clone()));
        let lists = json!([new.body["new"], new.body["start"], new.body["end"]]);
        assert_eq!(lists, json!([true, ["a"], ["b"]]));
        report(new, &[]);
        poll = next_watch(&mut node).await;
    }
    report(poll, &[job("a", "active"), job("b", "complete")]);
    assert_eq!(join(a).await.expect("a job").state, JobState::Active);
    assert_eq!(join(b).await.expect("a job").state, JobState::Complete);
}

#[tokio::test]
async fn waiters_poll_separately_without_the_watch() {
    let rejections: [fn(Request); 4] = [
        |it| it.respond(404, &problem("not_found", 404)),
        |it| it.respond(503, &problem("overloaded", 503)),
        |it| it.respond_text(502, "<html>"),
        |it| it.respond_text(200, "<html>"),
    ];
    for reject in rejections {
        let (mut node, client) = connect().await;
        let _held = occupy(&mut node, &client).await;
        let first = wait(&client, "a", Wait::End);
        reject(next_watch(&mut node).await);
        let poll = next_read(&mut node, "a").await;
        let _second = wait(&client, "b", Wait::End);
        let _poll = next_read(&mut node, "b").await;
        assert!(node.is_idle());
        poll.respond(200, &job("a", "complete"));
        join(first).await.expect("a job");
    }
}

#[tokio::test]
async fn own_read_settles_unknown_jobs_and_timeouts() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let unknown = wait(&client, "unknown", Wait::End);
    let first = next_watch(&mut node).await;
    first.respond(200, &json!({"jobs": [], "unknown": ["unknown"]}));
    let read = next_read(&mut node, "unknown").await;
    read.respond(404, &problem("unknown_job", 404));
    let error = join(unknown).await.expect_err("no job");
    assert_eq!(error.code(), Some(ErrorCode::UnknownJob));

    let timeout = Duration::from_secs(8);
    let slow = client.submit("e").id("slow").wait(Wait::End);
    let slow = tokio::spawn(slow.timeout(timeout).send());
    let request = node.next_request().await;
    assert_eq!(request.target, "/v1/jobs");
    accept(request, "queued");
    let poll = next_watch(&mut node).await;
    assert_eq!(poll.body["end"], json!(["slow"]));
    advance_clock(timeout).await;
    let read = next_read(&mut node, "slow").await;
    assert_eq!(read.target, "/v1/jobs/slow?timeout_s=0&wait=end");
    read.respond(200, &job("slow", "active"));
    assert_eq!(join(slow).await.expect("a job").state, JobState::Active);
}

#[tokio::test]
async fn watched_submission_that_is_aborted_has_its_retry_delay() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let submitting = tokio::spawn(client.submit("e").id("a").wait(Wait::Start).send());
    accept(node.next_request().await, "queued");
    let mut aborted = job("a", "aborted");
    aborted["reason"] = "rate_limited".into();
    let body =
        json!({"jobs": [], "full_jobs": [aborted], "unknown": [], "retry_after_ms": {"a": 7}});
    next_watch(&mut node).await.respond(200, &body);
    let error = join(submitting).await.expect_err("a rejection");
    assert_eq!(error.code(), Some(ErrorCode::RateLimited));
    assert_eq!(error.retry_after(), Some(Duration::from_millis(7)));
}

#[tokio::test]
async fn waiter_fails_after_its_own_deadline() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        deadline: Duration::from_secs(100),
        answer_timeout: Duration::from_secs(100),
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    let _held = occupy(&mut node, &client).await;
    let early = wait(&client, "early", Wait::End);
    let first = next_watch(&mut node).await;
    advance_clock(Duration::from_secs(60)).await;
    let late = wait(&client, "late", Wait::End);
    first.respond(503, &problem("no_leader", 503));
    let second = next_watch(&mut node).await;
    advance_clock(Duration::from_secs(60)).await;
    second.respond(503, &problem("no_leader", 503));
    let error = join(early).await.expect_err("no leader");
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    let third = next_watch(&mut node).await;
    assert_eq!(third.body["end"], json!(["late"]));
    report(third, &[job("late", "complete")]);
    join(late).await.expect("a job");
}

/// The report may predate the second wait, and the job be queued again.
#[tokio::test]
async fn later_waiter_for_a_start_reads_the_job_again() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let first = wait(&client, "a", Wait::Start);
    report(next_watch(&mut node).await, &[]);
    let older = next_watch(&mut node).await;
    let second = wait(&client, "a", Wait::Start);
    let _marker = wait(&client, "b", Wait::Start);
    let newer = next_watch(&mut node).await;
    assert_eq!(newer.body["start"], json!(["b"]));
    report(older, &[job("a", "active")]);
    assert_eq!(join(first).await.expect("a job").state, JobState::Active);
    let read = next_read(&mut node, "a").await;
    read.respond(200, &job("a", "complete"));
    assert_eq!(join(second).await.expect("a job").state, JobState::Complete);
}

#[tokio::test]
async fn abandoned_jobs_leave_the_watch() {
    let (mut node, client) = connect().await;
    let _held = occupy(&mut node, &client).await;
    let [_kept, a, b] = ["kept", "a", "b"].map(|id| wait(&client, id, Wait::End));
    let first = next_watch(&mut node).await;
    for dropped in [a, b] {
        dropped.abort();
        assert!(dropped.await.is_err());
    }
    advance_clock(Duration::from_secs(10)).await;
    let second = next_watch(&mut node).await;
    assert_ne!(second.target, first.target);
    assert_eq!(second.body["end"], json!(["kept"]));
}
