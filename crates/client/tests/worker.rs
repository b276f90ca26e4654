//! The worker's loop against a node that says what it should not, late, twice, or not at all.

#![expect(clippy::expect_used, reason = "a test that cannot go on says where")]

mod fake;

use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;

use fake::{Asked, DEADLINE, FakeNode, skip, soon};
use fermata_api::bounds::BODY_BYTES_MAX;
use fermata_api::jobs::Wait;
use fermata_api::servers::ServerBody;
use fermata_client::worker::{
    CODE_KILLED, Departure, Ending, LeaseEnd, Run, STOP_TIME_MAX, Stop, WorkerError, WorkerHandle,
    WorkerOptions,
};
use fermata_client::{Client, ClientOptions};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

const LONG_MS: u64 = 600_000;
const POLL: &str = "/v1/servers/s1/poll";

/// How long before the end of the lease executors are told to stop: more than a machine stalls.
const KILL_MARGIN: Duration = Duration::from_secs(8);

/// Most executions that wait for the test to look at them.
const RUNS_MAX: usize = 1_024;

/// A worker whose executors are played by the test.
struct Bench {
    node: FakeNode,
    client: Client,
    runs: mpsc::Receiver<Executing>,
    handle: WorkerHandle,
    worker: JoinHandle<Result<Departure, WorkerError>>,
}

/// An execution: the test ends it by sending its ending; dropped with the sender, it hangs.
struct Executing {
    run: Run,
    end: oneshot::Sender<Ending>,
}

impl Bench {
    async fn start() -> Self {
        Self::start_with(None).await
    }

    async fn start_with(drain_timeout: Option<Duration>) -> Self {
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
        let worker = client.worker(options);
        Self {
            node,
            client,
            runs,
            handle: worker.handle(),
            worker: tokio::spawn(worker.run(execute)),
        }
    }

    /// The last word of the worker.
    async fn leave(&mut self) {
        let leave = self.node.asked_for("a leave", |asked| asked.target != POLL);
        let leave = leave.await;
        assert_eq!(leave.target, "/v1/servers/s1/leave");
        assert_eq!(leave.body, json!({"incarnation": 7}));
        leave.answer(200, &server(true, 1));
    }

    /// Answers the poll that says at once that nothing new is taken.
    async fn told(&mut self) {
        let tells = |asked: &Asked| {
            asked.target == POLL && asked.body["draining"] == true && asked.body["wait_ms"] == 0
        };
        let poll = self.node.asked_for("a word that it drains", tells).await;
        assert_eq!(poll.body["started"], json!([]));
        poll.answer(200, &answer(&json!({})));
    }

    /// The next poll that carries confirmations or ends.
    async fn report(&mut self) -> Asked {
        self.node.asked_for("a report", is_report).await
    }

    /// The next poll that may be held.
    async fn held(&mut self) -> Asked {
        self.node
            .asked_for("a poll", |asked| asked.target == POLL && !is_report(asked))
            .await
    }

    async fn running(&mut self) -> Executing {
        soon("an execution", self.runs.recv())
            .await
            .expect("the worker runs")
    }

    /// Answers polls, with these fields, until the worker has nothing in hand.
    async fn until_empty_handed(&mut self, fields: &Value) {
        let answering = async {
            loop {
                let held = self.held().await;
                let is_empty = held.body["holds"] == json!([]);
                held.answer(200, &answer(fields));
                if is_empty {
                    return;
                }
            }
        };
        soon("nothing in hand", answering).await;
    }

    fn nothing_runs(&mut self) -> bool {
        self.runs.try_recv().is_err()
    }

    /// Offers a job and confirms it.
    async fn run_one(&mut self, job: &str) -> Executing {
        self.held()
            .await
            .answer(200, &answer(&json!({"launches": [offer(job, 1)]})));
        let report = self.report().await;
        assert_eq!(report.body["started"], json!([attempt(job, 1)]));
        report.answer(
            200,
            &answer(&json!({"started": [accepted(job, 1, "active")]})),
        );
        self.running().await
    }

    async fn finished(self) -> Result<Departure, WorkerError> {
        soon("the worker ends", self.worker)
            .await
            .expect("no panic")
    }
}

async fn executor(run: Run, sender: mpsc::Sender<Executing>) -> Ending {
    let (end, ended) = oneshot::channel();
    sender
        .send(Executing { run, end })
        .await
        .expect("the test listens");
    match ended.await {
        Ok(ending) => ending,
        Err(_) => pending().await,
    }
}

fn is_report(asked: &Asked) -> bool {
    assert_eq!(asked.body["incarnation"], 7);
    let has = |list: &str| {
        asked.body[list]
            .as_array()
            .is_some_and(|list| !list.is_empty())
    };
    asked.target == POLL && (has("started") || has("completed"))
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

/// A poll's answer with a long lease and these fields.
fn answer(fields: &Value) -> Value {
    answer_with_lease(LONG_MS, LONG_MS, fields)
}

fn answer_with_lease(lease_ms: u64, server_timeout_ms: u64, fields: &Value) -> Value {
    let mut answer = json!({"lease_ms": lease_ms, "server_timeout_ms": server_timeout_ms});
    for (name, value) in fields.as_object().into_iter().flatten() {
        answer[name] = value.clone();
    }
    answer
}

fn server(enabled: bool, revision: u64) -> Value {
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
async fn an_attempt_runs_once_after_its_confirmation_and_is_reported_until_acknowledged() {
    let mut bench = Bench::start().await;
    let launches = json!({"launches": [offer("j", 1)]});
    bench.held().await.answer(200, &answer(&launches));
    let report = bench.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 1)]));
    assert_eq!(report.body["holds"], json!([attempt("j", 1)]));
    assert_eq!(report.body["wait_ms"], 0);
    // Offered again before it is confirmed: nothing comes of it.
    bench.held().await.answer(200, &answer(&launches));
    let held = bench.held().await;
    assert_eq!(held.body["holds"], json!([attempt("j", 1)]));
    assert_eq!(held.body["wait_ms"], 30_000, "the longest hold");
    assert!(bench.nothing_runs(), "not before the confirmation");
    report.answer(
        200,
        &answer(&json!({"started": [accepted("j", 1, "active")]})),
    );
    let executing = bench.running().await;
    assert_eq!(executing.run.offer.start_at_us, 1_772_452_800_000_001);
    assert_eq!(executing.run.incarnation, 7);
    let params = executing.run.offer.params.as_ref().expect("given");
    assert_eq!(params.as_json(), r#"{"n":1}"#);

    held.answer(200, &answer(&launches));
    executing.end.send(exit(3)).expect("it runs");
    let report = bench.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": 3}])
    );
    assert_eq!(report.body["started"], json!([]));
    // Not acknowledged: nobody answers, and then a leader that cannot.
    report.hang_up();
    let report = bench.report().await;
    report.answer(
        200,
        &answer(&json!({"completed": [refused("j", 1, "no_leader")]})),
    );
    let report = bench.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": 3}])
    );
    assert_eq!(report.body["holds"], json!([attempt("j", 1)]));
    report.answer(
        200,
        &answer(&json!({"completed": [accepted("j", 1, "complete")]})),
    );

    // Forgotten; an old offer is still recognised, the next attempt is another one.
    bench.until_empty_handed(&launches).await;
    bench
        .held()
        .await
        .answer(200, &answer(&json!({"launches": [offer("j", 2)]})));
    let report = bench.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    assert!(bench.nothing_runs());
}

/// A job that is launched every night under the same id, say.
#[tokio::test]
async fn an_id_that_is_used_again_runs_again() {
    let mut bench = Bench::start().await;
    for index in [10, 20] {
        let launches = json!({"launches": [offer_of_entry("j", 1, index)]});
        bench.held().await.answer(200, &answer(&launches));
        let report = bench.report().await;
        assert_eq!(report.body["started"], json!([attempt("j", 1)]), "{index}");
        report.answer(
            200,
            &answer(&json!({"started": [accepted("j", 1, "active")]})),
        );
        let executing = bench.running().await;
        executing.end.send(exit(0)).expect("it runs");
        bench.report().await.answer(
            200,
            &answer(&json!({"completed": [accepted("j", 1, "complete")]})),
        );
        bench.until_empty_handed(&launches).await;
    }
}

/// While no node is reached, the job may be forgotten and another be launched under its id.
#[tokio::test]
async fn an_offer_does_not_outlast_the_lease() {
    const LEASE: Duration = Duration::from_secs(100);
    let mut bench = Bench::start().await;
    let launches = |index| json!({"launches": [offer_of_entry("j", 1, index)]});
    let short = answer_with_lease(100_000, LONG_MS, &launches(10));
    bench.held().await.answer(200, &short);
    let report = bench.report().await;
    skip(LEASE).await;
    report.hang_up();
    bench.until_empty_handed(&json!({})).await;
    bench.held().await.answer(200, &answer(&launches(20)));
    let active = json!({"started": [accepted("j", 1, "active")]});
    bench.report().await.answer(200, &answer(&active));
    let executing = bench.running().await;
    assert_eq!(executing.run.offer.start_index.index, 20);
}

/// An executor may wait for other jobs with its worker's own client. The lease goes on all the same.
#[tokio::test]
async fn polls_wait_for_no_other_calls() {
    let mut bench = Bench::start().await;
    // One call of each kind is as many as the client sends.
    let (job, held) = (bench.client.clone(), bench.client.clone());
    let _job = tokio::spawn(async move { job.job("other").await });
    let _held = tokio::spawn(async move { held.job_and_wait("j", Wait::End, DEADLINE).await });
    let mut unanswered = Vec::new();
    for _ in 0..2 {
        let of_jobs = |asked: &Asked| asked.target.starts_with("/v1/jobs/");
        let asked = bench.node.asked_for("a call about a job", of_jobs).await;
        unanswered.push(asked);
    }
    let executing = bench.run_one("j").await;
    executing.end.send(exit(0)).expect("it runs");
    let _held = bench.held().await;
    assert_eq!(bench.report().await.body["holds"], json!([attempt("j", 1)]));
}

#[tokio::test]
async fn a_refused_confirmation_never_runs() {
    for code in ["stale_attempt", "final", "unknown_job"] {
        let mut bench = Bench::start().await;
        bench
            .held()
            .await
            .answer(200, &answer(&json!({"launches": [offer("j", 1)]})));
        let report = bench.report().await;
        report.answer(200, &answer(&json!({"started": [refused("j", 1, code)]})));
        // It stays out of hand, though it is offered again.
        bench
            .until_empty_handed(&json!({"launches": [offer("j", 1)]}))
            .await;
        assert_eq!(bench.held().await.body["holds"], json!([]));
        assert!(bench.nothing_runs(), "{code}");
    }
}

#[tokio::test]
async fn a_confirmation_is_repeated_until_it_is_definite() {
    let mut bench = Bench::start().await;
    bench
        .held()
        .await
        .answer(200, &answer(&json!({"launches": [offer("j", 1)]})));
    bench.report().await.hang_up();
    bench
        .report()
        .await
        .answer(503, &json!({"code": "no_leader", "detail": "d"}));
    let report = bench.report().await;
    report.answer(
        200,
        &answer(&json!({"started": [refused("j", 1, "unknown_outcome")]})),
    );
    // Accepted, but by an answer whose lease is over when it arrives: it counts as none.
    let report = bench.report().await;
    let late = json!({"started": [accepted("j", 1, "active")]});
    report.answer(200, &answer_with_lease(0, LONG_MS, &late));
    let report = bench.report().await;
    assert!(bench.nothing_runs());
    assert_eq!(report.body["started"], json!([attempt("j", 1)]));
    // A lease beyond all bounds is no trouble.
    report.answer(200, &answer_with_lease(u64::MAX, u64::MAX, &late));
    assert_eq!(bench.running().await.run.offer.attempt, 1);
}

#[tokio::test]
async fn the_next_attempt_waits_until_the_last_one_is_gone() {
    let mut bench = Bench::start().await;
    let mut first = bench.run_one("j").await;
    let news = json!({"stop": [{"job": "j", "attempt": 1, "reason": "stale"}],
        "launches": [offer("j", 2), offer("k", 1)]});
    bench.held().await.answer(200, &answer(&news));
    assert_eq!(
        soon("a stop", first.run.stop.requested()).await,
        Stop::Stale
    );
    let report = bench.report().await;
    assert_eq!(
        report.body["started"],
        json!([attempt("k", 1)]),
        "j still runs"
    );
    report.answer(
        200,
        &answer(&json!({"started": [refused("k", 1, "stale_attempt")]})),
    );
    first.end.send(exit(137)).expect("it runs");
    let report = bench.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    assert_eq!(
        report.body["completed"],
        json!([]),
        "a stale end is nobody's business"
    );
}

#[tokio::test]
async fn a_cancelled_job_ends_in_order_and_its_end_is_reported() {
    let mut bench = Bench::start().await;
    let mut executing = bench.run_one("j").await;
    let stop =
        |reason: &str| answer(&json!({"stop": [{"job": "j", "attempt": 1, "reason": reason}]}));
    bench.held().await.answer(200, &stop("cancelled"));
    let told = soon("a stop", executing.run.stop.requested()).await;
    assert_eq!(told, Stop::Cancelled);
    assert!(told.has_grace());
    // Told again and again until the end is there; the executor hears it once.
    bench.held().await.answer(200, &stop("cancelled"));
    bench.held().await.answer(200, &stop("stale"));
    assert_eq!(
        soon("a stop", executing.run.stop.requested()).await,
        Stop::Stale
    );
    executing.end.send(exit(143)).expect("it runs");
    bench.until_empty_handed(&json!({})).await;
}

#[tokio::test]
async fn a_superseded_worker_stops_what_it_runs() {
    let mut bench = Bench::start().await;
    let mut executing = bench.run_one("j").await;
    let problem = json!({"code": "superseded", "detail": "incarnation 8 polls"});
    bench.held().await.answer(409, &problem);
    let told = soon("a stop", executing.run.stop.requested()).await;
    assert_eq!(told, Stop::Dismissed);
    executing.end.send(exit(137)).expect("it runs");
    let result = bench.finished().await;
    assert!(
        matches!(result, Err(WorkerError::Superseded(_))),
        "{result:?}"
    );
}

/// After an outage, say: all that ended meanwhile is reported, and what runs goes on.
#[tokio::test]
async fn more_ends_than_a_body_holds_are_reported_one_after_the_other() {
    /// Beyond a body, with the longest descriptions of the costliest characters.
    const ENDS: usize = 400;
    let mut bench = Bench::start().await;
    let goes_on = bench.run_one("goes-on").await;
    let jobs: Vec<String> = (0..ENDS).map(|job| format!("j{job:03}")).collect();
    let launches: Vec<Value> = jobs.iter().map(|job| offer(job, 1)).collect();
    let launches = answer(&json!({"launches": launches}));
    bench.held().await.answer(200, &launches);
    let started: Vec<Value> = jobs.iter().map(|job| accepted(job, 1, "active")).collect();
    let confirmation = bench.report().await;
    confirmation.answer(200, &answer(&json!({"started": started})));
    let mut executing = Vec::new();
    for _ in &jobs {
        executing.push(bench.running().await);
    }
    let ending = Ending {
        code: 0,
        description: Some("\u{1}".repeat(4_096)),
    };
    for executing in executing {
        executing.end.send(ending.clone()).expect("it runs");
    }
    let mut reported = Vec::new();
    while reported.len() < ENDS {
        let report = bench.report().await;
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
        report.answer(200, &answer(&json!({"completed": ends})));
        reported.extend(jobs);
    }
    assert_eq!(reported, jobs, "each of them, and once");
    goes_on.end.send(exit(0)).expect("it runs");
}

#[tokio::test]
async fn a_poll_that_is_too_large_stops_nothing() {
    let mut bench = Bench::start().await;
    let executing = bench.run_one("j").await;
    let problem = json!({"code": "body_too_large", "detail": "d"});
    bench.held().await.answer(413, &problem);
    executing.end.send(exit(0)).expect("it runs");
    let report = bench.report().await;
    let end = json!([{"job": "j", "attempt": 1, "code": 0}]);
    assert_eq!(report.body["completed"], end);
}

/// A worker that started in the moment in which its server was disabled had it enabled again.
#[tokio::test]
async fn a_worker_enables_no_server_that_was_disabled() {
    let mut node = FakeNode::start().await;
    let client = Client::connect([&node.url]).expect("a URL");
    let body = ServerBody {
        max_jobs: Some(3),
        ..ServerBody::default()
    };
    let registering = tokio::spawn(async move { client.register_server("s1", &body).await });
    for (is_enabled, revision, status) in [(true, 4, 412), (false, 5, 200)] {
        node.asked()
            .await
            .answer(200, &server(is_enabled, revision));
        let put = node.asked().await;
        assert_eq!(
            put.body,
            json!({"groups": [], "max_jobs": 3, "enabled": is_enabled, "revision": revision})
        );
        let answer = match status {
            200 => server(false, 6),
            _ => json!({"code": "revision_conflict", "title": "", "status": 412, "detail": ""}),
        };
        put.answer(status, &answer);
    }
    let registered = soon("an answer", registering).await.expect("no panic");
    assert!(!registered.expect("it is registered").enabled);
}

#[tokio::test]
async fn an_unknown_server_is_told() {
    let mut bench = Bench::start().await;
    let problem = json!({"code": "unknown_server", "detail": "there is no server s1"});
    bench.held().await.answer(404, &problem);
    let result = bench.finished().await;
    assert!(matches!(result, Err(WorkerError::Refused(_))), "{result:?}");
}

/// Held, it would tell for a third of a lease only that nothing is to be done.
#[tokio::test]
async fn after_a_failed_poll_the_next_is_answered_at_once() {
    let mut bench = Bench::start().await;
    let nothing = answer_with_lease(100_000, LONG_MS, &json!({}));
    bench.held().await.answer(200, &nothing);
    let held = bench.held().await;
    assert_ne!(held.body["wait_ms"], 0);
    held.hang_up();
    let short = bench.held().await;
    assert_eq!(short.body["wait_ms"], 0);
    short.answer(200, &nothing);
    assert_ne!(bench.held().await.body["wait_ms"], 0);
}

#[tokio::test]
async fn the_lease_counts_from_the_last_answered_poll_and_at_its_end_all_is_killed() {
    const LEASE: Duration = Duration::from_secs(100);
    /// How late an answer comes. By more than a test waits: counted from it, the end would be missed.
    const LATE: Duration = Duration::from_secs(40);
    let short = |fields: &Value| answer_with_lease(100_000, LONG_MS, fields);
    let mut bench = Bench::start().await;
    let launches = json!({"launches": [offer("ends", 1), offer("obeys", 1), offer("hangs", 1)]});
    bench.held().await.answer(200, &short(&launches));
    let active = ["ends", "hangs", "obeys"].map(|job| accepted(job, 1, "active"));
    let active = json!({"started": active});
    bench.report().await.answer(200, &short(&active));
    let mut running = HashMap::new();
    for _ in 0..3 {
        let executing = bench.running().await;
        running.insert(executing.run.offer.job.clone(), executing);
    }
    let mut take = |job| running.remove(job).expect("it runs");
    let (ends, mut obeys, mut hangs) = (take("ends"), take("obeys"), take("hangs"));

    // Renewed, it outlasts its length.
    for _ in 0..4 {
        skip(LEASE * 3 / 10).await;
        bench.held().await.answer(200, &short(&json!({})));
    }
    // The last answer is late, and no further poll is answered.
    let late = bench.held().await;
    skip(LATE).await;
    late.answer(200, &short(&json!({})));
    let _unanswered = bench.held().await;
    skip(LEASE - LATE - 2 * KILL_MARGIN).await;
    // Whoever reports an end has seen what time it is.
    ends.end.send(exit(0)).expect("it runs");
    let report = bench.report().await;
    let early = timeout(Duration::ZERO, obeys.run.stop.requested()).await;
    assert!(early.is_err(), "not before the renewed lease ends");
    report.hang_up();

    skip(KILL_MARGIN * 5 / 4).await;
    for executing in [&mut obeys, &mut hangs] {
        let told = soon("a stop", executing.run.stop.requested()).await;
        assert_eq!(told, Stop::LeaseExpired);
        assert!(!told.has_grace());
    }
    obeys.end.send(exit(137)).expect("it runs");
    // Who does not obey is dropped at the end of the lease.
    assert!(!hangs.end.is_closed(), "not before");
    skip(KILL_MARGIN).await;
    soon("the executor is dropped", hangs.end.closed()).await;

    // The ends are told to whoever answers next.
    let ends = json!([
        {"job": "ends", "attempt": 1, "code": 0},
        {"job": "hangs", "attempt": 1, "code": CODE_KILLED,
            "description": "the executor was dropped at the end of the lease"},
        {"job": "obeys", "attempt": 1, "code": 137},
    ]);
    let told = async {
        loop {
            let report = bench.report().await;
            let completed = report.body["completed"].clone();
            if completed.as_array().map(Vec::len) == ends.as_array().map(Vec::len) {
                return completed;
            }
            report.hang_up();
        }
    };
    assert_eq!(soon("all ends", told).await, ends);
}

const IN_ORDER: Departure = Departure {
    stopped: 0,
    unreported: 0,
};

#[tokio::test]
async fn a_worker_that_drains_finishes_what_it_has_and_leaves() {
    let mut bench = Bench::start_with(Some(Duration::MAX)).await;
    let executing = bench.run_one("j").await;
    // The confirmation of `k` is on its way when the order comes: it may be accepted.
    bench
        .held()
        .await
        .answer(200, &answer(&json!({"launches": [offer("k", 1)]})));
    let report = bench.report().await;
    assert_eq!(report.body["started"], json!([attempt("k", 1)]));
    // What is offered while it is on its way is not confirmed yet.
    bench
        .held()
        .await
        .answer(200, &answer(&json!({"launches": [offer("l", 1)]})));
    let held = bench.held().await;
    let three = json!([attempt("j", 1), attempt("k", 1), attempt("l", 1)]);
    assert_eq!(held.body["holds"], three);
    bench.handle.drain();
    held.answer(200, &answer(&json!({"launches": [offer("m", 1)]})));
    let held = bench.held().await;
    assert_eq!(held.body["draining"], true);
    let two = json!([attempt("j", 1), attempt("k", 1)]);
    assert_eq!(held.body["holds"], two, "nothing that is not confirmed");
    report.answer(
        200,
        &answer(&json!({"started": [accepted("k", 1, "active")]})),
    );
    bench.told().await;
    let confirmed = bench.running().await;
    assert_eq!(confirmed.run.offer.job, "k");
    for (executing, job) in [(executing, "j"), (confirmed, "k")] {
        executing.end.send(exit(0)).expect("it runs");
        bench.report().await.answer(
            200,
            &answer(&json!({"completed": [accepted(job, 1, "complete")]})),
        );
    }
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("in order"), IN_ORDER);
}

#[tokio::test]
async fn a_worker_that_has_nothing_leaves_at_once() {
    let mut bench = Bench::start().await;
    bench.held().await.answer(200, &answer(&json!({})));
    bench.handle.drain();
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("in order"), IN_ORDER);
}

#[tokio::test]
async fn a_handle_tells_when_the_lease_ends_and_who_was_told_to_end() {
    let mut bench = Bench::start().await;
    let mut other = bench.handle.clone();
    bench.held().await.answer(200, &answer(&json!({})));
    let LeaseEnd { kills, ends } = soon("a lease", other.lease_renewed()).await;
    assert_eq!(ends - kills, KILL_MARGIN);
    assert!(ends <= Instant::now() + Duration::from_millis(LONG_MS));
    let executing = bench.run_one("j").await;
    assert!(executing.run.lease_ends() >= ends, "a run has the worker's");
    executing.end.send(exit(0)).expect("it runs");
    let ended = json!({"completed": [accepted("j", 1, "complete")]});
    bench.report().await.answer(200, &answer(&ended));
    let early = timeout(Duration::ZERO, other.told_to_end()).await;
    assert!(early.is_err(), "nobody has told it");
    bench.handle.kill();
    // Less urgent, and so no news.
    bench.handle.drain();
    soon("an order", other.told_to_end()).await;
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("in order"), IN_ORDER);
}

/// Who writes an executor needs neither a cluster nor a worker to test it.
#[tokio::test]
async fn a_test_can_make_a_run() {
    async fn wait_to_stop(mut run: Run) -> Ending {
        let told = run.stop.requested().await;
        let left = run.lease_ends() - Instant::now();
        Ending {
            code: 1,
            description: Some(format!("{} {told:?} {}", run.offer.job, left.is_zero())),
        }
    }
    let (run, control) = Run::for_test(None);
    assert!(run.lease_ends() > Instant::now() + DEADLINE);
    control.set_lease_end(Instant::now());
    control.stop(Stop::LeaseExpired);
    let ending = soon("its end", wait_to_stop(run)).await;
    assert_eq!(
        ending.description.as_deref(),
        Some("test LeaseExpired true")
    );
}

#[tokio::test]
async fn the_cluster_can_ask_a_worker_to_drain() {
    let mut bench = Bench::start().await;
    let executing = bench.run_one("j").await;
    let asks = json!({"drain": true, "launches": [offer("k", 1)]});
    bench.held().await.answer(200, &answer(&asks));
    bench.told().await;
    executing.end.send(exit(0)).expect("it runs");
    bench.report().await.answer(
        200,
        &answer(&json!({"completed": [accepted("j", 1, "complete")]})),
    );
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("in order"), IN_ORDER);
}

#[tokio::test]
async fn a_drain_that_takes_too_long_stops_what_runs_and_reports_it() {
    let mut bench = Bench::start_with(Some(Duration::from_millis(50))).await;
    let mut executing = bench.run_one("j").await;
    bench.handle.drain();
    bench.told().await;
    let told = soon("a stop", executing.run.stop.requested()).await;
    assert_eq!(told, Stop::DrainEnded);
    assert!(told.has_grace());
    let stop_timeout = WorkerOptions::new("s1").stop_timeout;
    skip(stop_timeout.expect("a default")).await;
    let told = soon("a stop", executing.run.stop.requested()).await;
    assert_eq!(told, Stop::Shutdown);
    assert!(!told.has_grace());
    executing.end.send(exit(137)).expect("it runs");
    let report = bench.report().await;
    let end = json!([{"job": "j", "attempt": 1, "code": 137}]);
    assert_eq!(report.body["completed"], end);
    report.answer(
        200,
        &answer(&json!({"completed": [accepted("j", 1, "complete")]})),
    );
    bench.leave().await;
    let departure = bench.finished().await.expect("it was told to");
    let one_stopped = Departure {
        stopped: 1,
        unreported: 0,
    };
    assert_eq!(departure, one_stopped);
}

/// Else it would keep the worker, or the next attempt of its job, for ever.
#[tokio::test]
async fn an_executor_that_does_not_stop_when_it_must_is_dropped() {
    let mut bench = Bench::start().await;
    let mut stale = bench.run_one("j").await;
    let news = json!({"stop": [{"job": "j", "attempt": 1, "reason": "stale"}],
        "launches": [offer("j", 2)]});
    bench.held().await.answer(200, &answer(&news));
    let told = soon("a stop", stale.run.stop.requested()).await;
    assert_eq!(told, Stop::Stale);
    skip(STOP_TIME_MAX / 2).await;
    assert!(!stale.end.is_closed(), "it has a moment");
    skip(STOP_TIME_MAX / 2).await;
    let report = bench.report().await;
    assert_eq!(report.body["started"], json!([attempt("j", 2)]));
    let active = json!({"started": [accepted("j", 2, "active")]});
    report.answer(200, &answer(&active));

    let mut killed = bench.running().await;
    bench.handle.kill();
    let told = soon("a stop", killed.run.stop.requested()).await;
    assert_eq!(told, Stop::Shutdown);
    bench.told().await;
    skip(STOP_TIME_MAX).await;
    let report = bench.report().await;
    assert_eq!(report.body["completed"][0]["code"], CODE_KILLED);
    let ended = json!({"completed": [accepted("j", 2, "complete")]});
    report.answer(200, &answer(&ended));
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("told to").stopped, 1);
}

/// It is committed all the same, so its end is reported.
#[tokio::test]
async fn what_is_confirmed_while_all_is_killed_does_not_begin() {
    let mut bench = Bench::start().await;
    let launches = json!({"launches": [offer("j", 1)]});
    bench.held().await.answer(200, &answer(&launches));
    let report = bench.report().await;
    bench.handle.kill();
    let active = json!({"started": [accepted("j", 1, "active")]});
    report.answer(200, &answer(&active));
    bench.told().await;
    let report = bench.report().await;
    let why = "a stop was requested before the job began";
    let end = json!([{"job": "j", "attempt": 1, "code": CODE_KILLED, "description": why}]);
    assert_eq!(report.body["completed"], end);
    assert!(bench.nothing_runs());
    let ended = json!({"completed": [accepted("j", 1, "complete")]});
    report.answer(200, &answer(&ended));
    bench.leave().await;
    assert_eq!(bench.finished().await.expect("told to").stopped, 1);
}

#[tokio::test]
async fn a_description_keeps_its_tail() {
    let mut bench = Bench::start().await;
    let executing = bench.run_one("j").await;
    let description = format!("{}the end", "é".repeat(5_000));
    let ending = Ending {
        code: 0,
        description: Some(description),
    };
    executing.end.send(ending).expect("it runs");
    let report = bench.report().await;
    let told = report.body["completed"][0]["description"]
        .as_str()
        .expect("text");
    assert!(told.len() <= 4_096 && told.len() > 4_000 && told.ends_with("éthe end"));
}

#[tokio::test]
async fn an_executor_that_panics_is_an_end() {
    for is_at_once in [true, false] {
        ends_by_panic(is_at_once).await;
    }
}

/// `is_at_once`: the function itself panics, before there is a future.
async fn ends_by_panic(is_at_once: bool) {
    let node = FakeNode::start().await;
    let client = Client::connect([&node.url]).expect("a URL");
    let options = WorkerOptions {
        incarnation: 7,
        ..WorkerOptions::new("s1")
    };
    let execute = move |run: Run| {
        assert!(!is_at_once, "a fault of the executor");
        async move {
            assert_ne!(run.offer.job, "j", "a fault of the executor");
            Ending::default()
        }
    };
    let worker = client.worker(options);
    let (_sender, runs) = mpsc::channel(RUNS_MAX);
    let mut bench = Bench {
        node,
        client,
        runs,
        handle: worker.handle(),
        worker: tokio::spawn(worker.run(execute)),
    };
    bench
        .held()
        .await
        .answer(200, &answer(&json!({"launches": [offer("j", 1)]})));
    let report = bench.report().await;
    report.answer(
        200,
        &answer(&json!({"started": [accepted("j", 1, "active")]})),
    );
    let report = bench.report().await;
    assert_eq!(
        report.body["completed"],
        json!([{"job": "j", "attempt": 1, "code": CODE_KILLED, "description": "the executor panicked"}])
    );
}
