//! Permits whose start the cluster confirms, and their reports under a named quota.

use std::time::Duration;

use fermata_client::{AcquireError, Client, Finished, Permit, PermitBuilder};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::fake_node::{FakeNode, advance_clock, connect, within_deadline};
use crate::quotas::{job, problem, respond};

const LEASE: Duration = Duration::from_secs(3_600);

fn confirmed(state: &str, attempt: u32) -> Value {
    let mut job = job(state, attempt);
    job["confirm"] = true.into();
    job["quota"] = "q".into();
    job["cost"] = json!({"tokens": 7});
    job
}

fn request(client: &Client) -> PermitBuilder {
    let request = client.submit_ad_hoc().id("j").quota("q").cost("tokens", 7);
    request.lease(LEASE).permit()
}

async fn granted(node: &mut FakeNode, client: &Client) -> Permit {
    let (permit, job_request) = tokio::join!(
        within_deadline("a permit", request(client).acquire()),
        respond(node, "/v1/jobs", 201, confirmed("active", 1))
    );
    assert_eq!(job_request["confirm_immediate"], true);
    assert_eq!(job_request["quota"], "q");
    permit.expect("a permit")
}

async fn expect_withdrawal(node: &mut FakeNode, attempt: u32) {
    let sent = respond(
        node,
        "/v1/jobs/j/withdraw",
        200,
        confirmed("aborted", attempt),
    )
    .await;
    assert_eq!(sent, json!({}));
}

#[tokio::test]
async fn permit_takes_two_requests_and_settles_units() {
    let (mut node, client) = connect().await;
    let permit = granted(&mut node, &client).await;
    let finish = permit
        .finish(0)
        .cost("tokens", 5)
        .cost("quota:q/tokens/month", 6);
    let (ended, sent) = tokio::join!(
        finish
            .cost("quota:q", 1)
            .throttled_for(Duration::from_millis(1_350))
            .send(),
        respond(&mut node, "/completed", 200, confirmed("complete", 1))
    );
    ended.unwrap();
    assert_eq!(
        sent["cost"],
        json!({"tokens": 5, "quota:q/tokens/month": 6})
    );
    assert_eq!(sent["throttled"], json!({"retry_after_s": 2}));
    assert!(node.is_idle());
}

#[tokio::test]
async fn permit_of_an_event_with_a_start_action_is_confirmed_by_its_holder() {
    let (mut node, client) = connect().await;
    let mut rejection = problem("invalid_request", 400);
    rejection["field"] = "confirm".into();
    let (permit, ()) = tokio::join!(request(&client).acquire(), async {
        respond(&mut node, "/v1/jobs", 400, rejection).await;
        let second = respond(&mut node, "/v1/jobs", 201, job("starting", 1)).await;
        assert_eq!(second.get("confirm_immediate"), None);
        let active = json!({"state": "active", "attempt": 1, "cancel": false});
        respond(&mut node, "/started", 200, active).await;
    });
    assert!(permit.unwrap().is_held());
}

#[tokio::test]
async fn explicit_confirm_is_obeyed() {
    let (mut node, client) = connect().await;
    for confirm in [true, false] {
        let (result, sent) = tokio::join!(
            client.submit("e").confirm(confirm).permit().acquire(),
            respond(&mut node, "/v1/jobs", 400, problem("unknown_field", 400))
        );
        assert_eq!(sent["confirm"], confirm);
        assert!(
            matches!(result, Err(AcquireError::Refused(_))),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn withdrawal_with_a_quota_overtakes_the_submission() {
    let (mut node, client) = connect().await;
    let (cancel, cancelled) = oneshot::channel();
    let request = client.submit_ad_hoc().quota("q").permit();
    let acquiring = request.acquire_until(async { cancelled.await.unwrap() });
    let (result, sent) = tokio::join!(acquiring, async {
        let submission = node.next_request().await;
        cancel.send(()).unwrap();
        let target = format!("/{}/withdraw", submission.body["id"].as_str().unwrap());
        respond(&mut node, &target, 200, confirmed("aborted", 0)).await
    });
    assert_eq!(sent, json!({"quota": "q"}));
    assert!(matches!(result, Err(AcquireError::GivenUp)), "{result:?}");
}

#[tokio::test]
async fn cancelled_start_is_not_granted() {
    let (mut node, client) = connect().await;
    let mut cancelled = confirmed("active", 1);
    cancelled["cancel"] = true.into();
    let (result, ()) = tokio::join!(request(&client).acquire(), async {
        respond(&mut node, "/v1/jobs", 201, cancelled).await;
        expect_withdrawal(&mut node, 1).await;
    });
    assert!(
        matches!(&result, Err(AcquireError::Ended(job)) if job.state.is_final()),
        "{result:?}"
    );
}

#[tokio::test]
async fn late_grant_waits_for_a_renewal() {
    let (mut node, client) = connect().await;
    let acquiring = tokio::spawn(request(&client).acquire());
    let lost = node.next_request().await;
    advance_clock(LEASE).await;
    let repeat = node.next_request().await;
    assert_eq!(repeat.body, lost.body);
    repeat.respond(201, &confirmed("active", 1));
    let renewal = node.next_request().await;
    assert_eq!(renewal.target, "/v1/jobs/j/heartbeat");
    assert!(!acquiring.is_finished());
    renewal.respond(
        200,
        &json!({"state": "active", "attempt": 1, "cancel": false}),
    );
    let permit = within_deadline("a permit", acquiring).await.unwrap();
    assert_eq!(permit.unwrap().started_job().attempt, 1);
}

#[tokio::test]
async fn queue_timeout_is_not_permitted() {
    let (mut node, client) = connect().await;
    let mut ended = confirmed("aborted", 0);
    ended["reason"] = "rate_limited".into();
    ended["queue_timeout_s"] = 2.into();
    let request = client
        .submit("e")
        .queue_timeout(Duration::from_millis(1_001));
    let (result, ()) = tokio::join!(request.permit().acquire(), async {
        let sent = respond(&mut node, "/v1/jobs", 202, confirmed("queued", 0)).await;
        assert_eq!(sent["queue_timeout_s"], 2);
        respond(&mut node, "wait=start", 200, ended).await;
    });
    assert!(
        matches!(result, Err(AcquireError::NotPermitted(_))),
        "{result:?}"
    );
}

#[tokio::test]
async fn attempt_that_is_active_after_a_throttle_is_used_or_released() {
    let (mut node, client) = connect().await;
    let throttled = |permit: Permit| permit.finish(0).throttled_for(Duration::ZERO);
    let permit = granted(&mut node, &client).await;
    let (finished, _) = tokio::join!(
        throttled(permit).send_or_requeue(),
        respond(&mut node, "/completed", 200, confirmed("active", 2))
    );
    let Ok(Finished::Requeued(requeued)) = finished else {
        panic!("not requeued: {finished:?}");
    };
    respond(&mut node, "/v1/jobs", 201, confirmed("active", 2)).await;
    let permit = within_deadline("a permit", requeued.acquire())
        .await
        .unwrap();
    assert_eq!(permit.started_job().attempt, 2);
    let (ended, ()) = tokio::join!(throttled(permit).send(), async {
        respond(&mut node, "/completed", 200, confirmed("active", 3)).await;
        expect_withdrawal(&mut node, 3).await;
    });
    assert!(ended.unwrap().state.is_final());
}
