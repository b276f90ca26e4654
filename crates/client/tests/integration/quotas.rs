//! Costs, reports and takes against a node that loses responses or rejects reports.

use std::time::Duration;

use fermata_api::jobs::{Executor, Job, Wait};
use fermata_api::limits::QueueLimit;
use fermata_api::params::Params;
use fermata_api::problem::ErrorCode;
use fermata_api::quotas::{TakeRequest, Throttled};
use fermata_client::worker::{Ending, Run, WorkerOptions};
use fermata_client::{AcquireError, Finished, Report, split_batches};
use serde_json::{Value, json};

use crate::fake_node::{FakeNode, Request, connect, within_deadline};

pub(crate) const TIME: &str = "2026-03-02T12:00:00.000Z";

/// Responds to the next request whose path ends with `end`, and returns its body.
pub(crate) async fn respond(node: &mut FakeNode, end: &str, status: u16, response: Value) -> Value {
    let request = node.next_matching(end, |it| it.target.ends_with(end)).await;
    let body = request.body.clone();
    request.respond(status, &response);
    body
}

pub(crate) fn job(state: &str, attempt: u32) -> Value {
    json!({"id": "j", "state": state, "pool": "event:e", "priority": 0, "executor": "caller",
        "attempt": attempt, "launched_at": TIME, "launch_number": 5, "tenant": "acme",
        "cost": {"rate:t": 7}})
}

pub(crate) fn problem(code: &str, status: u16) -> Value {
    json!({"type": "urn", "title": "t", "status": status, "detail": "d", "code": code})
}

/// A rejection that carries an aborted job.
pub(crate) fn rejection(code: &str, status: u16, reason: &str) -> Value {
    let mut problem = problem(code, status);
    problem["job"] = job("aborted", 0);
    problem["job"]["reason"] = reason.into();
    problem
}

#[track_caller]
fn assert_whole(job: &Job) {
    assert_eq!(job.tenant.as_deref(), Some("acme"));
    assert_eq!(job.cost.get("rate:t"), Some(&7));
}

#[tokio::test]
async fn submit_setters_fill_the_submission() {
    let (mut node, client) = connect().await;
    let request = client
        .submit("e")
        .id("j")
        .priority(serde_json::from_value(json!(3)).expect("a priority"))
        .params(Params::from_json("[1]").expect("JSON"))
        .limit(QueueLimit::new(2))
        .target("a")
        .target("b")
        .delay(Duration::from_millis(1_001))
        .workflow("parent", "node")
        .executor(Executor::Caller)
        .lease(Duration::from_secs(9))
        .cost("rate:t", 7)
        .tenant("acme")
        .inherit_rates(false);
    let (job, sent) = tokio::join!(
        request.send(),
        respond(&mut node, "/v1/jobs", 201, job("queued", 0))
    );
    let expected = json!({"id": "j", "event": "e", "priority": 3, "params": [1],
        "limits": [{"type": "queue", "enabled": true, "amount": 2}], "targets": ["a", "b"],
        "delay_s": 2, "workflow": {"job": "parent", "node": "node"}, "executor": "caller",
        "lease_s": 9, "cost": {"rate:t": 7}, "tenant": "acme", "inherit_rates": false});
    assert_eq!(sent, expected);
    assert_whole(&job.expect("a job"));
}

#[tokio::test]
async fn cancel_keeps_tenant_and_cost() {
    let (mut node, client) = connect().await;
    let already_cancelled = rejection("final", 409, "cancelled");
    for (status, response) in [(200, job("aborted", 0)), (409, already_cancelled)] {
        let (job, _) = tokio::join!(
            client.cancel_job("j"),
            respond(&mut node, "/cancel", status, response)
        );
        assert_whole(&job.expect("cancelled"));
    }
}

#[tokio::test]
async fn job_in_a_429_keeps_tenant_and_cost() {
    let (mut node, client) = connect().await;
    let mut known = rejection("rate_limited", 429, "rate_limited");
    known["retry_after_ms"] = 1_500.into();
    // An unknown code takes the lenient decoder.
    let mut unknown = known.clone();
    unknown["code"] = "novel".into();
    for response in [known, unknown] {
        let (result, _) = tokio::join!(
            client.submit("e").send(),
            respond(&mut node, "/v1/jobs", 429, response.clone())
        );
        let error = result.expect_err("a 429");
        assert_eq!(error.code(), Some(ErrorCode::RateLimited));
        assert_eq!(error.retry_after(), Some(Duration::from_millis(1_500)));
        assert_whole(&error.job().expect("a job"));
        assert_whole(&error.problem().and_then(|it| it.job).expect("a job"));

        let (result, _) = tokio::join!(
            client.submit("e").permit().acquire(),
            respond(&mut node, "/v1/jobs", 429, response)
        );
        let Err(AcquireError::NotPermitted(problem)) = result else {
            panic!("not rejected: {result:?}");
        };
        assert_whole(&problem.job.expect("a job"));
    }
}

#[tokio::test]
async fn read_wait_list_and_complete_keep_tenant_and_cost() {
    let (mut node, client) = connect().await;
    let ended = || job("complete", 1);
    let serve = async {
        respond(&mut node, "/v1/jobs/j", 200, ended()).await;
        respond(&mut node, "wait=end", 200, ended()).await;
        respond(&mut node, "/v1/jobs", 200, json!({"items": [ended()]})).await;
        respond(&mut node, "/completed", 200, ended()).await
    };
    let requests = async {
        assert_whole(&client.get_job("j").await.expect("a job"));
        assert_whole(
            &client
                .wait_for_job("j", Wait::End)
                .send()
                .await
                .expect("a job"),
        );
        assert_whole(&client.list_jobs().send().await.expect("a page").items[0]);
        let completion = client
            .complete_job("j", 1, 0)
            .description("ok")
            .cost("rate:t", 5);
        assert_whole(&completion.send().await.expect("a job"));
    };
    let (sent, ()) = tokio::join!(serve, Box::pin(requests));
    let expected = json!({"attempt": 1, "code": 0, "description": "ok", "cost": {"rate:t": 5}});
    assert_eq!(sent, expected);
}

#[tokio::test]
async fn permit_keeps_tenant_cost_and_lease() {
    let (mut node, client) = connect().await;
    let serve = async {
        let request = respond(&mut node, "/v1/jobs", 201, job("starting", 1)).await;
        let active = json!({"state": "active", "attempt": 1, "cancel": false});
        respond(&mut node, "/started", 200, active).await;
        (
            request,
            respond(&mut node, "/completed", 200, job("complete", 1)).await,
        )
    };
    let work = async {
        let request = client
            .submit("e")
            .tenant("acme")
            .lease(Duration::from_secs(600));
        let permit = request.permit().acquire().await.expect("a permit");
        assert_whole(permit.started_job());
        assert_whole(
            &permit
                .finish(0)
                .cost("rate:t", 5)
                .send()
                .await
                .expect("a job"),
        );
    };
    let ((request, completion), ()) = tokio::join!(serve, Box::pin(work));
    assert_eq!(request["tenant"], "acme");
    assert_eq!(request["lease_s"], 600);
    assert_eq!(completion["cost"], json!({"rate:t": 5}));
}

#[tokio::test]
async fn a_batch_carries_costs_and_tenants() {
    let (mut node, client) = connect().await;
    let request = client.submit_ad_hoc().tenant("acme").cost("rate:t", 7);
    let batch = split_batches([request.into_launch()])
        .next()
        .expect("a batch");
    let id = batch[0].id.clone();
    let results = json!({"results": [{"status": 201, "job": job("queued", 0)}]});
    let (response, sent) = tokio::join!(
        client.submit_batch(batch).send(),
        respond(&mut node, "/v1/jobs", 200, results)
    );
    let expected = json!({"id": id, "tenant": "acme", "cost": {"rate:t": 7}});
    assert_eq!(sent, json!({"jobs": [expected]}));
    let job = response.expect("results").results.remove(0).job;
    assert_eq!(job.expect("a job").tenant.as_deref(), Some("acme"));
}

#[tokio::test]
async fn quota_fields_of_gates_survive_an_unknown_gate() {
    let (mut node, client) = connect().await;
    let why = json!({"id": "j", "state": "queued", "tenant": "acme", "gates": [
        {"gate": "novel", "open": true, "waited_for": false},
        {"gate": "rate", "id": "rate:t", "max": 9, "open": false, "waited_for": true,
            "cost": 7, "reserved_by": "big"},
    ]});
    let (why, _) = tokio::join!(
        client.explain_job("j"),
        respond(&mut node, "/why", 200, why)
    );
    let why = why.expect("an explanation");
    assert_eq!(why.tenant.as_deref(), Some("acme"));
    assert_eq!(why.gates[0].cost, Some(7));
    assert_eq!(why.gates[0].reserved_by.as_deref(), Some("big"));
}

#[tokio::test]
async fn a_take_is_retried_after_a_lost_response_and_may_be_denied() {
    let (mut node, client) = connect().await;
    let take = TakeRequest::new(100, 60).with_cost(7);
    let deny = async {
        node.next_request().await.disconnect();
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
async fn throttled_permit_keeps_waiting_after_lost_response() {
    let (mut node, client) = connect().await;
    let active = |attempt: u32| json!({"state": "active", "attempt": attempt, "cancel": false});
    let serve = async {
        respond(&mut node, "/v1/jobs", 201, job("starting", 1)).await;
        respond(&mut node, "/started", 200, active(1)).await;
        node.next_matching("a completion", |it| it.target.ends_with("/completed"))
            .await
            .disconnect();
        respond(&mut node, "/completed", 409, problem("stale_attempt", 409)).await;
        respond(&mut node, "/v1/jobs", 201, job("queued", 1)).await;
        respond(&mut node, "wait=start", 200, job("starting", 2)).await;
        respond(&mut node, "/started", 200, active(2)).await;
    };
    let work = async {
        let permit = client
            .submit_ad_hoc()
            .permit()
            .acquire()
            .await
            .expect("a permit");
        match permit
            .finish(0)
            .throttled(Throttled::new(5))
            .send_or_requeue()
            .await
        {
            Ok(Finished::Requeued(requeued)) => requeued.acquire().await,
            other => panic!("not requeued: {other:?}"),
        }
    };
    let (permit, ()) = tokio::join!(within_deadline("a second permit", work), serve);
    assert_eq!(permit.expect("a permit").started_job().attempt, 2);
}

/// Responds to a poll with one list.
pub(crate) fn poll_result(poll: Request, list: &str, item: &Value) {
    let response = json!({"lease_ms": 600_000, "server_timeout_ms": 600_000, list: [item]});
    poll.respond(200, &response);
}

pub(crate) async fn poll_with(node: &mut FakeNode, list: &str) -> Request {
    node.next_matching(list, |it| it.body[list][0].is_object())
        .await
}

#[tokio::test]
async fn a_worker_sanitizes_a_report() {
    let (mut node, client) = connect().await;
    let execute = async |run: Run| {
        run.report(Report::default().with_cost("rate:t", run.assignment.cost["rate:t"] - 1));
        let report = Report::default()
            .with_cost("", 1)
            .with_cost("rate:huge", u64::MAX);
        run.report(report.with_throttle(Throttled::new(0).with_window("no prefix")));
        Ending {
            code: 0,
            description: run.assignment.tenant,
        }
    };
    let worker = tokio::spawn(client.worker(WorkerOptions::new("s")).run(execute));
    let offer = json!({"job": "j", "attempt": 1, "start_at": TIME, "start_at_us": 0,
        "start_index": {"index": 9, "ordinal": 0}, "pool": "event:e", "priority": 0,
        "tenant": "acme", "cost": {"rate:t": 7}});
    poll_result(node.next_request().await, "launches", &offer);
    let active = json!({"job": "j", "attempt": 1, "state": "active"});
    poll_result(poll_with(&mut node, "started").await, "started", &active);

    let expected = json!({"job": "j", "attempt": 1, "code": 0, "description": "acme",
        "cost": {"rate:t": 6, "rate:huge": 1_000_000_000_000_u64},
        "throttled": {"retry_after_s": 1}, "take_next": true});
    let poll = poll_with(&mut node, "completed").await;
    assert_eq!(poll.body["completed"][0], expected);
    assert!(!worker.is_finished());
}
