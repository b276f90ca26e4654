//! Span export, and trace context from a caller's environment to a job's.

mod collector;

use std::net::TcpListener;
use std::process::Command;

use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;

use self::collector::{Collector, Span};
use crate::harness::{Cluster, Node, capture, fermata};

const CALLER: &str = "0123456789abcdef";
const SECRET: &str = "s3cr3t";
const PRINT_CONTEXT: &str = "echo ${TRACEPARENT-unset}";

fn traceparent(trace: u8) -> String {
    format!("00-{trace:032x}-{CALLER}-01")
}

fn exporting(url: &str, node: u64, delay_ms: &str) -> Command {
    let mut command = fermata();
    command
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", url)
        .env("OTEL_EXPORTER_OTLP_HEADERS", format!("x-token={SECRET}"))
        .env("OTEL_RESOURCE_ATTRIBUTES", format!("node={node}"))
        .env("OTEL_BSP_SCHEDULE_DELAY", delay_ms);
    command
}

fn bootstrap(command: Command, log: &str) -> Cluster {
    let directory = TempDir::new().expect("a directory");
    let node = Node::start_from(command, directory.path(), 1, &["--bootstrap", "--log", log]);
    Cluster { directory, node }
}

/// Runs a job under the rate `key`, and returns its output.
fn run_job(url: &str, key: &str, traceparent: &str) -> String {
    let limits = json!([
        {"type": "job", "amount": 9},
        {"type": "queue", "amount": 9},
        {"type": "rate", "key": key, "count": 7, "per_seconds": 60},
    ]);
    let output = capture(
        fermata()
            .envs([("FERMATA_URL", url), ("TRACEPARENT", traceparent)])
            .args(["--output", "json", "job", "submit", "--wait", "end"])
            .args(["--id", &format!("{SECRET}-{key}")])
            .args(["--params", &json!({"token": SECRET}).to_string()])
            .args(["--limits", &limits.to_string()]),
    );
    let job = output.assert_exit(0, "").json();
    job["description"].as_str().expect("output").to_owned()
}

/// Checks the chain from the caller to the job's command, and returns the rate check.
fn traced_job(collector: &Collector, url: &str, trace: u8) -> Span {
    let key = format!("key{trace}");
    let context = run_job(url, &key, &traceparent(trace));
    let mut span = collector.wait_for("the job's parent span", |span| {
        context == format!("00-{}-{}-01", span.trace, span.id)
    });
    if span.attributes["fermata.forwarded"] == true {
        span = collector.wait_for("the follower's span", |parent| parent.id == span.parent);
    }
    assert_eq!(span.name, "POST /v1/jobs");
    assert_eq!(
        format!("00-{}-{}-01", span.trace, span.parent),
        traceparent(trace)
    );
    assert_eq!(span.attributes["service.name"], "fermata");

    let check = collector.wait_for("the rate check", |span| {
        span.name == "rate_limit_check"
            && span.attributes["rate_limit.key"].to_string().contains(&key)
    });
    assert_eq!(check.attributes["rate_limit.outcome"], "acquired");
    assert_eq!(check.attributes["rate_limit.count"], 7);
    assert_eq!(context, format!("00-{}-{}-01", check.trace, check.parent));
    check
}

#[test]
fn spans_arrive_across_a_failover() {
    let collector = Collector::start();
    let command = |node| exporting(&collector.url, node, "50");
    let cluster = bootstrap(command(1), "off");
    let others = cluster.add_voters_from(command);
    let _worker = cluster.worker("w", &[], PRINT_CONTEXT);
    let nodes = [&cluster.node, &others[0], &others[1]];

    let before = traced_job(&collector, &nodes[1].url, 1);
    let leader = before.attributes["node"].as_str().expect("a node");
    let leader: usize = leader.parse().expect("an id");
    nodes[leader - 1].process.signal_now(Signal::KILL);
    let after = traced_job(&collector, &nodes[leader % 3].url, 2);
    assert_ne!(after.attributes["node"], before.attributes["node"]);
    for node in others {
        let log = node.process.log();
        assert!(
            log.contains("INFO") && !log.contains("rate_limit_check"),
            "{log}"
        );
        assert!(!log.contains("http.route"), "{log}");
    }
}

#[test]
fn shutdown_flushes_spans_without_secrets() {
    let collector = Collector::start();
    let mut cluster = bootstrap(exporting(&collector.url, 1, "3600000"), "debug");
    let _worker = cluster.worker("w", &[], PRINT_CONTEXT);
    run_job(&cluster.node.url, "k", "");
    cluster.json(&["job", "show", &format!("{SECRET}-k")]);
    let mut exec = cluster.client();
    exec.env("TRACEPARENT", traceparent(1));
    exec.args([
        "exec",
        "--key",
        "k",
        "--max",
        "1",
        "--",
        "sh",
        "-c",
        PRINT_CONTEXT,
    ]);
    capture(&mut exec).assert_exit(0, &traceparent(1));
    assert!(collector.requests().is_empty());

    cluster.node.process.signal_now(Signal::TERM);
    cluster.node.process.assert_exit(0);
    let spans = collector.spans();
    let of_exec: Vec<_> = spans.iter().filter(|span| span.parent == CALLER).collect();
    assert_eq!(of_exec.len(), 1, "{spans:?}");
    assert_eq!(of_exec[0].attributes["http.response.status_code"], 201);
    assert!(spans.iter().any(|span| span.name == "rate_limit_check"));
    for (headers, body) in collector.requests() {
        assert_eq!(headers["x-token"], SECRET);
        assert!(!String::from_utf8_lossy(&body).contains(SECRET));
    }
}

#[test]
fn a_hanging_collector_blocks_neither_jobs_nor_shutdown() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", silent.local_addr().expect("an address"));
    let mut command = exporting(&url, 1, "1");
    command.env("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000");
    command.env("OTEL_BSP_MAX_QUEUE_SIZE", "2");
    let mut cluster = bootstrap(command, "warn");
    let _worker = cluster.worker("w", &[], PRINT_CONTEXT);
    for key in ["a", "b", "c", "d"] {
        run_job(&cluster.node.url, key, "");
    }
    cluster.node.process.signal_now(Signal::TERM);
    cluster.node.process.assert_exit(0);
    cluster
        .node
        .process
        .wait_for_log("cannot export the remaining spans");
}

#[test]
fn job_gets_the_callers_context_without_export() {
    let cluster = Cluster::start();
    let mut worker = fermata();
    worker.env("TRACEPARENT", traceparent(9));
    let _worker = cluster.worker_from(worker, "w", &[], &["sh", "-c", PRINT_CONTEXT]);
    let url = &cluster.node.url;
    assert_eq!(run_job(url, "a", &traceparent(1)), traceparent(1));
    assert_eq!(run_job(url, "b", "not\nvalid"), "unset");
}

#[test]
fn an_invalid_variable_is_logged_and_the_node_starts() {
    let cluster = bootstrap(exporting("not a URL", 1, "50"), "warn");
    cluster
        .node
        .process
        .wait_for_log("invalid OTEL_EXPORTER_OTLP_ENDPOINT");
}

#[test]
fn variables_follow_the_specification() {
    let collector = Collector::start();
    let mut command = exporting(&collector.url, 1, "1");
    command.envs([
        ("OTEL_EXPORTER_OTLP_TRACES_HEADERS", ""),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "5s"),
        ("OTEL_RESOURCE_ATTRIBUTES", "a%3Db = caf%C3%A9%2C+1"),
        ("OTEL_TRACES_SAMPLER", "PARENTBASED_ALWAYS_OFF"),
    ]);
    let mut cluster = bootstrap(command, "warn");
    cluster.run_line("job list").assert_exit(0, "");
    let mut sampled = cluster.client();
    sampled.env("TRACEPARENT", traceparent(1));
    capture(sampled.args(["exec", "--key", "k", "--max", "1", "--", "true"])).assert_exit(0, "");
    let span = collector.wait_for("the launch", |span| span.name == "POST /v1/jobs");
    assert_eq!(span.attributes["a=b"], "café,+1");
    assert_eq!(collector.requests()[0].0["x-token"], SECRET);

    let node = &mut cluster.node.process;
    node.wait_for_log("ignoring OTEL_EXPORTER_OTLP_TIMEOUT");
    node.signal_now(Signal::TERM);
    node.assert_exit(0);
    assert!(collector.spans().iter().all(|it| it.trace == span.trace));
}
