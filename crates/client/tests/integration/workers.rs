//! The worker's driver and its executors against a fake node. The shared transcripts check the protocol's rules.

use std::future::pending;
use std::time::Duration;

use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::children::Child;
use fermata_api::jobs::Wait;
use fermata_api::servers::ServerDefinition;
use fermata_client::worker::{
    CODE_KILLED, Departure, Ending, LeaseEnd, REPORT_TIME_MAX, Run, RunError, STOP_TIME_MAX, Stop,
    Worker, WorkerError, WorkerHandle, WorkerOptions,
};
use fermata_client::{Client, ClientOptions, Report};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::fake_node::{DEADLINE, FakeNode, Request, advance_clock, within_deadline};

const LONG_MS: u64 = 600_000;
const POLL: &str = "/v1/servers/s1/poll";
const REGISTER: &str = "/v1/servers/s1/register";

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
        assert_eq!(leave.body, json!({"incarnation": 7, "holds": []}));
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
    let index = 9 + attempt;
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
async fn executor_gets_its_offer_and_its_code_is_reported() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    assert_eq!(execution.run.assignment.start_at_us, 1_772_452_800_000_001);
    assert_eq!(execution.run.incarnation, 7);
    let params = execution.run.assignment.params.as_ref().expect("params");
    assert_eq!(params.as_json(), r#"{"n":1}"#);
    execution.end.send(exit(3)).expect("it runs");
    let completed = json!([{"job": "j", "attempt": 1, "code": 3, "take_next": true}]);
    assert_eq!(harness.report().await.body["completed"], completed);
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
async fn next_job_begins_without_a_confirmation_and_only_once() {
    const TRACEPARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let mut harness = Harness::start().await;
    let first = harness.run_one("j").await;
    first.end.send(exit(0)).expect("it runs");
    let report = harness.report().await;
    assert_eq!(report.body["completed"][0]["take_next"], true);
    let mut next = offer("k", 1);
    next["confirmed"] = json!(true);
    let fields = json!({"completed": [accepted("j", 1, "complete")], "launches": [next],
        "traceparents": {"k": TRACEPARENT}});
    report.respond(200, &response_with_lease(2 * LONG_MS, LONG_MS, &fields));

    let second = harness.running().await;
    assert_eq!(second.run.traceparent(), Some(TRACEPARENT));
    let lease = second.run.lease_ends() - Instant::now();
    assert!(
        lease > Duration::from_millis(LONG_MS),
        "it is that of its response"
    );
    second.end.send(exit(0)).expect("it runs");
    let report = harness.report().await;
    assert_eq!(report.body["started"], json!([]));
    let fields = json!({"completed": [accepted("k", 1, "complete")]});
    report.respond(200, &response(&fields));
    // Even a poll that follows the result cannot repeat it.
    harness.until_no_holds(&json!({"launches": [next]})).await;
    assert_eq!(harness.long_poll().await.body["holds"], json!([]));
    assert!(harness.nothing_runs());
}

#[tokio::test]
async fn excessive_lease_and_timeouts_do_not_overflow() {
    let mut harness = Harness::start_with(Some(Duration::MAX)).await;
    let execution = harness.run_one("j").await;
    let excessive = response_with_lease(u64::MAX, u64::MAX, &json!({"drain": true}));
    harness.long_poll().await.respond(200, &excessive);
    harness.drain_report().await;
    execution.end.send(exit(0)).expect("it runs");
    assert_eq!(harness.report().await.body["completed"][0]["code"], 0);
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
async fn registration_is_repeated_until_it_has_a_response() {
    let mut node = FakeNode::start().await;
    let client = Client::connect([&node.url]).expect("a URL");
    let mut body = ServerDefinition::default();
    body.max_jobs = Some(3);
    let registering = tokio::spawn(async move { client.register_worker("s1", &body).await });
    node.next_request().await.disconnect();
    let request = node.next_request().await;
    assert_eq!((&*request.method, &*request.target), ("POST", REGISTER));
    let expected = json!({"groups": [], "max_jobs": 3, "enabled": true});
    assert_eq!(request.body, expected);
    let warnings = ["worker s1 is disabled"];
    request.respond(
        200,
        &json!({"server": worker(false, 6), "warnings": warnings}),
    );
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

#[tokio::test]
async fn end_of_the_lease_stops_executors_and_then_drops_them() {
    let mut harness = Harness::start().await;
    let ends = harness.run_one("ends").await;
    let mut obeys = harness.run_one("obeys").await;
    let mut hangs = harness.run_one("hangs").await;
    advance_clock(hangs.run.lease_ends() - Instant::now() - 2 * KILL_MARGIN).await;
    // The report shows that the worker has seen the current time.
    ends.end.send(exit(0)).expect("the executor is running");
    let report = harness.report().await;
    let early = timeout(Duration::ZERO, obeys.run.stop.requested()).await;
    assert!(early.is_err(), "not before the margin");
    report.disconnect();

    advance_clock(KILL_MARGIN).await;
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
        {"job": "obeys", "attempt": 1, "code": 137, "requeue": true},
        {"job": "hangs", "attempt": 1, "code": CODE_KILLED, "requeue": true,
            "description": "the executor was dropped at the end of the lease"},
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
    let completion = json!({"job": "j", "attempt": 1, "code": 0, "finished": true, "children": 1,
        "take_next": true});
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
    // The rejected poll is the only request in flight, so the next is the registration.
    harness.long_poll().await.respond(404, &unknown);
    let registration = harness.node.next_request().await;
    assert_eq!(registration.target, REGISTER);
    registration.respond(200, &json!({"server": worker(true, 1), "warnings": []}));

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
        json!([{"job": "j", "attempt": 1, "code": CODE_KILLED, "description": "the executor panicked",
            "take_next": true}])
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
async fn oversized_completion_keeps_its_children_and_explains_its_lost_value() {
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
    for expected in [[true, true, false], [true, false, true]] {
        let report = harness.report().await;
        let completion = &report.body["completed"][0];
        let has = ["cost", "value", "value_error"].map(|it| completion.get(it).is_some());
        assert_eq!((has, &completion["children"]), (expected, &json!(1_001)));
        report.respond_text(413, "too large");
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
        json!([{"job": "j", "attempt": 1, "code": 1, "description": description, "take_next": true}])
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

#[tokio::test]
async fn each_repeat_of_a_completion_has_the_last_lines() {
    let mut harness = Harness::start().await;
    let execution = harness.run_one("j").await;
    execution.run.output().write("one\ntwo");
    let follow = json!({"follow": [{"job": "j", "attempt": 1, "offset": 4}]});
    harness.long_poll().await.respond(200, &response(&follow));
    let output = |text| json!([{"job": "j", "attempt": 1, "offset": 4, "text": text}]);
    let long_poll = harness.long_poll().await;
    assert_eq!(long_poll.body["output"], output("two"));
    let description = Some("killed".to_owned());
    let ending = Ending {
        code: 1,
        description,
    };
    execution.end.send(ending).expect("it runs");
    for _ in 0..2 {
        let report = harness.report().await;
        assert_eq!(report.body["output"], output("two\nkilled\n"));
        report.disconnect();
    }
}

#[tokio::test]
async fn leave_lists_the_results_that_could_not_be_reported() {
    let mut harness = Harness::start().await;
    let _unanswered = stop_with_code_0(&mut harness, true).await;
    advance_clock(REPORT_TIME_MAX).await;
    let leave = harness
        .node
        .next_matching("a leave", |it| it.target != POLL)
        .await;
    assert_eq!(leave.body["holds"], json!([attempt("j", 1)]));
    leave.respond(200, &worker(true, 1));
    let departure = harness.finished().await.expect("it has left");
    assert_eq!((departure.stopped, departure.unreported), (1, 1));
}

#[tokio::test]
async fn offer_of_another_event_fails_the_worker() {
    let mut harness = Harness::configured(None, |worker| {
        let mut server = ServerDefinition::default();
        server.events = Some(vec!["other".to_owned()]);
        worker.reregister_as(server)
    })
    .await;
    let offers = json!({"launches": [offer("j", 1)]});
    harness.long_poll().await.respond(200, &response(&offers));
    harness.leave().await;
    let result = harness.finished().await;
    assert!(
        matches!(&result, Err(WorkerError::ForeignJob(job)) if job == "j"),
        "{result:?}"
    );
}

#[tokio::test]
async fn long_poll_acknowledges_the_lease_unless_a_report_is_in_flight() {
    let mut harness = Harness::start().await;
    let offers = json!({"launches": [offer("j", 1)]});
    harness.long_poll().await.respond(200, &response(&offers));
    let report = harness.report().await;
    let long_poll = harness.long_poll().await;
    assert_eq!(long_poll.body.get("lease_ms"), None);
    let active = json!({"started": [accepted("j", 1, "active")]});
    report.respond(200, &response(&active));
    let _execution = harness.running().await;
    long_poll.respond(200, &response(&json!({})));
    assert_eq!(harness.long_poll().await.body["lease_ms"], LONG_MS);
}
