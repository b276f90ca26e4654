//! Reports that cannot be written or are too large, and a proxy that rejects a worker's requests.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

use crate::harness::{Cluster, Process, capture, fermata, ok, wait_for, words};

const FERMATA: &str = env!("CARGO_BIN_EXE_fermata");
const EVENTS: &str = "
events:
  - id: flow
    type: workflow
    run: cluster
    nodes: [{id: first, event: e}, {id: second, event: child, after: [first]}]
  - {id: e}
  - {id: child}";
const TWO_RETRIES: &str = r#"--limits [{"type":"retry","amount":2,"duration":0}]"#;

fn cluster() -> Cluster {
    let cluster = Cluster::start();
    cluster.apply_yaml(EVENTS);
    cluster.file("children", r#"{"event": "child"}"#);
    cluster
}

/// A worker whose script runs in the cluster's directory, and finds the binary in `$0`.
fn worker(cluster: &Cluster, mut command: Command, script: &str) -> Process {
    command.current_dir(cluster.directory.path());
    cluster.worker_from(command, "w", &[], &["sh", "-c", script, FERMATA])
}

fn complete(cluster: &Cluster, id: &str, arguments: &str) -> Value {
    ok(cluster, &format!("job submit {arguments} --id {id}"), "");
    cluster.wait_for_state(id, "complete")
}

fn has(job: &Value, field: &str, text: &str) -> bool {
    job[field].as_str().is_some_and(|it| it.contains(text))
}

#[test]
fn worker_without_files_says_so_and_no_lost_report_passes_unnoticed() {
    let cluster = cluster();
    let mut command = fermata();
    command.env("TMPDIR", cluster.path("missing"));
    let script = r#"case $FERMATA_JOB/$FERMATA_ATTEMPT in
        spawn/1) cat children | "$0" report --spawn - ;;
        value/1) "$0" report --value 1 ;;
        throttled/1) "$0" report --throttled 1 ;;
        declined/*) "$0" report --no-retry && exit 3 ;;
        esac; true"#;
    let worker = worker(&cluster, command, script);
    worker.wait_for_log("cannot write reports");
    let job = complete(&cluster, "spawn", "e");
    assert!(
        job["code"] == 1 && has(&job, "error", "cannot write"),
        "{job}"
    );
    let job = complete(&cluster, "value", "e");
    assert!(has(&job, "value_error", "cannot write"), "{job}");
    assert_eq!(complete(&cluster, "throttled", "e")["throttles"], 1);
    let job = complete(&cluster, "declined", &format!("e {TWO_RETRIES}"));
    assert_eq!(json!([job["code"], job["attempt"]]), json!([3, 1]));
    assert_eq!(complete(&cluster, "run", "flow")["code"], 0);
}

#[test]
fn failed_call_is_noticed_after_one_that_succeeded() {
    let cluster = cluster();
    cluster.file("large", &json!("x".repeat(5_000)).to_string());
    // A size limit acts like a full disk, and its signal kills the call unless it is ignored.
    let script = r#"test $FERMATA_EVENT = child && exit
        "$0" report --value 1 --spawn children
        case $FERMATA_JOB in
        full-spawn) (trap '' XFSZ; ulimit -f 0; "$0" report --spawn children) ;;
        killed-spawn) (ulimit -c 0; ulimit -f 0; "$0" report --spawn children) ;;
        usage-spawn) "$0" report --spawn ;;
        removed-spawn) rm "$FERMATA_SPAWN" ;;
        full-value) (trap '' XFSZ; ulimit -f 1; "$0" report --value @large) ;;
        killed-value) mkfifo pipe; "$0" report --value @pipe & exec 3> pipe; kill -KILL $!; wait ;;
        usage-value) "$0" report --value {\"a\": 1} ;;
        repaired) "$0" report --value; "$0" report --value 2 ;;
        esac; true"#;
    let _worker = worker(&cluster, fermata(), script);
    for id in ["full-spawn", "killed-spawn", "usage-spawn", "removed-spawn"] {
        let job = complete(&cluster, id, "e");
        assert!(
            job["code"] == 1 && has(&job, "error", "cannot spawn"),
            "{job}"
        );
    }
    for (id, cause) in [
        ("full-value", "cannot write"),
        ("killed-value", "did not finish"),
        ("usage-value", "invalid arguments"),
    ] {
        let job = complete(&cluster, id, "e");
        assert!(
            job.get("value").is_none() && has(&job, "value_error", cause),
            "{job}"
        );
    }
    assert_eq!(complete(&cluster, "repaired", "e")["value"], 2);
}

#[test]
fn exec_notices_a_value_that_was_not_written() {
    let cluster = Cluster::start();
    let mut command = cluster.client();
    command.env("TMPDIR", cluster.path("missing"));
    let script = r#""$0" report --no-retry && ! "$0" report --value 1"#;
    command.args(words("exec --key k --max 1 -- sh -c"));
    capture(command.args([script, FERMATA])).assert_exit(0, "cannot write");
    let permits = cluster.json(&words("job list --pool cap:k"));
    let id = permits["items"][0]["id"].as_str().expect("a permit");
    assert!(has(
        &cluster.json(&["job", "show", id]),
        "value_error",
        "cannot write"
    ));
}

/// The most memory that a process has used.
fn peak_kib(pid: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak = peak.expect("a peak").trim().trim_end_matches(" kB");
    peak.parse().expect("a number")
}

#[test]
fn huge_files_take_little_memory_and_keep_their_decline_and_throttle() {
    let cluster = cluster();
    cluster.file("numbers", &"0,".repeat(15_000_000));
    let script = r#"cut -d ' ' -f 4 /proc/$PPID/stat > worker
        list() { printf '{"%s": [' $1; cat numbers; printf '0]%s}' "$2"; }
        case $FERMATA_JOB/$FERMATA_ATTEMPT in
        value/1) list value > "$FERMATA_REPORT"; list value > "$FERMATA_PROGRESS" ;;
        throttled/1) list throttled > "$FERMATA_REPORT" ;;
        declined/1) list value ', "retry": false' > "$FERMATA_REPORT"; exit 3 ;;
        spawn/1) list params > "$FERMATA_SPAWN" ;;
        esac"#;
    let worker = worker(&cluster, fermata(), script);
    complete(&cluster, "small", "e");
    let pid = fs::read_to_string(cluster.path("worker")).expect("the worker's id");
    let before_kib = peak_kib(pid.trim());
    let job = complete(&cluster, "value", "e");
    assert!(
        job["code"] == 0 && has(&job, "value_error", "the limit is"),
        "{job}"
    );
    worker.wait_for_log("ignoring an invalid report");
    assert_eq!(complete(&cluster, "throttled", "e")["throttles"], 1);
    let job = complete(&cluster, "declined", &format!("e {TWO_RETRIES}"));
    assert_eq!(json!([job["code"], job["attempt"]]), json!([3, 1]));
    assert!(has(&complete(&cluster, "spawn", "e"), "error", "at most"));
    let growth_kib = peak_kib(pid.trim()) - before_kib;
    assert!(growth_kib < 25 * 1024, "{growth_kib} KiB");
}

/// Starts a proxy that answers 429 to every other request of each kind that an attempt makes.
async fn start_proxy(node: String, counts: Arc<[AtomicUsize; 3]>) -> String {
    let client = Client::builder(TokioExecutor::new()).build_http::<Body>();
    let forward = move |mut request: Request| {
        let is_kind = |kind: &&str| request.uri().path().ends_with(kind);
        let kind = ["/children", "/steps", "/poll"].iter().position(is_kind);
        let count = kind.map(|kind| counts[kind].fetch_add(1, Ordering::Relaxed));
        *request.uri_mut() = format!("{node}{}", request.uri()).parse().expect("a URL");
        let client = client.clone();
        async move {
            if count.is_some_and(|count| count.is_multiple_of(2)) {
                return (StatusCode::TOO_MANY_REQUESTS, "slow down").into_response();
            }
            let Ok(mut response) = client.request(request).await else {
                return StatusCode::BAD_GATEWAY.into_response();
            };
            // These would lead the worker past the proxy.
            for name in ["fermata-leader", "fermata-members"] {
                response.headers_mut().remove(name);
            }
            response.map(Body::new)
        }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let router = axum::Router::new().fallback(forward);
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

#[test]
fn calls_of_an_attempt_outlast_a_proxy_that_answers_429() {
    let cluster = cluster();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let counts = Arc::<[AtomicUsize; 3]>::default();
    let proxy = runtime.block_on(start_proxy(cluster.node.url.clone(), Arc::clone(&counts)));
    let script = r#"test $FERMATA_EVENT = child || "$0" report --no-retry --spawn children"#;
    let mut command = fermata();
    command.current_dir(cluster.directory.path());
    command.args([
        "worker", "--server", "w", "--url", &proxy, "--", "sh", "-c", script, FERMATA,
    ]);
    let _worker = Process::start(&mut command, cluster.path("worker.log"));
    wait_for("the worker", || {
        (cluster.json(&words("workers list"))["items"][0]["online"] == true).then_some(())
    });
    assert_eq!(complete(&cluster, "run", "flow")["code"], 0);
    let [children, steps, _] = counts.each_ref().map(|it| it.load(Ordering::Relaxed));
    assert_eq!((children, steps), (4, 2));
}
