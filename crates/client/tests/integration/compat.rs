//! The deprecated methods keep their released behaviour.

#![expect(deprecated, reason = "this module tests the deprecated API")]

use fermata_api::events::Event;
use fermata_api::extended::{ExtendedEvent, ExtendedLaunch};
use fermata_api::jobs::{CompletedRequest, JobState, Wait};
use fermata_api::quotas::Throttled;
use fermata_client::worker::{Ending, Run, WorkerOptions};
use fermata_client::{
    Client, ClientError, LaunchRequest, PermitError, PermitOutcome, Report, batches,
    batches_extended,
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::fake_node::{DEADLINE, connect, within_deadline};
use crate::newer_servers::{self, add_fields, samples, with};
use crate::quotas::{TIME, job, poll_result, poll_with, problem, rejection, respond};

fn json(value: impl Serialize) -> Value {
    serde_json::to_value(value).expect("JSON")
}

/// Sends one request with a deprecated method, and returns its result as JSON.
async fn call(method: &str, status: u16, body: &Value) -> Result<Value, ClientError> {
    let completed = CompletedRequest {
        attempt: 1,
        code: 0,
        description: None,
    };
    let launch = LaunchRequest::default;
    let call = async |client: Client| match method {
        "launch" => client.launch(launch()).await.map(json),
        "launch_and_wait" => client
            .launch_and_wait(launch(), Wait::End, DEADLINE)
            .await
            .map(json),
        "launch_batch" => client.launch_batch(Vec::new()).await.map(json),
        "dry_run" => client.dry_run(launch()).await.map(json),
        "dry_run_batch" => client.dry_run_batch(Vec::new()).await.map(json),
        "job" => client.job("j").await.map(json),
        "job_extended" => client.job_extended("j").await.map(json),
        "job_and_wait" => client
            .job_and_wait("j", Wait::End, DEADLINE)
            .await
            .map(json),
        "jobs" => client.jobs(&Default::default()).await.map(json),
        "cancel" => client.cancel("j").await.map(json),
        "why" => client.why("j").await.map(json),
        "started" => client.started("j", 1).await.map(json),
        "heartbeat" => client.heartbeat("j", None).await.map(json),
        "completed" => client.completed("j", &completed).await.map(json),
        "poll_once" => client
            .poll_once("s", &Default::default(), DEADLINE)
            .await
            .map(json),
        "event" => client.event("e").await.map(json),
        "pool" => client.pool("p").await.map(json),
        "window" => client.window("w").await.map(json),
        _ => panic!("unknown method {method}"),
    };
    newer_servers::respond(status, &body.to_string(), call).await
}

#[tokio::test]
async fn rejection_with_a_job_is_refused() {
    let body = rejection("final", 409, "lease_expired");
    for method in [
        "launch",
        "launch_and_wait",
        "job",
        "job_and_wait",
        "cancel",
        "started",
        "heartbeat",
        "completed",
    ] {
        let result = call(method, 409, &body).await;
        let job = result.as_ref().err().and_then(ClientError::job);
        assert_eq!(job.map(|job| job.state), Some(JobState::Aborted));
        let Err(ClientError::Refused(problem)) = result else {
            panic!("{method}: {result:?}");
        };
        assert_eq!(problem.job.map(|job| job.state), Some(JobState::Aborted));
    }
}

#[tokio::test]
async fn rejection_without_a_job_is_refused() {
    let (mut node, client) = connect().await;
    let missing = problem("event_missing", 404);
    let (result, _) = tokio::join!(
        client.delete_event("e"),
        respond(&mut node, "/e", 404, missing)
    );
    assert!(matches!(result, Err(ClientError::Refused(_))), "{result:?}");
}

#[tokio::test]
async fn unknown_fields_and_values_are_tolerated() {
    let samples = samples();
    for (method, kind) in [
        ("job", "job"),
        ("job_extended", "job"),
        ("jobs", "jobs"),
        ("launch_batch", "batch"),
        ("dry_run", "why"),
        ("dry_run_batch", "dry_run"),
        ("why", "why"),
        ("poll_once", "poll"),
        ("event", "event"),
        ("pool", "pool"),
        ("window", "window"),
    ] {
        for body in samples[kind].as_array().expect("a list") {
            let mut newer = body.clone();
            add_fields(&mut newer);
            let expected = call(method, 200, body).await.expect(method);
            assert_eq!(call(method, 200, &newer).await.expect(method), expected);
        }
    }
    let newer = with(&samples["job"][0], "/state", "novel");
    assert_eq!(
        call("job", 200, &newer).await.expect("a job")["state"],
        "queued"
    );
}

#[tokio::test]
async fn extended_batch_carries_costs_and_tenants() {
    let (mut node, client) = connect().await;
    let plain = batches([LaunchRequest::default()]).next().expect("a batch");
    assert!(plain[0].id.is_some());
    let mut launch = ExtendedLaunch::default();
    launch.tenant = Some("acme".to_owned());
    launch.cost.insert("rate:t".to_owned(), 7);
    let batch = batches_extended([launch]).next().expect("a batch");
    let expected = json!({"id": batch[0].id, "tenant": "acme", "cost": {"rate:t": 7}});
    let results = json!({"results": [{"status": 201, "job": job("queued", 0)}]});
    let (response, sent) = tokio::join!(
        client.launch_batch_extended(batch),
        respond(&mut node, "/v1/jobs", 200, results)
    );
    assert_eq!(sent, json!({"jobs": [expected]}));
    let job = response.expect("results").results.remove(0).job;
    assert_eq!(job.expect("a job").tenant.as_deref(), Some("acme"));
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
async fn permit_is_requeued_and_completed() {
    let (mut node, client) = connect().await;
    let active = |attempt: u32| json!({"state": "active", "attempt": attempt, "cancel": false});
    let serve = async {
        respond(&mut node, "/v1/jobs", 201, job("starting", 1)).await;
        respond(&mut node, "/started", 200, active(1)).await;
        respond(&mut node, "/completed", 200, job("starting", 2)).await;
        respond(&mut node, "/started", 200, active(2)).await;
        respond(
            &mut node,
            "/completed",
            409,
            rejection("final", 409, "lease_expired"),
        )
        .await
    };
    let work = async {
        let permit = client
            .permit(LaunchRequest::default())
            .await
            .expect("a permit");
        let report = Report::default().with_throttle(Throttled::new(5));
        let permit = match permit.complete_with_report(0, None, report).await {
            Ok(PermitOutcome::Requeued(requeued)) => requeued.wait().await.expect("a permit"),
            other => panic!("not requeued: {other:?}"),
        };
        assert_eq!(permit.job().attempt, 2);
        permit.complete_with(3, Some("bye".to_owned())).await
    };
    let (result, sent) = tokio::join!(within_deadline("a result", Box::pin(work)), serve);
    assert_eq!(sent, json!({"attempt": 2, "code": 3, "description": "bye"}));
    assert!(matches!(result, Err(ClientError::Refused(_))), "{result:?}");
}

#[tokio::test]
async fn permit_errors_keep_their_variants_and_messages() {
    let (mut node, client) = connect().await;
    let limited = rejection("rate_limited", 429, "rate_limited");
    let (result, _) = tokio::join!(
        client.permit(LaunchRequest::default()),
        respond(&mut node, "/v1/jobs", 429, limited)
    );
    assert!(
        matches!(&result, Err(PermitError::NotPermitted(problem)) if problem.job.is_some()),
        "{result:?}"
    );

    let cancelled = rejection("final", 409, "cancelled")["job"].clone();
    let (result, _) = tokio::join!(
        client.permit(LaunchRequest::default()),
        respond(&mut node, "/v1/jobs", 201, cancelled)
    );
    let error = result.expect_err("the job has ended");
    assert!(matches!(error, PermitError::Ended(_)), "{error:?}");
    assert_eq!(
        error.to_string(),
        r#"no permit: job "j" was aborted: cancelled"#
    );
}

#[tokio::test]
async fn run_keeps_offer_tenant_and_cost_fields() {
    let (mut node, client) = connect().await;
    let execute = async |run: Run| Ending {
        code: 0,
        description: Some(format!("{} {:?} {:?}", run.offer.job, run.tenant, run.cost)),
    };
    let worker = tokio::spawn(client.worker(WorkerOptions::new("s")).run(execute));
    let offer = json!({"job": "j", "attempt": 1, "start_at": TIME, "start_at_us": 0,
        "start_index": {"index": 9, "ordinal": 0}, "pool": "event:e", "priority": 0,
        "tenant": "acme", "cost": {"rate:t": 7}});
    poll_result(node.next_request().await, "launches", &offer);
    let active = json!({"job": "j", "attempt": 1, "state": "active"});
    poll_result(poll_with(&mut node, "started").await, "started", &active);
    let poll = poll_with(&mut node, "completed").await;
    assert_eq!(
        poll.body["completed"][0]["description"],
        r#"j Some("acme") {"rate:t": 7}"#
    );
    worker.abort();
}
