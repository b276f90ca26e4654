//! Permits against a node that rejects requests, loses jobs or does not respond.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use fermata_api::jobs::{JobState, Wait};
use fermata_client::permit::{CODE_PANICKED, CODE_WITHDRAWN};
use fermata_client::{
    AcquireError, Client, ClientOptions, Launch, Permit, PermitOptions, PermitStop,
};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::DefaultGuard;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::fake_node::{DEADLINE, FakeNode, Request, advance_clock, dead_url, within_deadline};

/// A lease that outlasts the test.
const LONG: Duration = Duration::from_secs(3_600);
/// A lease that expires during the test.
const SHORT: Duration = Duration::from_secs(3);

type Acquiring = JoinHandle<Result<Permit, AcquireError>>;

/// A node and a pending permit.
struct Harness {
    node: FakeNode,
    acquiring: Acquiring,
}

impl Harness {
    async fn start(options: PermitOptions) -> Self {
        Self::start_with(options, submit()).await
    }

    async fn start_with(options: PermitOptions, request: Launch) -> Self {
        let node = FakeNode::start().await;
        let client = client(&node.url, DEADLINE);
        let acquiring = tokio::spawn(
            client
                .submit_launch(request)
                .permit()
                .options(options)
                .acquire(),
        );
        Self { node, acquiring }
    }

    /// Returns the next request whose target has this suffix.
    async fn request_to(&mut self, end: &str) -> Request {
        let what = format!("a request to {end}");
        self.node
            .next_matching(&what, |request| request.target.ends_with(end))
            .await
    }

    /// Responds to the submission with this state, and returns the job's id.
    async fn submitted(&mut self, state: &str) -> String {
        let request = self.request_to("/v1/jobs").await;
        let id = request.body["id"].as_str().expect("an id").to_owned();
        assert_eq!(request.body["executor"], "caller");
        request.respond(201, &job(&id, state));
        id
    }

    /// Grants the permit immediately.
    async fn granted(options: PermitOptions) -> (FakeNode, Permit, String) {
        let mut harness = Self::start(options).await;
        let id = harness.submitted("starting").await;
        let started = harness.request_to("/started").await;
        assert_eq!(started.body, json!({"attempt": 1}));
        started.respond(200, &response("active", 1, false));
        let Self { node, acquiring } = harness;
        let permit = join(acquiring).await.expect("a permit");
        assert_eq!(
            (permit.started_job().id.as_str(), permit.started_job().state),
            (id.as_str(), JobState::Active)
        );
        (node, permit, id)
    }

    async fn outcome(self) -> Result<Permit, AcquireError> {
        join(self.acquiring).await
    }
}

/// Awaits a future while responding to requests.
async fn while_responding<T>(
    node: &mut FakeNode,
    future: impl Future<Output = T>,
    mut response: impl FnMut(Request),
) -> T {
    let mut future = std::pin::pin!(future);
    loop {
        tokio::select! {
            output = &mut future => return output,
            request = node.next_request() => response(request),
        }
    }
}

async fn join(acquiring: Acquiring) -> Result<Permit, AcquireError> {
    within_deadline("an outcome", acquiring)
        .await
        .expect("no panic")
}

fn client(url: &str, deadline: Duration) -> Client {
    let options = ClientOptions {
        deadline,
        ..ClientOptions::default()
    };
    Client::connect_with([url], options).expect("a URL")
}

fn submit() -> Launch {
    let mut request = Launch::default();
    request.event = Some("e".to_owned());
    request
}

fn lease(lease: Duration) -> PermitOptions {
    PermitOptions {
        lease,
        ..PermitOptions::default()
    }
}

fn job(id: &str, state: &str) -> Value {
    json!({"id": id, "state": state, "pool": "event:e", "priority": 0, "executor": "caller",
        "attempt": 1, "launched_at": "2026-03-02T12:00:00.000Z", "launch_number": 5})
}

fn aborted(id: &str, reason: &str) -> Value {
    let mut job = job(id, "aborted");
    job["reason"] = reason.into();
    job
}

fn response(state: &str, attempt: u32, cancel: bool) -> Value {
    json!({"state": state, "attempt": attempt, "lease_s": 30, "cancel": cancel})
}

fn problem(code: &str, status: u16, job: Option<Value>) -> Value {
    let mut problem =
        json!({"type": "urn", "title": "t", "status": status, "detail": "d", "code": code});
    if let Some(job) = job {
        problem["job"] = job;
    }
    problem
}

#[tokio::test]
async fn a_permit_is_confirmed_renewed_and_completed() {
    let (mut node, permit, id) = Harness::granted(lease(SHORT)).await;
    let first_end = permit.lease_ends();
    let heartbeat_path = format!("/v1/jobs/{id}/heartbeat");
    let mut received_at = Instant::now();
    let mut lease = permit.lease();
    let renewing = while_responding(&mut node, lease.renewed(), |request| {
        assert_eq!(
            (&request.target, &request.body),
            (&heartbeat_path, &json!({"attempt": 1}))
        );
        received_at = Instant::now();
        request.respond(200, &response("active", 1, false));
    });
    within_deadline("a renewal", renewing).await;
    assert!(permit.lease_ends() > first_end);
    assert_eq!(lease.ends(), permit.lease_ends());
    assert!(
        permit.lease_ends() <= received_at + SHORT,
        "the lease counts from the time of sending"
    );
    assert!(permit.is_held());
    let completing = tokio::spawn(async move { permit.finish(3).description("bye").send().await });
    let end = node
        .next_matching("a completion", |request| {
            request.target.ends_with("/completed")
        })
        .await;
    assert_eq!(
        end.body,
        json!({"attempt": 1, "code": 3, "description": "bye"})
    );
    end.respond(200, &job(&id, "complete"));
    let ended = completing.await.expect("no panic").expect("a response");
    assert_eq!(ended.state, JobState::Complete);
}

/// The leader renews the lease of a repeated submission only if it confirms the job's starts.
#[tokio::test]
async fn repeated_submission_without_confirm_is_no_renewal() {
    let mut harness = Harness::start(lease(LONG)).await;
    let id = harness.submitted("starting").await;
    let submitted_by = Instant::now();
    let stale = problem("stale_attempt", 409, Some(job(&id, "queued")));
    harness.request_to("/started").await.respond(409, &stale);
    assert_eq!(harness.submitted("active").await, id);
    let permit = harness.outcome().await.expect("a permit");
    assert!(permit.lease_ends() <= submitted_by + LONG);
}

#[tokio::test]
async fn a_dropped_permit_is_released() {
    let (mut node, permit, id) = Harness::granted(lease(LONG)).await;
    drop(permit);
    let end = node.next_request().await;
    assert_eq!(end.target, format!("/v1/jobs/{id}/completed"));
    // The work may be unfinished, so the job must not succeed.
    assert_eq!(end.body["code"], CODE_WITHDRAWN);

    let (mut node, permit, _) = Harness::granted(lease(LONG)).await;
    let panicking = tokio::spawn(async move {
        let _permit = permit;
        panic!("an intended panic");
    });
    assert!(panicking.await.is_err());
    let end = node.next_request().await;
    assert_eq!(end.body["code"], CODE_PANICKED);
}

/// A rejected description would leave the slot taken until the lease expires.
#[tokio::test]
async fn long_description_keeps_its_tail() {
    let (mut node, permit, id) = Harness::granted(lease(LONG)).await;
    let description = format!("{}the end", "é".repeat(5_000));
    let completing = tokio::spawn(permit.finish(1).description(description).send());
    let end = node.next_request().await;
    let text = end.body["description"].as_str().expect("text");
    assert!(text.len() <= 4_096 && text.len() > 4_000 && text.ends_with("éthe end"));
    end.respond(200, &job(&id, "complete"));
    completing.await.expect("no panic").expect("completed");
}

#[tokio::test]
async fn undelivered_permit_is_withdrawn() {
    let mut node = FakeNode::start().await;
    let client = client(&node.url, DEADLINE);
    let mut acquiring = Box::pin(client.submit("e").permit().options(lease(SHORT)).acquire());
    let submitted = tokio::select! {
        biased;
        _ = &mut acquiring => panic!("not launched yet"),
        submitted = node.next_request() => submitted,
    };
    submitted.respond(201, &job("j", "starting"));
    node.next_request()
        .await
        .respond(200, &response("active", 1, false));
    let heartbeat = node.next_request().await;
    assert_eq!(heartbeat.body, json!({"attempt": 1}), "the permit is held");
    drop(acquiring);
    node.next_matching("a withdrawal", |request| {
        request.target == "/v1/jobs/j/withdraw"
    })
    .await;
}

/// The slot must be freed even if the caller stops waiting for the completion.
#[tokio::test]
async fn dropped_completion_is_sent_in_background() {
    let (mut node, permit, _) = Harness::granted(lease(LONG)).await;
    let completing = tokio::spawn(permit.finish(7).send());
    let first = node.next_request().await;
    completing.abort();
    assert!(completing.await.is_err());
    first.disconnect();
    let again = node.next_request().await;
    assert_eq!(again.body, json!({"attempt": 1, "code": 7}));
}

#[tokio::test]
async fn abandoned_wait_withdraws_job() {
    let mut harness = Harness::start(lease(LONG)).await;
    let id = harness.submitted("queued").await;
    let _long_poll = harness.request_to("wait=start").await;
    harness.acquiring.abort();
    let withdrawal = harness.request_to("/withdraw").await;
    assert_eq!(withdrawal.target, format!("/v1/jobs/{id}/withdraw"));

    let options = PermitOptions {
        wait: Some(Duration::from_millis(300)),
        ..lease(LONG)
    };
    let mut harness = Harness::start(options).await;
    let id = harness.submitted("queued").await;
    let _long_poll = harness.request_to("wait=start").await;
    let withdrawal = harness.request_to("/withdraw").await;
    withdrawal.respond(200, &aborted(&id, "cancelled"));
    let outcome = harness.outcome().await;
    assert!(
        matches!(outcome, Err(AcquireError::TimedOut { .. })),
        "{outcome:?}"
    );
}

/// Requests a permit until the test cancels the wait.
async fn until_given_up() -> (FakeNode, oneshot::Sender<()>, Acquiring) {
    let node = FakeNode::start().await;
    let client = client(&node.url, DEADLINE);
    let (give_up, given_up) = oneshot::channel();
    let acquiring = tokio::spawn(async move {
        let given_up = async { given_up.await.expect("the test cancels the wait") };
        client
            .submit("e")
            .permit()
            .lease(LONG)
            .acquire_until(given_up)
            .await
    });
    (node, give_up, acquiring)
}

/// Without a quota, a withdrawal that overtook the submission would find no job, and the job would keep its slot.
#[tokio::test]
async fn withdrawal_waits_for_submission_in_flight() {
    let (mut node, give_up, acquiring) = until_given_up().await;
    let submitted = node.next_request().await;
    give_up.send(()).expect("the wait is pending");
    let early = tokio::time::timeout(Duration::from_millis(100), node.next_request());
    assert!(early.await.is_err(), "withdrawn before the job exists");
    submitted.respond(201, &job("j", "starting"));
    let withdrawal = node.next_request().await;
    assert_eq!(withdrawal.target.rsplit('/').next(), Some("withdraw"));
    withdrawal.respond(200, &aborted("j", "cancelled"));
    let outcome = join(acquiring).await;
    assert!(matches!(outcome, Err(AcquireError::GivenUp)), "{outcome:?}");
}

#[tokio::test]
async fn cancelled_wait_returns_after_withdrawal() {
    let (mut node, give_up, acquiring) = until_given_up().await;
    let submitted = node.next_request().await;
    submitted.respond(201, &job("j", "queued"));
    let _long_poll = node.next_request().await;
    give_up.send(()).expect("the wait is pending");
    let withdrawal = node.next_request().await;
    assert_eq!(withdrawal.target.rsplit('/').next(), Some("withdraw"));
    assert!(!acquiring.is_finished());
    withdrawal.respond(200, &aborted("j", "cancelled"));
    let outcome = join(acquiring).await;
    assert!(matches!(outcome, Err(AcquireError::GivenUp)), "{outcome:?}");
}

#[tokio::test]
async fn lease_is_renewed_during_a_start_action() {
    let mut harness = Harness::start(lease(LONG)).await;
    let id = harness.submitted("starting").await;
    let _pending = harness.request_to("/started").await;
    advance_clock(LONG / 3).await;
    let heartbeat = harness.request_to("/heartbeat").await;
    assert_eq!(heartbeat.target, format!("/v1/jobs/{id}/heartbeat"));
}

/// A program may wait for more permits than it has connections.
#[tokio::test]
async fn lease_is_renewed_while_connections_are_busy() {
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 1,
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    let _acquiring = tokio::spawn(async move {
        client
            .submit("e")
            .permit()
            .options(lease(SHORT))
            .acquire()
            .await
    });
    node.next_request().await.respond(201, &job("j", "queued"));
    let long_poll = node.next_request().await;
    assert_eq!(long_poll.method, "GET");
    for _ in 0..2 {
        let heartbeat = node.next_request().await;
        assert!(
            heartbeat.target.ends_with("/heartbeat"),
            "{}",
            heartbeat.target
        );
        heartbeat.respond(200, &response("queued", 0, false));
    }
}

/// A busy client says nothing about the cluster.
#[tokio::test]
async fn busy_connections_do_not_count_as_unreachable() {
    /// Longer than the client's deadline; three are shorter than one long poll.
    const RENEWAL_INTERVAL: Duration = Duration::from_secs(3);
    let mut node = FakeNode::start().await;
    let options = ClientOptions {
        connections_max: 1,
        answer_timeout: DEADLINE,
        deadline: RENEWAL_INTERVAL / 2,
        ..ClientOptions::default()
    };
    let client = Client::connect_with([&node.url], options).expect("a URL");
    let holder = client.clone();
    let _holding = tokio::spawn(async move {
        holder
            .wait_for_job("held", Wait::End)
            .timeout(LONG)
            .send()
            .await
    });
    let held = node.next_request().await;
    let acquiring = tokio::spawn(async move {
        let options = PermitOptions {
            gives_up_unreachable: true,
            ..lease(3 * RENEWAL_INTERVAL)
        };
        client.submit("e").permit().options(options).acquire().await
    });
    node.next_request().await.respond(201, &job("j", "queued"));
    for _ in 0..3 {
        advance_clock(RENEWAL_INTERVAL).await;
        let heartbeat = node.next_request().await;
        assert!(
            heartbeat.target.ends_with("/heartbeat"),
            "{}",
            heartbeat.target
        );
        heartbeat.respond(200, &response("queued", 0, false));
    }
    assert!(!acquiring.is_finished());
    held.respond(200, &job("held", "complete"));
    assert!(node.next_request().await.target.ends_with("wait=start"));
}

/// A start action may outlast any request, while the cluster is healthy.
#[tokio::test]
async fn pending_start_action_does_not_count_as_unreachable() {
    const REQUEST_DEADLINE: Duration = Duration::from_millis(200);
    let node = FakeNode::start().await;
    let client = client(&node.url, REQUEST_DEADLINE);
    let acquiring = tokio::spawn(async move {
        let options = PermitOptions {
            gives_up_unreachable: true,
            ..lease(LONG)
        };
        client.submit("e").permit().options(options).acquire().await
    });
    let mut harness = Harness { node, acquiring };
    harness.submitted("starting").await;
    let started = harness.request_to("/started").await;
    started.respond(503, &problem("start_action_pending", 503, None));
    // The retry times out.
    let _unanswered = harness.request_to("/started").await;
    let started = harness.request_to("/started").await;
    started.respond(200, &response("active", 1, false));
    assert!(harness.outcome().await.is_ok());
}

/// The job may inherit a queue limit that the caller does not know about.
#[tokio::test]
async fn fail_if_queued_withdraws_queued_job() {
    let options = PermitOptions {
        gives_up_queued: true,
        ..lease(LONG)
    };
    let mut harness = Harness::start(options).await;
    let id = harness.submitted("queued").await;
    let why = harness.request_to("/why").await;
    why.respond(404, &problem("unknown_job", 404, None));
    let withdrawal = harness.request_to("/withdraw").await;
    assert!(withdrawal.target.contains(&id));
    withdrawal.respond(200, &aborted(&id, "cancelled"));
    let outcome = harness.outcome().await;
    assert!(
        matches!(outcome, Err(AcquireError::Queued(_))),
        "{outcome:?}"
    );
}

#[tokio::test]
async fn rejected_submission_fails_without_waiting() {
    for (code, status) in [("rate_limited", 429), ("queue_full", 429)] {
        let mut harness = Harness::start(lease(LONG)).await;
        let request = harness.request_to("/v1/jobs").await;
        request.respond(status, &problem(code, status, None));
        let outcome = harness.outcome().await;
        assert!(
            matches!(outcome, Err(AcquireError::NotPermitted(_))),
            "{code}: {outcome:?}"
        );
    }
    let mut harness = Harness::start(lease(LONG)).await;
    let request = harness.request_to("/v1/jobs").await;
    request.respond(409, &problem("id_conflict", 409, None));
    assert!(matches!(
        (&mut harness.acquiring).await.expect("no panic"),
        Err(AcquireError::Refused(_))
    ));
    assert!(
        harness.node.is_idle(),
        "another caller's job must not be cancelled"
    );
}

#[tokio::test]
async fn lease_expiry_while_waiting_resubmits_job() {
    let mut harness = Harness::start(lease(LONG)).await;
    let first = harness.submitted("queued").await;
    let long_poll = harness.request_to("wait=start").await;
    long_poll.respond(200, &aborted(&first, "lease_expired"));
    let second = harness.submitted("starting").await;
    assert_ne!(first, second);
    let started = harness.request_to("/started").await;
    assert!(started.target.contains(&second));
    started.respond(200, &response("active", 1, false));
    let permit = harness.outcome().await.expect("a permit");
    assert_eq!(permit.started_job().id, second);

    // A renewal can also detect the expiry.
    let mut harness = Harness::start(lease(SHORT)).await;
    let first = harness.submitted("queued").await;
    let _long_poll = harness.request_to("wait=start").await;
    let ended = problem("final", 409, Some(aborted(&first, "lease_expired")));
    let again = loop {
        let request = harness.node.next_request().await;
        if request.target.ends_with("/heartbeat") {
            assert_eq!(request.body, json!({}));
            request.respond(409, &ended);
        } else if request.target == "/v1/jobs" {
            break request;
        }
    };
    assert_ne!(again.body["id"], *first);
}

#[tokio::test]
async fn ended_job_gives_no_permit() {
    let mut own_id = submit();
    own_id.id = Some("mine".to_owned());
    for (request, reason) in [(submit(), "cancelled"), (own_id, "lease_expired")] {
        let mut harness = Harness::start_with(lease(LONG), request).await;
        let id = harness.submitted("queued").await;
        let long_poll = harness.request_to("wait=start").await;
        long_poll.respond(200, &aborted(&id, reason));
        let outcome = harness.outcome().await;
        assert!(
            matches!(outcome, Err(AcquireError::Ended(_))),
            "{reason}: {outcome:?}"
        );
    }
    let mut own_id = submit();
    own_id.id = Some("mine".to_owned());
    let mut harness = Harness::start_with(lease(LONG), own_id).await;
    let request = harness.request_to("/v1/jobs").await;
    let mut done = job("mine", "complete");
    done["code"] = json!(0);
    request.respond(201, &done);
    let refused = harness.outcome().await.expect_err("it has ended");
    let text = refused.to_string();
    assert!(text.ends_with("has already ended with code 0"), "{text}");
}

#[tokio::test]
async fn must_stop_reports_cancelled_then_lost() {
    let (mut node, mut permit, id) = Harness::granted(lease(SHORT)).await;
    let cancelling = while_responding(&mut node, permit.must_stop(), |heartbeat| {
        heartbeat.respond(200, &response("active", 1, true));
    });
    let stop = within_deadline("a stop request", cancelling).await;
    assert_eq!(stop, PermitStop::Cancelled);
    assert!(permit.is_held(), "held until the work stops");
    let ended = problem("final", 409, Some(aborted(&id, "lease_expired")));
    let losing = while_responding(&mut node, permit.must_stop(), |heartbeat| {
        heartbeat.respond(409, &ended);
    });
    let stop = within_deadline("the loss", losing).await;
    assert_eq!(stop, PermitStop::Lost);
    assert!(!permit.is_held());
}

#[tokio::test]
async fn unrenewed_lease_reports_lapsing_then_lost() {
    let (mut node, mut permit, _) = Harness::granted(lease(SHORT)).await;
    let ends = permit.lease_ends();
    let silent = tokio::spawn(async move {
        loop {
            // Never respond.
            let _heartbeat = node.next_request().await;
        }
    });
    let stop = within_deadline("the warning", permit.must_stop()).await;
    assert_eq!(stop, PermitStop::Lapsing);
    assert_eq!(permit.lease_ends(), ends);
    let stop = within_deadline("the loss", permit.must_stop()).await;
    assert_eq!(stop, PermitStop::Lost);
    assert!(Instant::now() >= ends);
    silent.abort();
}

/// Counts the warnings of a thread.
#[derive(Clone, Default)]
struct Warnings(Arc<AtomicUsize>);

impl Warnings {
    fn capture() -> (Self, DefaultGuard) {
        // While only one subscriber exists, `tracing` caches the interest of whichever thread logs
        // first, so another test could disable a warning for this one.
        static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(Warnings::default()));
        LazyLock::force(&SECOND);
        let warnings = Self::default();
        (warnings.clone(), tracing::subscriber::set_default(warnings))
    }

    fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }
    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[tokio::test]
async fn report_is_lenient_and_its_warnings_are_logged() {
    let (warnings, _guard) = Warnings::capture();
    let (mut node, permit, id) = Harness::granted(lease(LONG)).await;
    let completing = tokio::spawn(permit.finish(0).cost("rate:typo", 1).send());
    let completed = node.next_request().await;
    assert_eq!(completed.body["lenient"], true);
    let mut ended = job(&id, "complete");
    ended["warnings"] = json!(["ignored a cost"]);
    completed.respond(200, &ended);
    completing.await.expect("no panic").expect("completed");
    assert_eq!(warnings.count(), 1);
}

/// Under cron, each warning sends an email.
#[tokio::test]
async fn only_lasting_renewal_failure_warns_once() {
    let (warnings, _guard) = Warnings::capture();
    let (mut node, permit, _) = Harness::granted(lease(LONG)).await;
    advance_clock(LONG / 3).await;
    // One failure, as in a failover.
    node.next_request().await.disconnect();
    let heartbeat = node.next_request().await;
    heartbeat.respond(200, &response("active", 1, false));
    within_deadline("a renewal", permit.lease().renewed()).await;
    assert_eq!(warnings.count(), 0);
    advance_clock(LONG / 3).await;
    let mut heartbeat = node.next_request().await;
    for _ in 0..2 {
        advance_clock(LONG / 6).await;
        heartbeat.disconnect();
        heartbeat = node.next_request().await;
    }
    assert_eq!(warnings.count(), 1);
}

#[tokio::test]
async fn retry_after_completion_is_withdrawn() {
    let (mut node, permit, id) = Harness::granted(lease(LONG)).await;
    let completing = tokio::spawn(permit.finish(1).send());
    node.next_request().await.respond(200, &job(&id, "delayed"));
    let withdrawal = node.next_request().await;
    assert_eq!(withdrawal.target, format!("/v1/jobs/{id}/withdraw"));
    withdrawal.respond(200, &aborted(&id, "cancelled"));
    let ended = completing.await.expect("no panic").expect("a response");
    assert_eq!(ended.state, JobState::Aborted);
}

#[tokio::test]
async fn unreachable_cluster_fails_or_retries_as_configured() {
    let short = Duration::from_millis(100);
    let fail_fast = PermitOptions {
        gives_up_unreachable: true,
        ..lease(LONG)
    };
    let in_time = PermitOptions {
        wait: Some(Duration::from_millis(250)),
        ..lease(LONG)
    };
    for options in [fail_fast, in_time] {
        let client = client(&dead_url().await, short);
        let acquiring = client.submit("e").permit().options(options).acquire();
        let outcome = within_deadline("an outcome", acquiring).await;
        assert!(
            matches!(outcome, Err(AcquireError::Unreachable { .. })),
            "{outcome:?}"
        );
    }
    // A cluster that recovers gets the same id.
    let mut node = FakeNode::start().await;
    let client = client(&node.url, short);
    let acquiring = tokio::spawn(async move { client.submit("e").permit().acquire().await });
    let first = node.next_request().await;
    let id = first.body["id"].as_str().expect("an id").to_owned();
    let begun = Instant::now();
    first.disconnect();
    while begun.elapsed() < 4 * short {
        node.next_request().await.disconnect();
    }
    let job_request = node.next_request().await;
    assert_eq!(job_request.body["id"], *id);
    job_request.respond(201, &job(&id, "starting"));
    let started = node
        .next_matching("a confirmation", |request| {
            request.target.ends_with("/started")
        })
        .await;
    started.respond(200, &response("active", 1, false));
    assert_eq!(
        join(acquiring).await.expect("a permit").started_job().id,
        id
    );
}
