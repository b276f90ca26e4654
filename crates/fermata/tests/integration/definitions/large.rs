//! Large, endless and very wrong input.

use std::fs::File;

use serde_json::json;

use super::{COMMANDS, apply};
use crate::harness::{Cluster, Node, capture};

#[test]
fn at_most_twenty_errors_are_printed() {
    let cluster = Cluster::start();
    let orphans: Vec<_> = (0..50)
        .map(|id| json!({"id": id.to_string(), "category": "no"}))
        .collect();
    for (text, code, errors) in [
        (json!(vec![1; 500_000]).to_string(), 2, 1),
        (json!(vec![1; 5_000]).to_string(), 2, 20),
        ("[1]\n".repeat(5_000), 2, 20),
        (json!(orphans).to_string(), 4, 20),
    ] {
        let file = cluster.file("file.json", &text);
        for command in COMMANDS {
            let output = cluster
                .run(&[command, &["-f", &file]].concat())
                .assert_exit(code, "");
            let lines = output
                .stderr
                .lines()
                .filter(|line| line.starts_with("error"));
            assert_eq!(lines.count(), errors, "{output:?}");
        }
    }
}

#[test]
fn oversized_files_are_refused_before_parsing() {
    let cluster = Cluster::start();
    for (name, start, item, count, limit) in [
        ("a.toml", "a = [", "1,", 10_000_000, "4 MiB for TOML"),
        ("b.toml", "a = [", "{},", 200_000, "200000 opening brackets"),
        ("c.yaml", "a: [", "1,", 5_000_000, "8 MiB for YAML"),
        ("d.json", "[", "1,", 4_000_000, "4000000 values"),
    ] {
        let text = format!("{start}{}1]", item.repeat(count));
        apply(&cluster, name, &text).assert_exit(2, limit);
    }
    let file = cluster.file("e.json", &format!("[{}1]", "1,".repeat(1_000_000)));
    cluster
        .run(&["event", "import", "--from", "xyops", "-f", &file])
        .assert_exit(2, "1000000 values");
}

#[test]
fn endless_input_is_refused() {
    let cluster = Cluster::start();
    for (line, limit) in [
        ("apply -f /dev/zero", "64 MiB"),
        ("apply -f -", "64 MiB"),
        ("event import --from xyops -f -", "64 MiB"),
        ("serve --check --config /dev/zero", "256 KiB"),
        ("job submit --params @/dev/zero", "1 MiB"),
        ("job submit --params -", "1 MiB"),
        ("job list --api-key-file /dev/zero", "1024"),
    ] {
        let zeros = File::open("/dev/zero").unwrap();
        capture(cluster.client().args(line.split(' ')).stdin(zeros)).assert_exit(2, limit);
    }
}

#[test]
fn many_events_are_written_in_dependency_order_with_progress() {
    let cluster = Cluster::start();
    let workflow = json!({"id": "flow", "type": "workflow", "nodes": [{"id": "n", "event": "e0"}]});
    let events = (0..500).map(|id| json!({"id": format!("e{id}"), "category": "c"}));
    let events: Vec<_> = [workflow].into_iter().chain(events).collect();
    let file = json!({"events": events, "categories": [{"id": "c"}]}).to_string();
    let output = apply(&cluster, "file", &file).assert_exit(0, "500 of 502 definitions done");
    let created: String = (0..500)
        .map(|id| format!("event e{id} created\n"))
        .collect();
    assert_eq!(
        output.stdout,
        format!("category c created\n{created}event flow created\n")
    );
    let again = apply(&cluster, "file", &file).assert_exit(0, "");
    assert_eq!(again.stdout.matches(" unchanged\n").count(), 502);
}

#[test]
fn a_failed_write_stops_the_rest_and_reports_what_was_stored() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--bootstrap", "--start-action-hosts", "allowed.invalid"];
    let node = Node::start(directory.path(), 1, &flags);
    let cluster = Cluster { directory, node };
    let bad = json!({"id": "bad", "on_start": {"url": "http://other.invalid/"}});
    let events = (0..99).map(|id| json!({"id": format!("e{id}")}));
    let events: Vec<_> = [bad].into_iter().chain(events).collect();
    let output = apply(&cluster, "file", &json!(events).to_string()).assert_exit(4, "event bad");
    let reported = output.stdout.lines().count();
    assert!(reported < 99, "{output:?}");
    let stored = cluster.json(&["event", "list"]);
    assert_eq!(stored["items"].as_array().unwrap().len(), reported);
}
