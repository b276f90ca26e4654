//! Workers against a node whose responses are wrong, late, duplicated or missing.

use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;

use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::children::Child;
use fermata_api::jobs::Wait;
use fermata_api::servers::ServerDefinition;
use fermata_client::worker::{
    CODE_KILLED, Departure, Ending, LeaseEnd, Run, RunError, STOP_TIME_MAX, Stop, Worker,
    WorkerError, WorkerHandle, WorkerOptions,
};
use fermata_client::{Client, ClientOptions, Report};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::fake_node::{DEADLINE, FakeNode, Request, advance_clock, within_deadline};

const LONG_MS: u64 = 600_000;
const POLL: &str = "/v1/servers/s1/poll";

/// The stop margin, longer than any stall of the machine.
const KILL_MARGIN: Duration = Duration::from_secs(8);

/// Maximum executions queued for the test.
const RUNS_MAX: usize = 1_024;

/// A worker whose executors the test controls.
struct Harness {
    node: FakeNode,
    client: Client,
    runs: mpsc::Receiver<Execution>,
    handle: WorkerHandle,
    worker: JoinHandle<Result<Departure, WorkerError>>,
}

/// An execution. It ends when the test sends an ending, and hangs if the sender is dropped.
struct Execution {
    run: Run,
    end: oneshot::Sender<Ending>,
}

impl Harness {
    async fn start() -> Self {
        Self::start_with(None).await
    }

    async fn start_with(drain_timeout: Option<Duration>) -> Self {
        Self::configured(drain_timeout, |worker| worker).await
    }

    async fn configured(drain_timeout: Option<Duration>, configure: fn(Worker) -> Worker) -> Self {
        let node = FakeNode::start().await;
        let options = ClientOptions {
            answer_timeout: DEADLINE,
            connections_max: 1,
            ..ClientOptions::default()
        };
        let client = Client::connect_with([&node.url], options).expect("a URL");
        let (sender, runs) = mpsc::channel(RUNS_MAX);
        let execute = move |run| executor(run, sender.clone());
        let options = WorkerOptions {
            incarnation: 7,
            kill_margin: KILL_MARGIN,
            drain_timeout,
            ..WorkerOptions::new("s1")
        };
        let worker = configure(client.worker(options));
        Self {
            node,
            client,
            runs,
            handle: worker.handle(),
            worker: tokio::spawn(worker.run(execute)),
        }
    }

    /// Responds to the worker's leave request.
    async fn leave(&mut self) {
        let leave = self
            .node
            .next_matching("a leave", |request| request.target != POLL);
        let leave = leave.await;
        assert_eq!(leave.target, "/v1/servers/s1/leave");
        assert_eq!(leave.body, json!({"incarnation": 7}));
        leave.respond(200, &worker(true, 1));
    }

    /// Responds to the poll that reports a drain.
    async fn drain_report(&mut self) {
        let reports_drain = |request: &Request| {
            request.target == POLL
                && request.body["draining"] == true
                && request.body["wait_ms"] == 0
        };
        let poll = self
            .node
            .next_matching("a drain report", reports_drain)
            .await;
        assert_eq!(poll.body["started"], json!([]));
        poll.respond(200, &response(&json!({})));
    }

    /// Returns the next poll with confirmations, declines or completions.
    async fn report(&mut self) -> Request {
        self.node.next_matching("a report", is_report).await
    }

    /// Returns the next long poll.
    async fn long_poll(&mut self) -> Request {
        self.node
            .next_matching("a poll", |request| {
                request.target == POLL && !is_report(request)
            })
            .await
    }

    async fn running(&mut self) -> Execution {
        within_deadline("an execution", self.runs.recv())
            .await
            .expect("the worker runs")
    }

    /// Responds to polls with these fields until the worker holds no attempts.
    async fn until_no_holds(&mut self, fields: &Value) {
        let responding = async {
            loop {
                let long_poll = self.long_poll().await;
                let is_empty = long_poll.body["holds"] == json!([]);
                long_poll.respond(200, &response(fields));
                if is_empty {
                    return;
                }
            }
        };
        within_deadline("no held attempts", responding).await;
    }

    fn nothing_runs(&mut self) -> bool {
        self.runs.try_recv().is_err()
    }

    /// Offers a job and confirms it.
    async fn run_one(&mut self, job: &str) -> Execution {
        self.long_poll()
            .await
            .respond(200, &response(&json!({"launches": [offer(job, 1)]})));
        let report = self.report().await;
        assert_eq!(report.body["started"], json!([attempt(job, 1)]));
        report.respond(
            200,
            &response(&json!({"started": [accepted(job, 1, "active")]})),
        );
        self.running().await
    }

    async fn finished(self) -> Result<Departure, WorkerError> {
        within_deadline("the worker ends", self.worker)
            .await
            .expect("no panic")
    }
}

async fn executor(run: Run, sender: mpsc::Sender<Execution>) -> Ending {
    let (end, ended) = oneshot::channel();
    sender
        .send(Execution { run, end })
        .await
        .expect("the test listens");
    match ended.await {
        Ok(ending) => ending,
        Err(_) => pending().await,
    }
}

fn is_report(request: &Request) -> bool {
    assert_eq!(request.body["incarnation"], 7);
    let has = |list: &str| {
        request.body[list]
            .as_array()
            .is_some_and(|list| !list.is_empty())
    };
    request.target == POLL && (has("started") || has("completed") || has("no_retry"))
}

fn attempt(job: &str, attempt: u32) -> Value {
    json!({"job": job, "attempt": attempt})
}

fn accepted(job: &str, attempt: u32, state: &str) -> Value {
    json!({"job": job, "attempt": attempt, "state": state})
}

fn refused(job: &str, attempt: u32, error: &str) -> Value {
    json!({"job": job, "attempt": attempt, "state": "queued", "error": error})
}

fn offer(job: &str, attempt: u32) -> Value {
    offer_of_entry(job, attempt, 9 + attempt)
}

fn offer_of_entry(job: &str, attempt: u32, index: u32) -> Value {
    json!({"job": job, "attempt": attempt, "start_at": "2026-03-02T12:00:00.001Z",
        "start_at_us": 1_772_452_800_000_001_i64, "start_index": {"index": index, "ordinal": 0},
        "event": "e", "pool": "event:e", "priority": 0, "params": {"n": 1}})
}

/// A poll response with a long lease and these fields.
fn response(fields: &Value) -> Value {
    response_with_lease(LONG_MS, LONG_MS, fields)
}

fn response_with_lease(lease_ms: u64, server_timeout_ms: u64, fields: &Value) -> Value {
    let mut response = json!({"lease_ms": lease_ms, "server_timeout_ms": server_timeout_ms});
    for (name, value) in fields.as_object().into_iter().flatten() {
        response[name] = value.clone();
    }
    response
}

fn worker(enabled: bool, revision: u64) -> Value {
    json!({"id": "s1", "groups": [], "enabled": enabled, "revision": revision, "online": false,
        "starting": 0, "active": 0, "weight": 0})
}

fn exit(code: i32) -> Ending {
    Ending {
        code,
        description: None,
    }
}

#[tokio::test]
async fn confirmed_attempt_runs_once_and_is_reported_until_acknowledged() {
    let mut harness = Harness::start().await;
    let submissions = json!({"launches": [offer("j", 1)]});
    harness
        .long_poll()
        .await
        .respond(200, &response(&submissions));
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 1)]));
    assert_eq!(report.body["holds"], json!([attempt("j", 1)]));
    assert_eq!(report.body["wait_ms"], 0);
    // A duplicate offer before the confirmation has no effect.
    harness
        .long_poll()
        .await
        .respond(200, &response(&submissions));
    let long_poll = harness.long_poll().await;
    assert_eq!(long_poll.body["holds"], json!([attempt("j", 1)]));
    assert_eq!(long_poll.body["wait_ms"], 30_000, "the longest wait");
    assert!(harness.nothing_runs(), "not before the confirmation");
    report.respond(
        200,
        &response(&json!({"started": [accepted("j", 1, "active")]})),
    );
    let execution = harness.running().await;
    assert_eq!(execution.run.assignment.start_at_us, 1_772_452_800_000_001);
    assert_eq!(execution.run.incarnation, 7);
    let params = execution.run.assignment.params.as_ref().expect("params");
    assert_eq!(params.as_json(), r#"{"n":1}"#);

    long_poll.respond(200, &response(&submissions));
    execution
        .end
        .send(exit(3))
        .expect("the executor is running");
    let report = harness.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": 3}])
    );
    assert_eq!(report.body["started"], json!([]));
    // The completion is not acknowledged: first no response, then `no_leader`.
    report.disconnect();
    let report = harness.report().await;
    report.respond(
        200,
        &response(&json!({"completed": [refused("j", 1, "no_leader")]})),
    );
    let report = harness.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": 3}])
    );
    assert_eq!(report.body["holds"], json!([attempt("j", 1)]));
    report.respond(
        200,
        &response(&json!({"completed": [accepted("j", 1, "complete")]})),
    );

    // After the acknowledgement, an old offer is still ignored, but the next attempt is not.
    harness.until_no_holds(&submissions).await;
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({"launches": [offer("j", 2)]})));
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    assert!(harness.nothing_runs());
}

/// For example, a nightly job with a fixed id.
#[tokio::test]
async fn reused_job_id_runs_again() {
    let mut harness = Harness::start().await;
    for index in [10, 20] {
        let submissions = json!({"launches": [offer_of_entry("j", 1, index)]});
        harness
            .long_poll()
            .await
            .respond(200, &response(&submissions));
        let report = harness.report().await;
        assert_eq!(report.body["started"], json!([attempt("j", 1)]), "{index}");
        report.respond(
            200,
            &response(&json!({"started": [accepted("j", 1, "active")]})),
        );
        let execution = harness.running().await;
        execution
            .end
            .send(exit(0))
            .expect("the executor is running");
        harness.report().await.respond(
            200,
            &response(&json!({"completed": [accepted("j", 1, "complete")]})),
        );
        harness.until_no_holds(&submissions).await;
    }
}

/// During an outage the job may be evicted and its id reused.
#[tokio::test]
async fn an_offer_does_not_outlast_the_lease() {
    const LEASE: Duration = Duration::from_secs(100);
    let mut harness = Harness::start().await;
    let submissions = |index| json!({"launches": [offer_of_entry("j", 1, index)]});
    let short = response_with_lease(100_000, LONG_MS, &submissions(10));
    harness.long_poll().await.respond(200, &short);
    let report = harness.report().await;
    advance_clock(LEASE).await;
    report.disconnect();
    harness.until_no_holds(&json!({})).await;
    harness
        .long_poll()
        .await
        .respond(200, &response(&submissions(20)));
    let active = json!({"started": [accepted("j", 1, "active")]});
    harness.report().await.respond(200, &response(&active));
    let execution = harness.running().await;
    assert_eq!(execution.run.assignment.start_index.index, 20);
}

/// An executor may wait for other jobs with its worker's client, which must not block the lease.
#[tokio::test]
async fn polls_bypass_connection_limit() {
    let mut harness = Harness::start().await;
    // Use up both connection limits.
    let (job, held) = (harness.client.clone(), harness.client.clone());
    let _job = tokio::spawn(async move { job.get_job("other").await });
    let _held = tokio::spawn(async move {
        held.wait_for_job("j", Wait::End)
            .timeout(DEADLINE)
            .send()
            .await
    });
    let mut unanswered = Vec::new();
    for _ in 0..2 {
        let of_jobs = |request: &Request| request.target.starts_with("/v1/jobs/");
        let request = harness.node.next_matching("a job request", of_jobs).await;
        unanswered.push(request);
    }
    let execution = harness.run_one("j").await;
    execution
        .end
        .send(exit(0))
        .expect("the executor is running");
    let _long_poll = harness.long_poll().await;
    assert_eq!(
        harness.report().await.body["holds"],
        json!([attempt("j", 1)])
    );
}

#[tokio::test]
async fn a_refused_confirmation_never_runs() {
    for code in ["stale_attempt", "final", "unknown_job"] {
        let mut harness = Harness::start().await;
        harness
            .long_poll()
            .await
            .respond(200, &response(&json!({"launches": [offer("j", 1)]})));
        let report = harness.report().await;
        report.respond(200, &response(&json!({"started": [refused("j", 1, code)]})));
        // A repeated offer is ignored.
        harness
            .until_no_holds(&json!({"launches": [offer("j", 1)]}))
            .await;
        assert_eq!(harness.long_poll().await.body["holds"], json!([]));
        assert!(harness.nothing_runs(), "{code}");
    }
}

#[tokio::test]
async fn confirmation_is_retried_until_definite() {
    let mut harness = Harness::start().await;
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({"launches": [offer("j", 1)]})));
    harness.report().await.disconnect();
    harness
        .report()
        .await
        .respond(503, &json!({"code": "no_leader", "detail": "d"}));
    let report = harness.report().await;
    report.respond(
        200,
        &response(&json!({"started": [refused("j", 1, "unknown_outcome")]})),
    );
    // A response whose lease has already expired is ignored.
    let report = harness.report().await;
    let late = json!({"started": [accepted("j", 1, "active")]});
    report.respond(200, &response_with_lease(0, LONG_MS, &late));
    let report = harness.report().await;
    assert!(harness.nothing_runs());
    assert_eq!(report.body["started"], json!([attempt("j", 1)]));
    // An excessive lease is clamped.
    report.respond(200, &response_with_lease(u64::MAX, u64::MAX, &late));
    assert_eq!(harness.running().await.run.assignment.attempt, 1);
}

#[tokio::test]
async fn next_attempt_waits_for_previous_executor() {
    let mut harness = Harness::start().await;
    let mut first = harness.run_one("j").await;
    let update = json!({"stop": [{"job": "j", "attempt": 1, "reason": "stale"}],
        "launches": [offer("j", 2), offer("k", 1)]});
    harness.long_poll().await.respond(200, &response(&update));
    assert_eq!(
        within_deadline("a stop", first.run.stop.requested()).await,
        Stop::Stale
    );
    let report = harness.report().await;
    assert_eq!(
        report.body["started"],
        json!([attempt("k", 1)]),
        "j still runs"
    );
    report.respond(
        200,
        &response(&json!({"started": [refused("k", 1, "stale_attempt")]})),
    );
    first.end.send(exit(137)).expect("the executor is running");
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    assert_eq!(
        report.body["completed"],
        json!([]),
        "a stale attempt is not reported"
    );
}

#[tokio::test]
async fn graceful_stop_escalates_to_stale() {
    let mut harness = Harness::start().await;
    let mut execution = harness.run_one("j").await;
    let stop =
        |reason: &str| response(&json!({"stop": [{"job": "j", "attempt": 1, "reason": reason}]}));
    harness.long_poll().await.respond(200, &stop("cancelled"));
    let received = within_deadline("a stop", execution.run.stop.requested()).await;
    assert_eq!(received, Stop::Cancelled);
    assert!(received.has_grace());
    // The order is repeated, but the executor sees it once.
    harness.long_poll().await.respond(200, &stop("cancelled"));
    harness.long_poll().await.respond(200, &stop("stale"));
    assert_eq!(
        within_deadline("a stop", execution.run.stop.requested()).await,
        Stop::Stale
    );
    execution
        .end
        .send(exit(143))
        .expect("the executor is running");
    harness.until_no_holds(&json!({})).await;
}

#[tokio::test]
async fn superseded_worker_stops_its_jobs() {
    let mut harness = Harness::start().await;
    let mut execution = harness.run_one("j").await;
    let problem = json!({"code": "superseded", "detail": "incarnation 8 polls"});
    harness.long_poll().await.respond(409, &problem);
    let received = within_deadline("a stop", execution.run.stop.requested()).await;
    assert_eq!(received, Stop::Dismissed);
    execution
        .end
        .send(exit(137))
        .expect("the executor is running");
    let result = harness.finished().await;
    assert!(
        matches!(result, Err(WorkerError::Superseded(_))),
        "{result:?}"
    );
}

/// For example after an outage. Running jobs are not affected.
#[tokio::test]
async fn completions_are_split_across_polls() {
    /// Exceeds the body limit with the longest, fully escaped descriptions.
    const ENDS: usize = 400;
    let mut harness = Harness::start().await;
    let long_running = harness.run_one("goes-on").await;
    let jobs: Vec<String> = (0..ENDS).map(|job| format!("j{job:03}")).collect();
    let submissions: Vec<Value> = jobs.iter().map(|job| offer(job, 1)).collect();
    let submissions = response(&json!({"launches": submissions}));
    harness.long_poll().await.respond(200, &submissions);
    let started: Vec<Value> = jobs.iter().map(|job| accepted(job, 1, "active")).collect();
    let confirmation = harness.report().await;
    confirmation.respond(200, &response(&json!({"started": started})));
    let mut execution = Vec::new();
    for _ in &jobs {
        execution.push(harness.running().await);
    }
    let ending = Ending {
        code: 0,
        description: Some("\u{1}".repeat(4_096)),
    };
    for execution in execution {
        execution
            .end
            .send(ending.clone())
            .expect("the executor is running");
    }
    let mut reported = Vec::new();
    while reported.len() < ENDS {
        let report = harness.report().await;
        let bytes = report.body.to_string().len();
        assert!(bytes <= BODY_BYTES_MAX, "{bytes}");
        let ends = report.body["completed"].as_array().expect("a list");
        let jobs: Vec<String> = ends
            .iter()
            .map(|end| end["job"].as_str().expect("an id").to_owned())
            .collect();
        let ends: Vec<Value> = jobs
            .iter()
            .map(|job| accepted(job, 1, "complete"))
            .collect();
        report.respond(200, &response(&json!({"completed": ends})));
        reported.extend(jobs);
    }
    assert_eq!(reported, jobs, "each completion is reported once");
    long_running
        .end
        .send(exit(0))
        .expect("the executor is running");
}

#[tokio::test]
async fn oversized_poll_does_not_stop_jobs() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    let problem = json!({"code": "body_too_large", "detail": "d"});
    harness.long_poll().await.respond(413, &problem);
    execution
        .end
        .send(exit(0))
        .expect("the executor is running");
    let report = harness.report().await;
    let end = json!([{"job": "j", "attempt": 1, "code": 0, "finished": true}]);
    assert_eq!(report.body["completed"], end);
}

/// An operator may disable the worker while it registers.
#[tokio::test]
async fn registration_keeps_worker_disabled() {
    let mut node = FakeNode::start().await;
    let client = Client::connect([&node.url]).expect("a URL");
    let mut body = ServerDefinition::default();
    body.max_jobs = Some(3);
    let registering = tokio::spawn(async move { client.register_worker("s1", &body).await });
    for (is_enabled, revision, status) in [(true, 4, 412), (false, 5, 200)] {
        node.next_request()
            .await
            .respond(200, &worker(is_enabled, revision));
        let put = node.next_request().await;
        assert_eq!(
            put.body,
            json!({"groups": [], "max_jobs": 3, "enabled": is_enabled, "revision": revision})
        );
        let response = match status {
            200 => worker(false, 6),
            _ => json!({"code": "revision_conflict", "title": "", "status": 412, "detail": ""}),
        };
        put.respond(status, &response);
    }
    let registered = within_deadline("a response", registering)
        .await
        .expect("no panic");
    assert!(!registered.expect("it is registered").enabled);
}

#[tokio::test]
async fn unregistered_worker_fails() {
    let mut harness = Harness::start().await;
    let problem = json!({"code": "unknown_server", "detail": "there is no server s1"});
    harness.long_poll().await.respond(404, &problem);
    let result = harness.finished().await;
    assert!(matches!(result, Err(WorkerError::Refused(_))), "{result:?}");
}

/// A long poll would delay the renewal by a third of the lease.
#[tokio::test]
async fn poll_after_failure_does_not_wait() {
    let mut harness = Harness::start().await;
    let nothing = response_with_lease(100_000, LONG_MS, &json!({}));
    harness.long_poll().await.respond(200, &nothing);
    let long_poll = harness.long_poll().await;
    assert_ne!(long_poll.body["wait_ms"], 0);
    long_poll.disconnect();
    let short = harness.long_poll().await;
    assert_eq!(short.body["wait_ms"], 0);
    short.respond(200, &nothing);
    assert_ne!(harness.long_poll().await.body["wait_ms"], 0);
}

#[tokio::test]
async fn lease_counts_from_poll_send_time_and_expiry_kills_jobs() {
    const LEASE: Duration = Duration::from_secs(100);
    /// The response's delay. It exceeds the test's deadline, so a lease counted from the response
    /// fails the test.
    const LATE: Duration = Duration::from_secs(40);
    let short = |fields: &Value| response_with_lease(100_000, LONG_MS, fields);
    let mut harness = Harness::start().await;
    let submissions = json!({"launches": [offer("ends", 1), offer("obeys", 1), offer("hangs", 1)]});
    harness.long_poll().await.respond(200, &short(&submissions));
    let active = ["ends", "hangs", "obeys"].map(|job| accepted(job, 1, "active"));
    let active = json!({"started": active});
    harness.report().await.respond(200, &short(&active));
    let mut running = HashMap::new();
    for _ in 0..3 {
        let execution = harness.running().await;
        running.insert(execution.run.assignment.job.clone(), execution);
    }
    let mut take = |job| running.remove(job).expect("the executor is running");
    let (ends, mut obeys, mut hangs) = (take("ends"), take("obeys"), take("hangs"));

    // Renewals extend the lease.
    for _ in 0..4 {
        advance_clock(LEASE * 3 / 10).await;
        harness.long_poll().await.respond(200, &short(&json!({})));
    }
    // The last response is late, and later polls get none.
    let late = harness.long_poll().await;
    advance_clock(LATE).await;
    late.respond(200, &short(&json!({})));
    let _unanswered = harness.long_poll().await;
    advance_clock(LEASE - LATE - 2 * KILL_MARGIN).await;
    // The report shows that the worker has seen the current time.
    ends.end.send(exit(0)).expect("the executor is running");
    let report = harness.report().await;
    let early = timeout(Duration::ZERO, obeys.run.stop.requested()).await;
    assert!(early.is_err(), "not before the renewed lease ends");
    report.disconnect();

    advance_clock(KILL_MARGIN * 5 / 4).await;
    for execution in [&mut obeys, &mut hangs] {
        let received = within_deadline("a stop", execution.run.stop.requested()).await;
        assert_eq!(received, Stop::LeaseExpired);
        assert!(!received.has_grace());
    }
    obeys.end.send(exit(137)).expect("the executor is running");
    // An executor that ignores the stop is dropped when the lease expires.
    assert!(!hangs.end.is_closed(), "dropped too early");
    advance_clock(KILL_MARGIN).await;
    within_deadline("the executor is dropped", hangs.end.closed()).await;

    // The completions go to the next node that responds.
    let ends = json!([
        {"job": "ends", "attempt": 1, "code": 0, "finished": true},
        {"job": "hangs", "attempt": 1, "code": CODE_KILLED, "requeue": true,
            "description": "the executor was dropped at the end of the lease"},
        {"job": "obeys", "attempt": 1, "code": 137, "requeue": true},
    ]);
    let received = async {
        loop {
            let report = harness.report().await;
            let completed = report.body["completed"].clone();
            if completed.as_array().map(Vec::len) == ends.as_array().map(Vec::len) {
                return completed;
            }
            report.disconnect();
        }
    };
    assert_eq!(within_deadline("all completions", received).await, ends);
}

const CLEAN_EXIT: Departure = Departure {
    stopped: 0,
    unreported: 0,
};

#[tokio::test]
async fn drain_finishes_confirmed_jobs_and_leaves() {
    let mut harness = Harness::start_with(Some(Duration::MAX)).await;
    let execution = harness.run_one("j").await;
    // The confirmation of `k` is in flight when the drain begins, so it may be accepted.
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({"launches": [offer("k", 1)]})));
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([attempt("k", 1)]));
    // An offer that arrives meanwhile stays unconfirmed.
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({"launches": [offer("l", 1)]})));
    let long_poll = harness.long_poll().await;
    let three = json!([attempt("j", 1), attempt("k", 1), attempt("l", 1)]);
    assert_eq!(long_poll.body["holds"], three);
    harness.handle.drain();
    long_poll.respond(200, &response(&json!({"launches": [offer("m", 1)]})));
    let long_poll = harness.long_poll().await;
    assert_eq!(long_poll.body["draining"], true);
    let two = json!([attempt("j", 1), attempt("k", 1)]);
    assert_eq!(
        long_poll.body["holds"], two,
        "unconfirmed offers are dropped"
    );
    report.respond(
        200,
        &response(&json!({"started": [accepted("k", 1, "active")]})),
    );
    harness.drain_report().await;
    let confirmed = harness.running().await;
    assert_eq!(confirmed.run.assignment.job, "k");
    for (execution, job) in [(execution, "j"), (confirmed, "k")] {
        execution
            .end
            .send(exit(0))
            .expect("the executor is running");
        harness.report().await.respond(
            200,
            &response(&json!({"completed": [accepted(job, 1, "complete")]})),
        );
    }
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit"), CLEAN_EXIT);
}

#[tokio::test]
async fn idle_worker_leaves_immediately() {
    let mut harness = Harness::start().await;
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({})));
    harness.handle.drain();
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit"), CLEAN_EXIT);
}

#[tokio::test]
async fn handle_reports_lease_and_shutdown() {
    let mut harness = Harness::start().await;
    let mut other = harness.handle.clone();
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({})));
    let LeaseEnd { kills, ends } = within_deadline("a lease", other.lease_renewed()).await;
    assert_eq!(ends - kills, KILL_MARGIN);
    assert!(ends <= Instant::now() + Duration::from_millis(LONG_MS));
    let execution = harness.run_one("j").await;
    assert!(
        execution.run.lease_ends() >= ends,
        "a run shares the worker's lease"
    );
    execution
        .end
        .send(exit(0))
        .expect("the executor is running");
    let ended = json!({"completed": [accepted("j", 1, "complete")]});
    harness.report().await.respond(200, &response(&ended));
    let early = timeout(Duration::ZERO, other.told_to_end()).await;
    assert!(early.is_err(), "no shutdown was requested");
    harness.handle.kill();
    // A less urgent request has no effect.
    harness.handle.drain();
    within_deadline("a shutdown request", other.told_to_end()).await;
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit"), CLEAN_EXIT);
}

/// An executor can be tested without a cluster or a worker.
#[tokio::test]
async fn run_for_test_needs_no_cluster() {
    async fn wait_to_stop(mut run: Run) -> Ending {
        let received = run.stop.requested().await;
        let left = run.lease_ends() - Instant::now();
        Ending {
            code: 1,
            description: Some(format!(
                "{} {received:?} {}",
                run.assignment.job,
                left.is_zero()
            )),
        }
    }
    let (run, control) = Run::for_test(None);
    assert!(run.lease_ends() > Instant::now() + DEADLINE);
    control.set_lease_end(Instant::now());
    control.stop(Stop::LeaseExpired);
    let ending = within_deadline("its end", wait_to_stop(run)).await;
    assert_eq!(
        ending.description.as_deref(),
        Some("test LeaseExpired true")
    );
}

#[tokio::test]
async fn the_cluster_can_ask_a_worker_to_drain() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    let drain = json!({"drain": true, "launches": [offer("k", 1)]});
    harness.long_poll().await.respond(200, &response(&drain));
    harness.drain_report().await;
    execution
        .end
        .send(exit(0))
        .expect("the executor is running");
    harness.report().await.respond(
        200,
        &response(&json!({"completed": [accepted("j", 1, "complete")]})),
    );
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit"), CLEAN_EXIT);
}

#[tokio::test]
async fn drain_timeout_stops_and_reports_jobs() {
    let mut harness = Harness::start_with(Some(Duration::from_millis(50))).await;
    let mut execution = harness.run_one("j").await;
    harness.handle.drain();
    harness.drain_report().await;
    let received = within_deadline("a stop", execution.run.stop.requested()).await;
    assert_eq!(received, Stop::DrainEnded);
    assert!(received.has_grace());
    let stop_timeout = WorkerOptions::new("s1").stop_timeout;
    advance_clock(stop_timeout.expect("a default")).await;
    let received = within_deadline("a stop", execution.run.stop.requested()).await;
    assert_eq!(received, Stop::Shutdown);
    assert!(!received.has_grace());
    execution
        .end
        .send(exit(137))
        .expect("the executor is running");
    let report = harness.report().await;
    let end = json!([{"job": "j", "attempt": 1, "code": 137, "requeue": true}]);
    assert_eq!(report.body["completed"], end);
    report.respond(
        200,
        &response(&json!({"completed": [accepted("j", 1, "complete")]})),
    );
    harness.leave().await;
    let departure = harness.finished().await.expect("a clean exit");
    let one_stopped = Departure {
        stopped: 1,
        unreported: 0,
    };
    assert_eq!(departure, one_stopped);
}

/// Stops the worker, lets its executor return 0, and returns the poll that reports it.
async fn stop_with_code_0(harness: &mut Harness, receives_stop: bool) -> Request {
    let mut execution = harness.run_one("j").await;
    harness.handle.stop();
    harness.drain_report().await;
    if receives_stop {
        within_deadline("a stop", execution.run.stop.requested()).await;
    }
    execution
        .end
        .send(exit(0))
        .expect("the executor is running");
    harness.report().await
}

#[tokio::test]
async fn executor_that_received_a_stop_does_not_succeed() {
    for (receives_stop, end) in [
        (true, json!([{"job": "j", "attempt": 1, "code": 75}])),
        (
            false,
            json!([{"job": "j", "attempt": 1, "code": 0, "finished": true}]),
        ),
    ] {
        let mut harness = Harness::configured(None, |it| it.requeue_interrupted(false)).await;
        let report = stop_with_code_0(&mut harness, receives_stop).await;
        assert_eq!(report.body["completed"], end);
    }
}

#[tokio::test]
async fn requeued_job_does_not_count_as_stopped() {
    for (state, stopped) in [
        ("queued", 0),
        ("starting", 0),
        ("delayed", 1),
        ("complete", 1),
    ] {
        let mut harness = Harness::start().await;
        let report = stop_with_code_0(&mut harness, true).await;
        // The long poll may learn of the completion first.
        let stale = json!({"stop": [{"job": "j", "attempt": 1, "reason": "stale"}]});
        harness.long_poll().await.respond(200, &response(&stale));
        let _next = harness.long_poll().await;
        report.respond(
            200,
            &response(&json!({"completed": [accepted("j", 1, state)]})),
        );
        harness.leave().await;
        assert_eq!(
            harness.finished().await.expect("a clean exit").stopped,
            stopped,
            "{state}"
        );
    }
}

#[tokio::test]
async fn only_an_executor_that_noticed_no_stop_has_finished() {
    for (reason, notices) in [
        ("time_limit", false),
        ("cancelled", false),
        ("time_limit", true),
    ] {
        let mut harness = Harness::start().await;
        let mut execution = harness.run_one("j").await;
        let stop = json!({"stop": [{"job": "j", "attempt": 1, "reason": reason}]});
        harness.long_poll().await.respond(200, &response(&stop));
        let _next = harness.long_poll().await;
        if notices {
            within_deadline("a stop", execution.run.stop.requested()).await;
        }
        execution.end.send(exit(0)).expect("it runs");
        let report = harness.report().await;
        assert_eq!(report.body["completed"][0]["finished"] == true, !notices);
    }
}

#[tokio::test]
async fn every_poll_asks_for_a_requeue_unless_the_worker_opted_out() {
    let opt_out: fn(Worker) -> Worker = |worker| worker.requeue_interrupted(false);
    for (configure, requeues) in [(opt_out, false), (|worker| worker, true)] {
        let mut harness = Harness::configured(None, configure).await;
        assert_eq!(harness.long_poll().await.body["requeue"] == true, requeues);
    }
}

#[tokio::test]
async fn decline_returns_only_once_the_cluster_has_stored_it() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    let mut declining = Box::pin(execution.run.decline_retry());
    for result in [
        None,
        Some(refused("j", 1, "no_leader")),
        Some(accepted("j", 1, "active")),
    ] {
        let poll = tokio::select! {
            biased;
            declined = &mut declining => panic!("returned too early: {declined:?}"),
            poll = harness.report() => poll,
        };
        let own = json!([attempt("j", 1)]);
        assert_eq!([&poll.body["no_retry"], &poll.body["holds"]], [&own; 2]);
        assert_eq!(poll.body["wait_ms"], 0);
        poll.respond(200, &response(&json!({"no_retry": Vec::from_iter(result)})));
    }
    within_deadline("the decline", declining)
        .await
        .expect("it is stored");
    execution.end.send(exit(1)).expect("it runs");
    let poll = harness.report().await;
    assert_eq!(poll.body.get("no_retry"), None);
    assert_eq!(poll.body["completed"][0]["retry"], false);
}

#[tokio::test]
async fn decline_fails_for_a_stale_attempt_and_at_the_end_of_the_lease() {
    for expected in [Stop::Stale, Stop::LeaseExpired] {
        let mut harness = Harness::start().await;
        let execution = harness.run_one("j").await;
        // A report alone is sent at once too.
        execution.run.report(Report::default().without_retry());
        let poll = harness.report().await;
        if expected == Stop::Stale {
            let result = json!({"no_retry": [refused("j", 1, "stale_attempt")]});
            poll.respond(200, &response(&result));
        } else {
            advance_clock(Duration::from_millis(LONG_MS) - KILL_MARGIN).await;
        }
        let declined = within_deadline("an error", execution.run.decline_retry()).await;
        assert!(matches!(declined, Err(RunError::Stopped(stop)) if stop == expected));
    }
}

#[tokio::test]
async fn requests_of_an_attempt_outlast_a_proxy_and_a_time_limit() {
    let mut harness = Harness::start().await;
    let mut execution = harness.run_one("j").await;
    execution.run.assignment.has_earlier_steps = true;
    let stop = json!({"stop": [{"job": "j", "attempt": 1, "reason": "time_limit"}]});
    harness.long_poll().await.respond(200, &response(&stop));
    let calls = async {
        execution.run.steps().await?;
        execution.run.spawn(vec![Child::new("e")]).await
    };
    let node = async {
        for (status, body) in [
            (429, "slow down"),
            (200, r#"{"steps": {}}"#),
            (
                429,
                r#"{"code": "slow_down", "title": "", "detail": "", "type": ""}"#,
            ),
            (404, "no backend"),
            (204, ""),
        ] {
            let call = harness.node.next_matching("a call", |it| it.target != POLL);
            call.await.respond_text(status, body);
        }
    };
    let (called, ()) = tokio::join!(Box::pin(calls), node);
    called.expect("both calls succeed");
    execution.end.send(exit(0)).expect("it runs");
    let completion = json!({"job": "j", "attempt": 1, "code": 0, "finished": true, "children": 1});
    assert_eq!(harness.report().await.body["completed"][0], completion);
}

#[tokio::test]
async fn expired_worker_is_registered_again_and_a_deleted_one_is_not() {
    let reregisters = |worker: Worker| worker.reregister_as(ServerDefinition::default());
    let mut harness = Harness::configured(None, reregisters).await;
    let unknown = json!({"code": "unknown_server", "detail": "there is no server s1"});
    // With a timeout of 0, the worker has been offline by the time of any rejection.
    let renewal = response_with_lease(LONG_MS, 0, &json!({}));
    harness.long_poll().await.respond(200, &renewal);
    // The rejected poll is the only request in flight, so the next two are the registration.
    harness.long_poll().await.respond(404, &unknown);
    harness.node.next_request().await.respond(404, &unknown);
    let put = harness.node.next_request().await;
    assert_eq!(put.method, "PUT");
    assert_eq!(put.headers["prefer"], "ephemeral");
    put.respond(200, &worker(true, 1));

    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({})));
    harness.long_poll().await.respond(404, &unknown);
    let result = harness.finished().await;
    assert!(matches!(result, Err(WorkerError::Refused(_))), "{result:?}");
}

/// Otherwise it would block the shutdown or the job's next attempt forever.
#[tokio::test]
async fn executor_that_ignores_urgent_stop_is_dropped() {
    let mut harness = Harness::start().await;
    let mut stale = harness.run_one("j").await;
    let update = json!({"stop": [{"job": "j", "attempt": 1, "reason": "stale"}],
        "launches": [offer("j", 2)]});
    harness.long_poll().await.respond(200, &response(&update));
    let received = within_deadline("a stop", stale.run.stop.requested()).await;
    assert_eq!(received, Stop::Stale);
    advance_clock(STOP_TIME_MAX / 2).await;
    assert!(!stale.end.is_closed(), "dropped too early");
    advance_clock(STOP_TIME_MAX / 2).await;
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    let active = json!({"started": [accepted("j", 2, "active")]});
    report.respond(200, &response(&active));

    let mut killed = harness.running().await;
    harness.handle.kill();
    let received = within_deadline("a stop", killed.run.stop.requested()).await;
    assert_eq!(received, Stop::Shutdown);
    harness.drain_report().await;
    advance_clock(STOP_TIME_MAX).await;
    let report = harness.report().await;
    assert_eq!(report.body["completed"][0]["code"], CODE_KILLED);
    let ended = json!({"completed": [accepted("j", 2, "complete")]});
    report.respond(200, &response(&ended));
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit").stopped, 1);
}

/// The attempt is committed, so its completion is still reported.
#[tokio::test]
async fn attempt_confirmed_during_kill_does_not_run() {
    let mut harness = Harness::start().await;
    let submissions = json!({"launches": [offer("j", 1)]});
    harness
        .long_poll()
        .await
        .respond(200, &response(&submissions));
    let report = harness.report().await;
    harness.handle.kill();
    let active = json!({"started": [accepted("j", 1, "active")]});
    report.respond(200, &response(&active));
    harness.drain_report().await;
    let report = harness.report().await;
    let why = "a stop was requested before the job began";
    let end = json!([{"job": "j", "attempt": 1, "code": CODE_KILLED, "description": why,
        "requeue": true}]);
    assert_eq!(report.body["completed"], end);
    assert!(harness.nothing_runs());
    let ended = json!({"completed": [accepted("j", 1, "complete")]});
    report.respond(200, &response(&ended));
    harness.leave().await;
    assert_eq!(harness.finished().await.expect("a clean exit").stopped, 1);
}

#[tokio::test]
async fn a_description_keeps_its_tail() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    let description = format!("{}the end", "é".repeat(5_000));
    let ending = Ending {
        code: 0,
        description: Some(description),
    };
    execution.end.send(ending).expect("the executor is running");
    let report = harness.report().await;
    let received = report.body["completed"][0]["description"]
        .as_str()
        .expect("text");
    assert!(received.len() <= 4_096 && received.len() > 4_000 && received.ends_with("éthe end"));
    assert!(received.starts_with("[earlier output was cut]\né"));
}

#[tokio::test]
async fn executor_panic_completes_attempt() {
    for before_future in [true, false] {
        assert_panic_is_reported(before_future).await;
    }
}

/// `before_future`: the function panics before it returns a future.
async fn assert_panic_is_reported(before_future: bool) {
    let node = FakeNode::start().await;
    let client = Client::connect([&node.url]).expect("a URL");
    let options = WorkerOptions {
        incarnation: 7,
        ..WorkerOptions::new("s1")
    };
    let execute = move |run: Run| {
        assert!(!before_future, "an intended panic");
        async move {
            assert_ne!(run.assignment.job, "j", "an intended panic");
            Ending::default()
        }
    };
    let worker = client.worker(options);
    let (_sender, runs) = mpsc::channel(RUNS_MAX);
    let mut harness = Harness {
        node,
        client,
        runs,
        handle: worker.handle(),
        worker: tokio::spawn(worker.run(execute)),
    };
    harness
        .long_poll()
        .await
        .respond(200, &response(&json!({"launches": [offer("j", 1)]})));
    let report = harness.report().await;
    report.respond(
        200,
        &response(&json!({"started": [accepted("j", 1, "active")]})),
    );
    let report = harness.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": CODE_KILLED, "description": "the executor panicked"}])
    );
}

#[tokio::test]
async fn value_is_sent_only_for_a_success() {
    for (code, expected) in [(0, json!([1])), (1, Value::Null)] {
        let mut harness = Harness::start().await;
        let execution = harness.run_one("j").await;
        execution.run.report(Report::default().with_value(&[1]));
        execution.end.send(exit(code)).expect("it runs");
        assert_eq!(
            harness.report().await.body["completed"][0]["value"],
            expected
        );
    }
}

#[tokio::test]
async fn rejected_completion_keeps_its_children_and_explains_its_lost_value() {
    let mut harness = Harness::start().await;
    let mut execution = harness.run_one("j").await;
    let node = async {
        for (offset, count) in [(0, 1_000), (1_000, 1)] {
            let is_part = |it: &Request| it.target == "/v1/jobs/j/children";
            let part = harness.node.next_matching("children", is_part).await;
            assert_eq!(part.body["offset"], offset);
            assert_eq!(part.body["children"].as_array().map(Vec::len), Some(count));
            part.respond_text(204, "");
        }
    };
    let (spawned, ()) = tokio::join!(execution.run.spawn(vec![Child::new("e"); 1_001]), node);
    spawned.expect("both parts are accepted");
    execution
        .run
        .report(Report::default().with_value(&1).with_cost("tokens", 1));
    execution.end.send(exit(0)).expect("it runs");
    let rejection = response(&json!({"completed": [refused("j", 1, "invalid_request")]}));
    for expected in [
        [true, true, false],
        [false, true, false],
        [false, false, true],
    ] {
        let report = harness.report().await;
        let completion = &report.body["completed"][0];
        let has = ["cost", "value", "value_error"].map(|it| completion.get(it).is_some());
        assert_eq!((has, &completion["children"]), (expected, &json!(1_001)));
        report.respond(200, &rejection);
    }
}

#[tokio::test]
async fn dropped_spawn_fails_the_attempt() {
    let mut harness = Harness::start().await;
    let mut execution = harness.run_one("j").await;
    tokio::select! {
        _ = execution.run.spawn(vec![Child::new("e")]) => panic!("the node has not responded"),
        _ = harness.node.next_matching("children", |it| it.target != POLL) => {}
    }
    assert!(execution.run.spawn(Vec::new()).await.is_err());
    execution.end.send(exit(0)).expect("it runs");
    let description = "cannot spawn children: the executor did not wait for `spawn`";
    assert_eq!(
        harness.report().await.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": 1, "description": description}])
    );
}

#[tokio::test]
async fn changed_progress_gets_a_poll_of_its_own() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    // The long poll stays open, so no heartbeat can bring the progress.
    let _long_poll = harness.long_poll().await;
    for done in [1, 2] {
        execution.run.progress(done, 9);
        let poll = harness.long_poll().await;
        let progress = json!([{"job": "j", "attempt": 1, "done": done, "total": 9}]);
        assert_eq!(poll.body["progress"], progress);
        assert_eq!(poll.body["wait_ms"], 0);
        poll.respond(200, &response(&json!({})));
    }
}
