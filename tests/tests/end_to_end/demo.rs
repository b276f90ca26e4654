//! `fermata demo` passes its own audit and cleans up.

use std::path::Path;
use std::time::Duration;

use fermata_e2e::{DEADLINE, Process, Slot, binary, wait_for};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::process::Command;

/// Three times the advertised duration.
const DEMO_DEADLINE: Duration = Duration::from_secs(120);

fn start(directory: &Path) -> Process {
    let mut command = Command::new(binary());
    command.args(["demo", "--output", "json"]);
    command.env("TMPDIR", directory);
    Process::start("demo", command, directory)
}

/// The first output line of the given kind, if any.
fn find_line(output: &str, what: &str) -> Option<Value> {
    let lines = output
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    lines.into_iter().find(|line: &Value| line["what"] == *what)
}

/// The number of subdirectories, all of which the demo must remove.
fn count_directories(directory: &Path) -> usize {
    let entries = std::fs::read_dir(directory).expect("a directory");
    entries
        .filter(|entry| entry.as_ref().is_ok_and(|entry| entry.path().is_dir()))
        .count()
}

#[tokio::test]
async fn demo_passes_its_audit() {
    let _slot = Slot::shared().await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let exit = start(directory.path()).wait_for_exit(DEMO_DEADLINE).await;
    println!("{}", exit.output);
    assert!(exit.status.success(), "{}: {}", exit.status, exit.output);
    for what in [
        "killed",
        "new_leader",
        "refunded",
        "restarted",
        "restarted_from_sled",
        "handed_over",
        "done",
    ] {
        assert!(
            find_line(&exit.output, what).is_some(),
            "{what}: {}",
            exit.output
        );
    }
    let audit = find_line(&exit.output, "audit").expect("an audit");
    let report = &audit["report"];
    assert_eq!(report["holds"], true, "{report}");
    assert_eq!(report["ends"], report["accepted"], "{report}");
    assert_eq!(report["in_window_max"], 30, "the rate was reached");
    assert_eq!(report["at_once_max"], 5, "the amount was reached");
    for count in ["count_before", "count_after", "count_after_restart"] {
        assert_eq!(audit["recovery"][count], 3, "{audit}");
    }
    assert_eq!(count_directories(directory.path()), 0);
}

#[tokio::test]
async fn interrupted_demo_cleans_up() {
    let _slot = Slot::shared().await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let demo = start(directory.path());
    let started = wait_for("the demo has started", DEADLINE, async || {
        find_line(&demo.output(), "on_stage")
    })
    .await;
    assert_eq!(count_directories(directory.path()), 1);
    let exit = demo.stop(DEADLINE).await;
    assert_eq!(exit.status.code(), Some(1), "{}", exit.output);
    assert_eq!(count_directories(directory.path()), 0);
    for url in started["nodes"].as_array().expect("the nodes") {
        let address = url.as_str().and_then(|url| url.strip_prefix("http://"));
        let connection = TcpStream::connect(address.expect("an address")).await;
        assert!(connection.is_err(), "{url} still listens");
    }
}
