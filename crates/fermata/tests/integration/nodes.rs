//! Node startup, startup errors and shutdown.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::{Resource, Signal, getrlimit, setrlimit};
use serde_json::json;
use tempfile::TempDir;

use crate::harness::{Cluster, Node, capture, fermata, fermata_after, run, wait_for};

#[test]
fn acknowledged_writes_survive_a_restart() {
    let mut cluster = Cluster::start();
    let event = cluster.file("event.json", r#"{"id": "kept", "title": "Kept"}"#);
    cluster
        .run(&["event", "apply", "-f", &event])
        .assert_exit(0, "revision 1");
    cluster
        .run(&["audit"])
        .assert_exit(0, "anonymous@127.0.0.1");
    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(0);
    cluster.node.process.wait_for_log("stopped");
    assert!(!cluster.path("ready-1").exists());

    // The data directory takes precedence over the flags.
    cluster.node = Node::start(cluster.directory.path(), 1, &[]);
    cluster.run(&["event", "list"]).assert_exit(0, "Kept");
    let audit = cluster.json(&["audit"]);
    assert_eq!(audit["items"][0]["action"], "put_event", "{audit}");
    assert_eq!(audit["items"][0]["target"], "kept", "{audit}");
    cluster.node.process.signal(Signal::KILL);
    cluster.node.process.wait();
    cluster.node = Node::start(cluster.directory.path(), 1, &["--bootstrap"]);
    cluster.run(&["event", "list"]).assert_exit(0, "Kept");
}

#[test]
fn conflicting_directory_or_port_is_rejected() {
    let mut cluster = Cluster::start();
    let directory = cluster.path("node-1").display().to_string();
    let other = cluster.path("other").display().to_string();
    let (address, peer) = (cluster.node.address.clone(), cluster.node.peer.clone());
    let serve = |id: &str, data: &str, listen: &str, peer: &str, start: &[&str]| {
        let places = ["--listen", listen, "--peer-listen", peer];
        run(&[&["serve", "--id", id, "--data", data][..], &places, start].concat())
    };
    let any = "127.0.0.1:0";
    serve("1", &directory, any, any, &[]).assert_exit(2, "in use by another process");
    serve("2", &other, &address, any, &["--bootstrap"]).assert_exit(2, &address);
    serve("2", &other, any, &peer, &["--bootstrap"]).assert_exit(2, &peer);
    serve("2", &other, any, any, &[]).assert_exit(2, "use --bootstrap to create");
    let file = cluster.file("a-file", "");
    serve("2", &file, any, any, &["--bootstrap"]).assert_exit(2, "is not a directory");
    assert!(!cluster.path("other").exists());

    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(0);
    serve("2", &directory, any, any, &["--bootstrap"]).assert_exit(2, "node");
    cluster.node = Node::start(cluster.directory.path(), 1, &[]);
}

/// The fields that every node reports.
const NODE_FIELDS: [&str; 7] = [
    "time_zone",
    "tzdb",
    "term",
    "applied",
    "last_index",
    "clock_skew_ms",
    "version",
];

#[test]
fn leader_transfers_leadership_on_shutdown() {
    let mut cluster = Cluster::start();
    let [second, third] = cluster.add_voters();
    let status = wait_for("every node's status", || {
        let outcome = cluster.run(&["--output", "json", "cluster", "status"]);
        let status = (outcome.code == Some(0)).then(|| outcome.json())?;
        let nodes = status["nodes"].as_array().expect("nodes");
        // A status from before the node applied anything may be cached briefly.
        let is_complete =
            |node: &serde_json::Value| NODE_FIELDS.iter().all(|field| !node[field].is_null());
        let all_complete = nodes.iter().all(is_complete);
        all_complete.then_some(status)
    });
    assert_eq!(
        status["warnings"],
        serde_json::json!([]),
        "one machine, one zone"
    );
    cluster.run(&["cluster", "status"]).assert_exit(0, "TZDB");
    for node in ["2", "1"] {
        // Retried, since a busy machine may cause an election meanwhile.
        let outcome = wait_for("a transfer", || {
            let outcome = cluster.run(&["cluster", "transfer", "--to", node]);
            (outcome.code == Some(0)).then_some(outcome)
        });
        outcome.assert_exit(0, &format!("node {node} is the leader, quorum confirmed"));
    }
    cluster
        .run(&["cluster", "transfer", "--to", "9"])
        .assert_exit(3, "unknown_member");

    cluster.node.process.signal(Signal::TERM);
    cluster.node.process.assert_exit(0);
    cluster.node.process.wait_for_log("leadership transferred");
    let urls = format!("{},{},{}", cluster.node.url, second.url, third.url);
    let limit = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 1}]"#;
    let mut submit = fermata();
    submit.args(["job", "submit", "--url", &urls, "--limits", limit]);
    capture(&mut submit).assert_exit(0, "queued");
    let mut remove = fermata();
    remove.args(["cluster", "remove", "1", "--url", &urls]);
    let outcome = capture(&mut remove).assert_exit(0, "is the leader");
    assert!(!outcome.stdout.contains(&cluster.node.url), "{outcome:?}");
}

#[test]
fn status_shows_each_version_and_the_cluster_format() {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let cluster = Cluster::start();
    cluster.run(&["version"]).assert_exit(0, VERSION);
    let status = cluster.json(&["cluster", "status"]);
    let (node, format) = (&status["nodes"][0], status["format"].to_string());
    assert_eq!(node["version"], VERSION);
    // A new cluster starts on the newest format.
    assert_eq!(node["format_max"], status["format"]);

    let text = cluster.run(&["cluster", "status"]);
    let text = text.assert_exit(0, &format!("format {format}:")).stdout;
    let table: Vec<_> = text.lines().skip(2).collect();
    for (heading, expected) in [("VERSION", VERSION), ("MAX FORMAT", &format)] {
        let column = table[0].find(heading).expect(heading);
        assert_eq!(
            table[1][column..].split(' ').next(),
            Some(expected),
            "{text}"
        );
    }
}

#[test]
fn dev_runs_a_node_and_a_worker() {
    let directory = tempfile::tempdir().expect("a directory");
    let ready = directory.path().join("ready");
    let mut command = fermata();
    command
        .args([
            "dev",
            "--listen",
            "127.0.0.1:0",
            "--peer-listen",
            "127.0.0.1:0",
        ])
        .arg("--ready-file")
        .arg(&ready);
    let mut dev = crate::harness::Process::start(&mut command, directory.path().join("log"));
    dev.wait_for_log("worker started");
    let addresses = std::fs::read_to_string(&ready).expect("a ready file");
    let addresses: serde_json::Value = serde_json::from_str(&addresses).expect("JSON");
    let url = addresses["client_url"].as_str().expect("a URL");
    let submit = [
        "job", "submit", "--url", url, "--id", "echo", "--params", "[1, 2]",
    ];
    run(&[&submit[..], &["--wait", "end"]].concat()).assert_exit(0, "code 0");
    run(&["job", "show", "echo", "--url", url]).assert_exit(0, "description\n  [1, 2]\n");
    dev.signal(Signal::INT);
    dev.assert_exit(0);
}

/// Idle connections must not use up the file descriptors that the log needs.
#[test]
fn idle_connections_do_not_exhaust_file_descriptors() {
    let directory = TempDir::new().expect("a directory");
    raise_own_open_file_limit();
    let limited = fermata_after("ulimit -n 1024");
    let mut node = Node::start_from(limited, directory.path(), 1, &["--bootstrap"]);
    node.process.wait_for_log("reducing the connection limit");
    let client = TcpStream::connect(&node.address).expect("a connection");
    let address = node.address.parse().expect("an address");
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(3)).ok();
    let _idle: Vec<_> = (0..700).map_while(connect).collect();
    let get = |path: &str| {
        let stream = TcpStream::connect(&node.address).expect("a connection");
        write!(&stream, "GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n").expect("a write");
        BufReader::new(stream)
    };
    let mut waiting = get("/v1/stats");
    assert_eq!(status(&mut get("/livez")), 200);
    let _more: Vec<_> = (0..500).map_while(connect).collect();
    assert_eq!(status(&mut waiting), 503);

    // Enough data to fill more than one log segment.
    let params = "x".repeat(60_000);
    let job = json!({"params": params, "limits": [{"type": "queue", "amount": 1_000}]});
    let body = json!({"jobs": vec![job; 30]}).to_string();
    let mut responses = BufReader::new(client.try_clone().expect("a second handle"));
    for _ in 0..12 {
        let length = body.len();
        write!(&client, "POST /v1/jobs HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}")
            .expect("a write");
        assert_eq!(status(&mut responses), 200, "{}", node.process.log());
    }
    let log = std::fs::read_dir(directory.path().join("node-1/log")).expect("a log");
    let is_log = |name: &std::ffi::OsStr| name.as_encoded_bytes().ends_with(b".wal");
    let files = log.filter(|file| is_log(&file.as_ref().expect("a file").file_name()));
    assert!(files.count() > 1, "the log has a second segment");
    node.process.signal(Signal::TERM);
    node.process.assert_exit(0);

    let mut too_limited = fermata_after("ulimit -n 1000");
    too_limited.args(["serve", "--id", "1", "--listen", "127.0.0.1:0"]);
    let serve = too_limited
        .arg("--data")
        .arg(directory.path().join("node-1"));
    capture(serve).assert_exit(2, "open file limit is 1000, but a node needs 1024");
}

/// Tests share this process, so the idle connections must leave descriptors for the others.
fn raise_own_open_file_limit() {
    const NEEDED: u64 = 4_096;
    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.map_or(NEEDED, |maximum| maximum.min(NEEDED));
    limit.current = limit.current.map(|current| current.max(wanted));
    setrlimit(Resource::Nofile, limit).expect("a soft limit within the hard limit");
}

/// Reads the next response completely and returns its status.
fn status(responses: &mut impl BufRead) -> u16 {
    let (mut status, mut length) = (0, 0);
    for line in responses.by_ref().lines() {
        let line = line.expect("a response");
        if let Some(rest) = line.strip_prefix("HTTP/1.1 ") {
            status = rest[..3].parse().expect("a status");
        } else if let Some(bytes) = line.strip_prefix("content-length: ") {
            length = bytes.parse().expect("a length");
        } else if line.is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    responses.read_exact(&mut body).expect("a body");
    status
}
