//! The copy of the audit log in a node's log, and the warning about `--auth optional`.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{Node, Outcome, capture, fermata, wait_for};

const ADMIN: &str = "s3cr3t-bootstrap-key-for-the-audit-tests";

fn start(directory: &Path, id: u64, flags: &[&str]) -> Node {
    let mut command = fermata();
    command
        .env("FERMATA_BOOTSTRAP_KEY", ADMIN)
        .env("FERMATA_LOG_FORMAT", "json");
    Node::start_from(command, directory, id, flags)
}

fn run(node: &Node, line: &str) -> Outcome {
    let mut command = fermata();
    command
        .env("FERMATA_API_KEY", ADMIN)
        .env("FERMATA_URL", &node.url);
    capture(command.args(line.split(' ')))
}

fn records(node: &Node) -> Vec<Value> {
    let log = node.process.log();
    let lines = log
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let records = lines.filter(|line| line["target"] == "fermata::audit");
    records
        .map(|line| line.get("fields").unwrap_or(&line).clone())
        .collect()
}

#[test]
fn node_logs_each_record_once_and_without_values() {
    let directory = TempDir::new().unwrap();
    let flags = ["--bootstrap", "--auth", "optional"];
    for (number, event) in [(1, "one"), (2, "two")] {
        let node = start(directory.path(), 1, &flags);
        let file = directory.path().join("event.json");
        let action = json!({"url": "http://hooks.example/?s3cr3t", "headers": {"x": "s3cr3t"}});
        let definitions = json!({"events": [{"id": event, "on_start": action}]});
        std::fs::write(&file, definitions.to_string()).unwrap();
        run(&node, &format!("apply -f {}", file.display())).assert_exit(0, "");
        node.process.wait_for_log("audit record");
        let records = records(&node);
        let fields = ["number", "actor", "action", "object"].map(|name| &records[0][name]);
        assert_eq!(
            json!(fields),
            json!([number, "bootstrap@127.0.0.1", "put_event", event])
        );
        assert!(records.len() == 1 && !node.process.log().contains("s3cr3t"));
    }
}

#[test]
fn health_and_status_name_a_node_left_optional() {
    let directory = TempDir::new().unwrap();
    let first = start(directory.path(), 1, &["--bootstrap"]);
    let _second = start(
        directory.path(),
        2,
        &["--join", &first.peer, "--auth", "optional"],
    );
    for line in ["cluster health --strict", "cluster status"] {
        wait_for(line, || {
            let outcome = run(&first, line);
            let is_named = outcome
                .stdout
                .contains("warning: node 2 runs with --auth optional");
            (is_named && outcome.code == Some(0)).then_some(())
        });
    }
}
