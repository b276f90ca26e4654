//! The CLI against a newer server, played by a proxy.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use fermata_api::headers;

use crate::harness::{Cluster, Outcome, capture, fermata};

const EVENT: &str = r#"{"id": "e", "limits": [{"type": "job", "amount": 1, "rate": 9, "window": 60},
    {"type": "queue", "amount": 5}, {"type": "time", "duration": 600},
    {"type": "retry", "amount": 1, "duration": 1},
    {"type": "rate", "key": "r", "count": 9, "per_seconds": 60}]}"#;

/// Reads one HTTP message. Drops its length and the headers that would lead around the proxy.
pub(crate) fn receive(stream: &TcpStream) -> io::Result<(String, String)> {
    let mut reader = BufReader::new(stream);
    let (mut head, mut body, mut length) = (String::new(), String::new(), 0);
    loop {
        let line = reader
            .by_ref()
            .lines()
            .next()
            .ok_or(io::ErrorKind::UnexpectedEof)??;
        match line.split_once(": ") {
            Some(("content-length", value)) => length = value.parse().expect("a length"),
            Some((headers::LEADER | headers::MEMBERS | "connection", _)) => {}
            _ if line.is_empty() => break,
            _ => head += &format!("{line}\r\n"),
        }
    }
    reader.take(length).read_to_string(&mut body)?;
    Ok((head, body))
}

pub(crate) fn send(mut stream: &TcpStream, head: &str, body: &str) -> io::Result<()> {
    let length = body.len();
    let message = format!("{head}connection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(message.as_bytes())
}

pub(crate) fn exchange(address: &str, head: &str, body: &str) -> io::Result<(String, String)> {
    let node = TcpStream::connect(address)?;
    send(&node, head, body)?;
    receive(&node)
}

/// Starts a proxy that adds a field to every object and renames two enum values. Returns its URL.
fn newer_server(cluster: &Cluster) -> String {
    proxy(cluster, |body| {
        body.replace(r#"{""#, r#"{"novel":[1],""#)
            .replace(r#""type":"time""#, r#""type":"budget""#)
            .replace(r#""reason":"no_server""#, r#""reason":"no_region""#)
    })
}

/// Starts a proxy that rewrites the bodies of responses. Returns its URL.
pub(crate) fn proxy(cluster: &Cluster, rewrite: fn(&str) -> String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let address = cluster.node.address.clone();
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let address = address.clone();
            thread::spawn(move || {
                let (head, body) = receive(&client)?;
                let (head, body) = exchange(&address, &head, &body)?;
                send(&client, &head, &rewrite(&body))
            });
        }
    });
    url
}

pub(crate) fn run_at(url: &str, args: &[&str]) -> Outcome {
    capture(fermata().env("FERMATA_URL", url).args(args))
}

fn cluster_with_event() -> Cluster {
    let cluster = Cluster::start();
    let file = cluster.file("e.json", EVENT);
    cluster
        .run(&["event", "apply", "-f", &file])
        .assert_exit(0, "applied");
    cluster
}

#[test]
fn exec_and_a_worker_run_against_a_newer_server() {
    let cluster = cluster_with_event();
    let url = newer_server(&cluster);
    let exec = ["exec", "--key", "k", "--max", "1", "--", "echo", "it ran"];
    let outcome = run_at(&url, &exec).assert_exit(0, "it ran");
    assert_eq!(outcome.stderr, "");

    let _worker = cluster.worker("w", &["--url", &url], "cat");
    // The space after the brace keeps the proxy out of the parameters.
    let params = r#"{ "z":  1.50, "a": 2}"#;
    let submit = [
        "job", "submit", "e", "--id", "j", "--wait", "end", "--params", params,
    ];
    run_at(&url, &submit).assert_exit(0, "complete");
    assert_eq!(
        cluster.wait_for_state("j", "complete")["description"],
        params
    );
}

#[test]
fn violated_invariant_warns_without_failing_health() {
    // Storing the event waits for the first election, which `health` does not.
    let cluster = cluster_with_event();
    let url = proxy(&cluster, |body| {
        let with_violations = r#""invariant_violations":
            {"count": 1, "first_location": "a.rs:7", "detail": "at a.rs:7"}, "nodes":"#;
        body.replace(r#""nodes":"#, with_violations)
    });
    run_at(&url, &["cluster", "health", "--strict"]).assert_exit(0, "warning: at a.rs:7");
    run_at(&url, &["cluster", "status"]).assert_exit(0, "warning: at a.rs:7");
}

#[test]
fn a_dry_run_fails_for_an_unknown_abort_reason() {
    let cluster = Cluster::start();
    let without_queue = r#"[{"type": "job", "amount": 1}]"#;
    let submit = ["job", "submit", "--dry-run", "--limits", without_queue];
    run_at(&newer_server(&cluster), &submit).assert_exit(4, "no_region");
}

#[test]
fn event_with_unknown_data_is_shown_but_not_written_back() {
    let cluster = cluster_with_event();
    let url = newer_server(&cluster);
    let stored = cluster.json(&["event", "show", "e"]);
    let shown = run_at(&url, &["--output", "json", "event", "show", "e"]).assert_exit(0, "budget");
    let file = cluster.file("shown.json", &shown.stdout);
    let apply = ["event", "apply", "-f", &file];
    run_at(&url, &apply).assert_exit(2, "would erase data");
    assert_eq!(cluster.json(&["event", "show", "e"]), stored);
    cluster.run(&apply).assert_exit(0, "applied");
}
