//! Slow commits, unproven addresses and replaced clusters.

use std::time::Duration;

use fermata_api::jobs::Job;
use fermata_api::problem::ErrorCode;
use fermata_api::routes;
use fermata_client::permit::PermitStop;
use fermata_client::{Client, ClientError, ClientOptions};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::fake_node::{FakeNode, Request, advance_clock, within_deadline};
use crate::requests::{job, problem};

/// The tests use the default timeouts in this unit, so that no stall of the machine reaches one.
const UNIT: Duration = Duration::from_secs(100);

type Submission = JoinHandle<Result<Job, ClientError>>;

async fn connect() -> (FakeNode, Client) {
    let node = FakeNode::start().await;
    let client = client_of(&[&node.url]);
    (node, client)
}

fn client_of(urls: &[&str]) -> Client {
    let options = ClientOptions {
        deadline: 10 * UNIT,
        answer_timeout: 3 * UNIT,
        ..ClientOptions::default()
    };
    Client::connect_with(urls, options).expect("a URL")
}

fn submit(client: &Client) -> Submission {
    tokio::spawn(client.submit("e").send())
}

async fn outcome(call: Submission) -> Result<Job, ClientError> {
    within_deadline("an outcome", call).await.expect("no panic")
}

fn queued() -> Value {
    job(&json!("j"), "queued")
}

fn refuse_as_other_cluster(request: Request) {
    request.respond_as_other_cluster(421, &problem("wrong_cluster", 421));
}

/// Submits a job, which must go to `proxy`. The response names `leader`.
async fn submit_through(client: &Client, proxy: &mut FakeNode, leader: &str) {
    let call = submit(client);
    proxy
        .next_request()
        .await
        .respond_with_leader(201, leader, &queued());
    outcome(call).await.expect("submitted");
}

/// Acts as a restored cluster, and returns the first request that names it.
async fn replace_cluster(node: &mut FakeNode) -> Request {
    loop {
        let request = node.next_request().await;
        if request.headers["fermata-cluster"] == "elsewhere" {
            return request;
        }
        advance_clock(Duration::from_secs(2)).await;
        refuse_as_other_cluster(request);
    }
}

#[tokio::test]
async fn slow_write_outlasts_its_copies() {
    let (mut node, client) = connect().await;
    let call = submit(&client);
    let first = node.next_request().await;
    advance_clock(8 * UNIT).await;
    let copy = node.next_request().await;
    assert_eq!(copy.body, first.body);
    copy.respond(503, &problem("unknown_outcome", 503));
    let _next_copy = node.next_request().await;
    first.respond(201, &queued());
    outcome(call).await.expect("submitted");
}

#[tokio::test]
async fn copy_completes_a_lost_write() {
    let (mut node, client) = connect().await;
    let call = submit(&client);
    let _lost = node.next_request().await;
    advance_clock(3 * UNIT).await;
    node.next_request().await.respond(201, &queued());
    outcome(call).await.expect("submitted");
}

#[tokio::test]
async fn rejection_yields_to_the_request_that_was_applied() {
    for is_copy_rejected in [false, true] {
        let (mut node, client) = connect().await;
        let call = submit(&client);
        let mut rejected = node.next_request().await;
        advance_clock(3 * UNIT).await;
        let mut applied = node.next_request().await;
        if is_copy_rejected {
            std::mem::swap(&mut rejected, &mut applied);
        }
        rejected.respond(429, &problem("rate_limited", 429));
        // A round trip lets the client read the rejection first.
        submit_through(&client, &mut node, "").await;
        applied.respond(201, &queued());
        outcome(call).await.expect("submitted");
    }
}

#[tokio::test]
async fn rejection_is_retried_if_the_copy_stays_silent() {
    let (mut node, client) = connect().await;
    let call = submit(&client);
    let first = node.next_request().await;
    advance_clock(3 * UNIT).await;
    let _silent = node.next_request().await;
    first.respond(429, &problem("rate_limited", 429));
    submit_through(&client, &mut node, "").await;
    advance_clock(5 * UNIT).await;
    assert!(!call.is_finished());
    node.next_request().await.respond(201, &queued());
    outcome(call).await.expect("submitted");
}

#[tokio::test]
async fn hedged_batch_rejects_only_items_that_both_responses_reject() {
    let (mut node, client) = connect().await;
    let mut lone = Vec::new();
    for _ in 0..4 {
        lone.push((submit(&client), node.next_request().await));
    }
    let calls = [(); 3].map(|()| submit(&client));
    let first = node.next_request().await;
    advance_clock(3 * UNIT).await;
    let is_batch = |request: &Request| request.target == routes::BATCH;
    let copy = node.next_matching("the copy", is_batch).await;
    let yes = json!({"status": 201, "body": queued()});
    let no = json!({"status": 429, "body": problem("rate_limited", 429)});
    first.respond(200, &json!({"responses": [yes, no, no]}));
    copy.respond(200, &json!({"responses": [no, yes, no]}));
    let mut errors = Vec::new();
    for call in calls {
        errors.push(outcome(call).await.err().map(|error| error.code()));
    }
    assert_eq!(errors, [None, None, Some(Some(ErrorCode::RateLimited))]);
}

#[tokio::test]
async fn write_that_must_not_repeat_finds_a_working_node_first() {
    let mut one = FakeNode::start_watchable().await;
    let mut two = FakeNode::start_watchable().await;
    let client = client_of(&[&one.url, &two.url]);
    let call = tokio::spawn(async move { client.reset_stats().await });
    let (silent, working) = tokio::select! {
        request = one.next_request() => (request, &mut two),
        request = two.next_request() => (request, &mut one),
    };
    assert_eq!(silent.target, routes::LEADER);
    advance_clock(3 * UNIT).await;
    let mut request = working.next_request().await;
    while request.method == "GET" {
        request.respond(200, &json!({"is_leader": true}));
        request = working.next_request().await;
    }
    advance_clock(6 * UNIT).await;
    request.respond_text(204, "");
    call.await.expect("no panic").expect("reset");
}

#[tokio::test]
async fn held_write_ends_at_the_deadline() {
    let (mut node, client) = connect().await;
    let call = submit(&client);
    let _held = node.next_request().await;
    advance_clock(10 * UNIT).await;
    let result = outcome(call).await;
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn slow_write_that_must_not_repeat_gets_no_copy() {
    let (mut node, client) = connect().await;
    let call = tokio::spawn(async move { client.reset_stats().await });
    let first = node.next_request().await;
    advance_clock(8 * UNIT).await;
    first.respond_text(204, "");
    call.await.expect("no panic").expect("reset");
    assert!(node.is_idle());
}

#[tokio::test]
async fn slow_batches_make_room_for_later_calls() {
    let (mut node, client) = connect().await;
    let mut slow = Vec::new();
    // Four lone requests and three batches.
    for _ in 0..7 {
        slow.push((submit(&client), node.next_request().await));
    }
    let call = submit(&client);
    advance_clock(UNIT).await;
    let responses = json!({"responses": [{"status": 201, "body": queued()}]});
    node.next_request().await.respond(200, &responses);
    outcome(call).await.expect("submitted");
}

#[tokio::test]
async fn leader_gets_calls_only_after_it_responds_to_a_probe() {
    let (mut proxy, client) = connect().await;
    let mut leader = FakeNode::start_watchable().await;
    let url = leader.url.clone();
    submit_through(&client, &mut proxy, &url).await;
    let probe = leader.next_request().await;
    assert_eq!(probe.target, routes::LEADER);

    // Not even a failure of the proxy sends a call there.
    let call = submit(&client);
    proxy.next_request().await.disconnect();
    proxy
        .next_request()
        .await
        .respond_with_leader(201, &url, &queued());
    outcome(call).await.expect("submitted");

    probe.respond(200, &json!({"is_leader": true}));
    let mut has_moved = false;
    let moved = async {
        while !has_moved {
            let call = submit(&client);
            tokio::select! {
                request = proxy.next_request() => request.respond_with_leader(201, &url, &queued()),
                request = leader.next_matching("a call", |it| it.method == "POST") => {
                    request.respond(201, &queued());
                    has_moved = true;
                }
            }
            outcome(call).await.expect("submitted");
        }
    };
    within_deadline("a call at the leader", moved).await;
    drop(leader);
    submit_through(&client, &mut proxy, &url).await;
}

/// Behind a port forward, the leader's address may belong to another cluster.
#[tokio::test]
async fn advertised_address_of_another_cluster_gets_no_calls() {
    let (mut proxy, client) = connect().await;
    let mut other = FakeNode::start_watchable().await;
    for _ in 0..2 {
        submit_through(&client, &mut proxy, &other.url).await;
        let probe = other.next_request().await;
        assert_eq!(probe.target, routes::LEADER);
        probe.respond_as_other_cluster(200, &json!({"is_leader": true}));
        for _ in 0..5 {
            submit_through(&client, &mut proxy, &other.url).await;
        }
        advance_clock(UNIT).await;
    }
}

#[tokio::test]
async fn other_cluster_is_not_adopted_while_ours_responds() {
    let (mut node, client) = connect().await;
    submit_through(&client, &mut node, "").await;
    for _ in 0..2 {
        let call = submit(&client);
        refuse_as_other_cluster(node.next_request().await);
        let retry = node.next_request().await;
        assert_eq!(retry.headers["fermata-cluster"], "here");
        retry.respond(201, &queued());
        outcome(call).await.expect("submitted");
        advance_clock(UNIT).await;
    }
}

#[tokio::test]
async fn restored_cluster_gets_new_writes_only() {
    let (mut node, client) = connect().await;
    submit_through(&client, &mut node, "").await;
    let old = submit(&client);
    let unanswered = node.next_request().await;
    let new = submit(&client);
    replace_cluster(&mut node)
        .await
        .respond_as_other_cluster(201, &queued());
    outcome(new).await.expect("submitted");

    unanswered.disconnect();
    let result = outcome(old).await;
    assert!(
        matches!(result, Err(ClientError::Unknown { .. })),
        "{result:?}"
    );
    assert!(node.is_idle());
}

#[tokio::test]
async fn restore_loses_held_permits_and_resubmits_pending_ones() {
    let (mut node, client) = connect().await;
    let acquire = || tokio::spawn(client.submit("e").permit().lease(9 * UNIT).acquire());
    let mut active = job(&json!("j"), "active");
    active["confirm"] = true.into();
    let held = acquire();
    node.next_request().await.respond(201, &active);
    let mut held = held.await.expect("no panic").expect("a permit");

    let pending = acquire();
    let request = node.next_request().await;
    let old_id = request.body["id"].clone();
    request.disconnect();
    let resubmit = replace_cluster(&mut node).await;
    assert_ne!(resubmit.body["id"], old_id);
    resubmit.respond_as_other_cluster(201, &active);
    let _new = pending.await.expect("no panic").expect("a permit");

    advance_clock(3 * UNIT).await;
    let stop = within_deadline("the loss", held.must_stop()).await;
    assert_eq!(stop, PermitStop::Lapsing);
    let error = held.finish(0).send().await.expect_err("refused");
    assert_eq!(error.code(), Some(ErrorCode::WrongCluster));
}
