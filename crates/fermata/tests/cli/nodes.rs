//! Node startup, startup errors and shutdown.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use tempfile::TempDir;

use crate::harness::{Cluster, Node, fermata, fermata_after, run, say, wait_for};

#[test]
fn what_was_answered_is_there_after_a_restart() {
    let mut cluster = Cluster::start();
    let event = cluster.file("event.json", r#"{"id": "kept", "title": "Kept"}"#);
    cluster
        .run(&["event", "apply", "-f", &event])
        .ends(0, "revision 1");
    cluster.run(&["audit"]).ends(0, "anonymous@127.0.0.1");
    cluster.node.running.signal(Signal::TERM);
    cluster.node.running.ends(0);
    cluster.node.running.logs("stopped");
    assert!(!cluster.path("ready-1").exists());

    // The data directory takes precedence over the flags.
    cluster.node = Node::start(cluster.folder.path(), 1, &[]);
    cluster.run(&["event", "list"]).ends(0, "Kept");
    let audit = cluster.json(&["audit"]);
    assert_eq!(audit["items"][0]["action"], "put_event", "{audit}");
    assert_eq!(audit["items"][0]["target"], "kept", "{audit}");
    cluster.node.running.signal(Signal::KILL);
    cluster.node.running.ended();
    cluster.node = Node::start(cluster.folder.path(), 1, &["--bootstrap"]);
    cluster.run(&["event", "list"]).ends(0, "Kept");
}

#[test]
fn what_is_anothers_is_left_alone() {
    let mut cluster = Cluster::start();
    let folder = cluster.path("node-1").display().to_string();
    let other = cluster.path("other").display().to_string();
    let (address, peer) = (cluster.node.address.clone(), cluster.node.peer.clone());
    let serve = |id: &str, data: &str, listen: &str, peer: &str, start: &[&str]| {
        let places = ["--listen", listen, "--peer-listen", peer];
        run(&[&["serve", "--id", id, "--data", data][..], &places, start].concat())
    };
    let any = "127.0.0.1:0";
    serve("1", &folder, any, any, &[]).ends(2, "in use by another process");
    serve("2", &other, &address, any, &["--bootstrap"]).ends(2, &address);
    serve("2", &other, any, &peer, &["--bootstrap"]).ends(2, &peer);
    serve("2", &other, any, any, &[]).ends(2, "use --bootstrap to create");
    let file = cluster.file("a-file", "");
    serve("2", &file, any, any, &["--bootstrap"]).ends(2, "is not a directory");
    assert!(!cluster.path("other").exists());

    cluster.node.running.signal(Signal::TERM);
    cluster.node.running.ends(0);
    serve("2", &folder, any, any, &["--bootstrap"]).ends(2, "node");
    cluster.node = Node::start(cluster.folder.path(), 1, &[]);
}

/// The fields that every node reports.
const TOLD: [&str; 7] = [
    "time_zone",
    "tzdb",
    "term",
    "applied",
    "last_index",
    "clock_skew_ms",
    "version",
];

#[test]
fn a_leader_that_is_told_to_end_hands_over() {
    let mut cluster = Cluster::start();
    let join = ["--join", &cluster.node.peer];
    let second = Node::start(cluster.folder.path(), 2, &join);
    let third = Node::start(cluster.folder.path(), 3, &join);
    wait_for("three voters", || {
        let said = cluster.run(&["--output", "json", "cluster", "status"]);
        let status = (said.code == Some(0)).then(|| said.json())?;
        let nodes = status["nodes"].as_array().expect("nodes");
        (nodes.iter().filter(|node| node["voter"] == true).count() == 3).then_some(())
    });
    let status = wait_for("every node's word", || {
        let said = cluster.run(&["--output", "json", "cluster", "status"]);
        let status = (said.code == Some(0)).then(|| said.json())?;
        let nodes = status["nodes"].as_array().expect("nodes");
        // A status from before the node applied anything may be cached briefly.
        let says_all = |node: &serde_json::Value| TOLD.iter().all(|field| !node[field].is_null());
        let all_say = nodes.iter().all(says_all);
        all_say.then_some(status)
    });
    assert_eq!(
        status["warnings"],
        serde_json::json!([]),
        "one machine, one zone"
    );
    cluster.run(&["cluster", "status"]).ends(0, "TZDB");
    for node in ["2", "1"] {
        // Repeated until the cluster does it: on a busy machine there may be elections meanwhile.
        let said = wait_for("a transfer", || {
            let said = cluster.run(&["cluster", "transfer", "--to", node]);
            (said.code == Some(0)).then_some(said)
        });
        said.ends(0, &format!("node {node} is the leader"));
    }
    cluster
        .run(&["cluster", "transfer", "--to", "9"])
        .ends(3, "unknown_member");

    cluster.node.running.signal(Signal::TERM);
    cluster.node.running.ends(0);
    cluster.node.running.logs("leadership transferred");
    let urls = format!("{},{},{}", cluster.node.url, second.url, third.url);
    let limit = r#"[{"type": "job", "amount": 1}, {"type": "queue", "amount": 1}]"#;
    let mut submit = fermata();
    submit.args(["job", "submit", "--url", &urls, "--limits", limit]);
    say(&mut submit).ends(0, "queued");
    let mut remove = fermata();
    remove.args(["cluster", "remove", "1", "--url", &urls]);
    let said = say(&mut remove).ends(0, "is the leader");
    assert!(!said.out.contains(&cluster.node.url), "{said:?}");
}

#[test]
fn dev_is_a_whole_system() {
    let folder = tempfile::tempdir().expect("a folder");
    let ready = folder.path().join("ready");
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
    let mut dev = crate::harness::Running::start(&mut command, folder.path().join("log"));
    dev.logs("worker started");
    let addresses = std::fs::read_to_string(&ready).expect("a ready file");
    let addresses: serde_json::Value = serde_json::from_str(&addresses).expect("JSON");
    let url = addresses["client_url"].as_str().expect("a URL");
    let submit = [
        "job", "submit", "--url", url, "--id", "echo", "--params", "[1, 2]",
    ];
    run(&[&submit[..], &["--wait", "end"]].concat()).ends(0, "code 0");
    run(&["job", "show", "echo", "--url", url]).ends(0, "description\n  [1, 2]\n");
    dev.signal(Signal::INT);
    dev.ends(0);
}

/// Idle connections must not use up the file descriptors that the log needs.
#[test]
fn connections_leave_a_node_the_files_that_it_needs() {
    let folder = TempDir::new().expect("a folder");
    let few = fermata_after("ulimit -n 1024");
    let mut node = Node::start_as(few, folder.path(), 1, &["--bootstrap"]);
    node.running.logs("reducing the connection limit");
    let client = TcpStream::connect(&node.address).expect("a connection");
    let address = node.address.parse().expect("an address");
    // Connecting fails once the listen backlog is full.
    let connect = |_| TcpStream::connect_timeout(&address, Duration::from_secs(3)).ok();
    let _idle: Vec<_> = (0..2_000).map_while(connect).collect();

    // More than one file of the log holds.
    let params = "x".repeat(60_000);
    let job = json!({"params": params, "limits": [{"type": "queue", "amount": 1_000}]});
    let body = json!({"jobs": vec![job; 30]}).to_string();
    let mut answers = BufReader::new(client.try_clone().expect("a second handle"));
    for _ in 0..12 {
        let length = body.len();
        write!(&client, "POST /v1/jobs HTTP/1.1\r\nhost: n\r\ncontent-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}")
            .expect("the node reads");
        assert_eq!(status(&mut answers), 200, "{}", node.running.log());
    }
    let log = std::fs::read_dir(folder.path().join("node-1/log")).expect("a log");
    let is_log = |name: &std::ffi::OsStr| name.as_encoded_bytes().ends_with(b".wal");
    let files = log.filter(|file| is_log(&file.as_ref().expect("a file").file_name()));
    assert!(files.count() > 1, "the log has begun another file");
    node.running.signal(Signal::TERM);
    node.running.ends(0);

    let mut too_few = fermata_after("ulimit -n 1000");
    too_few.args(["serve", "--id", "1", "--listen", "127.0.0.1:0"]);
    let serve = too_few.arg("--data").arg(folder.path().join("node-1"));
    say(serve).ends(2, "open file limit is 1000, but a node needs 1024");
}

/// Reads the next response completely and returns its status.
fn status(answers: &mut impl BufRead) -> u16 {
    let (mut status, mut length) = (0, 0);
    for line in answers.by_ref().lines() {
        let line = line.expect("an answer");
        if let Some(rest) = line.strip_prefix("HTTP/1.1 ") {
            status = rest[..3].parse().expect("a status");
        } else if let Some(bytes) = line.strip_prefix("content-length: ") {
            length = bytes.parse().expect("a length");
        } else if line.is_empty() {
            break;
        }
    }
    let mut body = vec![0; length];
    answers.read_exact(&mut body).expect("a body");
    status
}
