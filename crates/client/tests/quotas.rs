//! Costs, reports and takes against a node that loses responses or rejects reports.

mod fake;

use std::time::Duration;

use fake::{Asked, FakeNode, connect, soon};
use fermata_api::events::Event;
use fermata_api::extended::{ExtendedEvent, ExtendedLaunch};
use fermata_api::quotas::{TakeRequest, Throttled};
use fermata_client::worker::{Ending, Run, WorkerOptions};
use fermata_client::{LaunchRequest, PermitOutcome, Report, batches_extended};
use serde_json::{Value, json};

const TIME: &str = "2026-03-02T12:00:00.000Z";

/// Responds to the next request whose path ends with `end`, and returns its body.
async fn respond(node: &mut FakeNode, end: &str, status: u16, response: Value) -> Value {
    let asked = node.asked_for(end, |it| it.target.ends_with(end)).await;
    let body = asked.body.clone();
    asked.answer(status, &response);
    body
}

fn job(state: &str, attempt: u32) -> Value {
    json!({"id": "j", "state": state, "pool": "event:e", "priority": 0, "executor": "caller",
        "attempt": attempt, "launched_at": TIME, "launch_number": 5, "tenant": "acme"})
}

fn problem(code: &str, status: u16) -> Value {
    json!({"type": "urn", "title": "t", "status": status, "detail": "d", "code": code})
}

#[test]
fn a_launch_without_new_fields_keeps_its_bytes() {
    let json = r#"{"id": "j", "event": "e", "params": {"b":  1.50}, "priority": 3}"#;
    let launch: LaunchRequest = serde_json::from_str(json).expect("a launch");
    assert_eq!(
        serde_json::to_string(&ExtendedLaunch::from(launch.clone())).expect("JSON"),
        serde_json::to_string(&launch).expect("JSON")
    );
}

#[tokio::test]
async fn a_batch_carries_costs_and_tenants() {
    let (mut node, client) = connect().await;
    let mut launch = ExtendedLaunch::default();
    launch.tenant = Some("acme".to_owned());
    launch.cost.insert("rate:t".to_owned(), 7);
    let batch = batches_extended([launch]).next().expect("a batch");
    let id = batch[0].id.clone();
    let results = json!({"results": [{"status": 201, "job": job("queued", 0)}]});
    let (response, sent) = tokio::join!(
        client.launch_batch_extended(batch),
        respond(&mut node, "/v1/jobs", 200, results)
    );
    let expected = json!({"id": id, "tenant": "acme", "cost": {"rate:t": 7}});
    assert_eq!(sent, json!({"jobs": [expected]}));
    let job = response.expect("results").results.remove(0).job;
    assert_eq!(job.expect("a job").tenant.as_deref(), Some("acme"));
}

#[tokio::test]
async fn the_new_gate_fields_survive_an_unknown_gate() {
    let (mut node, client) = connect().await;
    let why = json!({"id": "j", "state": "queued", "tenant": "acme", "gates": [
        {"gate": "novel", "open": true, "waited_for": false},
        {"gate": "rate", "id": "rate:t", "max": 9, "open": false, "waited_for": true,
            "cost": 7, "reserved_by": "big"},
    ]});
    let (why, _) = tokio::join!(
        client.why_extended("j"),
        respond(&mut node, "/why", 200, why)
    );
    let why = why.expect("an explanation");
    assert_eq!(why.tenant.as_deref(), Some("acme"));
    assert_eq!(why.gates[0].cost, Some(7));
    assert_eq!(why.gates[0].reserved_by.as_deref(), Some("big"));
}

#[tokio::test]
async fn only_an_extended_write_changes_the_stored_inherit_rates() {
    let (mut node, client) = connect().await;
    let stored = json!({"id": "e", "revision": 1, "inherit_rates": false});
    let mut read_and_write = async || {
        respond(&mut node, "/e", 200, stored.clone()).await;
        respond(&mut node, "/e", 200, stored.clone()).await
    };
    let event = Event {
        revision: Some(1),
        ..Event::default()
    };
    let (written, sent) = tokio::join!(client.put_event("e", &event), read_and_write());
    written.expect("written");
    assert_eq!(sent["inherit_rates"], false);
    let event = ExtendedEvent::from(event);
    let (written, sent) = tokio::join!(client.put_event_extended("e", &event), read_and_write());
    written.expect("written");
    assert_eq!(sent.get("inherit_rates"), None);
}

#[tokio::test]
async fn a_take_is_retried_after_a_lost_response_and_may_be_denied() {
    let (mut node, client) = connect().await;
    let take = TakeRequest::new(100, 60).with_cost(7);
    let deny = async {
        node.asked().await.hang_up();
        let mut denial = problem("rate_limited", 429);
        denial["retry_after_ms"] = 1_500.into();
        respond(&mut node, "/v1/rates/a%2Fb/take", 429, denial).await
    };
    let (taken, sent) = tokio::join!(client.take("a/b", &take), deny);
    assert_eq!(sent, json!({"count": 100, "per_seconds": 60, "cost": 7}));
    let taken = taken.expect("a result");
    assert!(!taken.is_granted());
    assert_eq!(taken.retry_after(), Some(Duration::from_millis(1_500)));
}

#[tokio::test]
async fn a_throttled_permit_waits_on_after_a_lost_response() {
    let (mut node, client) = connect().await;
    let active = |attempt: u32| json!({"state": "active", "attempt": attempt, "cancel": false});
    let serve = async {
        respond(&mut node, "/v1/jobs", 201, job("starting", 1)).await;
        respond(&mut node, "/started", 200, active(1)).await;
        node.asked_for("a completion", |it| it.target.ends_with("/completed"))
            .await
            .hang_up();
        respond(&mut node, "/completed", 409, problem("stale_attempt", 409)).await;
        respond(&mut node, "/v1/jobs/j", 200, job("queued", 1)).await;
        respond(&mut node, "wait=start", 200, job("starting", 2)).await;
        respond(&mut node, "/started", 200, active(2)).await;
    };
    let work = async {
        let permit = client
            .permit(LaunchRequest::default())
            .await
            .expect("a permit");
        let report = Report::default().with_throttle(Throttled::new(5));
        match permit.complete_with_report(0, None, report).await {
            Ok(PermitOutcome::Requeued(requeued)) => requeued.wait().await,
            other => panic!("not requeued: {other:?}"),
        }
    };
    let (permit, ()) = tokio::join!(soon("a second permit", work), serve);
    assert_eq!(permit.expect("a permit").job().attempt, 2);
}

/// Responds to a poll with one list.
fn poll_result(poll: Asked, list: &str, item: &Value) {
    let response = json!({"lease_ms": 600_000, "server_timeout_ms": 600_000, list: [item]});
    poll.answer(200, &response);
}

async fn poll_with(node: &mut FakeNode, list: &str) -> Asked {
    node.asked_for(list, |it| it.body[list][0].is_object())
        .await
}

#[tokio::test]
async fn a_worker_sanitizes_a_report_and_reduces_it_while_it_is_rejected() {
    let (mut node, client) = connect().await;
    let execute = async |run: Run| {
        run.report(Report::default().with_cost("rate:t", run.cost["rate:t"] - 1));
        let report = Report::default()
            .with_cost("", 1)
            .with_cost("rate:huge", u64::MAX);
        run.report(report.with_throttle(Throttled::new(0).with_window("no prefix")));
        Ending {
            code: 0,
            description: run.tenant,
        }
    };
    let worker = tokio::spawn(client.worker(WorkerOptions::new("s")).run(execute));
    let offer = json!({"job": "j", "attempt": 1, "start_at": TIME, "start_at_us": 0,
        "start_index": {"index": 9, "ordinal": 0}, "pool": "event:e", "priority": 0,
        "tenant": "acme", "cost": {"rate:t": 7}});
    poll_result(node.asked().await, "launches", &offer);
    let active = json!({"job": "j", "attempt": 1, "state": "active"});
    poll_result(poll_with(&mut node, "started").await, "started", &active);

    let mut expected = json!({"job": "j", "attempt": 1, "code": 0, "description": "acme",
        "cost": {"rate:t": 6, "rate:huge": 1_000_000_000_000_u64},
        "throttled": {"retry_after_s": 1}});
    let poll = poll_with(&mut node, "completed").await;
    assert_eq!(poll.body["completed"][0], expected);
    poll.answer(400, &problem("unknown_field", 400));

    expected.as_object_mut().expect("an object").remove("cost");
    let poll = poll_with(&mut node, "completed").await;
    assert_eq!(poll.body["completed"][0], expected);
    let rejected = json!({"job": "j", "attempt": 1, "error": "invalid_request"});
    poll_result(poll, "completed", &rejected);

    // Without its throttle, the attempt must not count as a success.
    let expected = json!({"job": "j", "attempt": 1, "code": 75, "description": "acme"});
    let poll = poll_with(&mut node, "completed").await;
    assert_eq!(poll.body["completed"][0], expected);
    assert!(!worker.is_finished());
}
