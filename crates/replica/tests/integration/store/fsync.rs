//! Checks with `strace` that writes are synced before they are acknowledged.
//!
//! The test reruns itself as a child, which marks each acknowledgement by writing to a file.

use super::snapshots::{apply, build, submission_entry};
use super::{append, entry, open, save_vote};
use fermata_replica::raft::Vote;
use std::collections::HashMap;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const CHILD: &str = "FERMATA_DURABLE_CHILD";
const TEST: &str = "store::fsync::writes_are_synced_before_acknowledgement";

fn child(directory: &Path) {
    let mut marks = std::fs::File::create(directory.join("marks")).unwrap();
    let mut mark = |what: &str| marks.write_all(what.as_bytes()).unwrap();
    let mut store = open(&directory.join("data"));
    mark("MADE");
    apply(
        &mut store.machine,
        (0..4)
            .map(|index| submission_entry(index, 20, 500))
            .collect(),
    );
    mark("BEGIN");
    build(&mut store.machine);
    mark("SNAPSHOT");
    let log = &mut store.log;
    save_vote(log, Vote::new(1, 1));
    mark("VOTED");
    for index in 0..5 {
        append(log, vec![entry(1, index)]);
        mark("APPENDED");
    }
}

/// A completed system call and its file.
#[derive(Debug)]
struct Syscall {
    name: String,
    file: String,
    text: String,
}

impl Syscall {
    fn succeeded(&self) -> bool {
        let text = self.text.strip_suffix(" (DELAYED)");
        text.is_some_and(|text| text.ends_with("= 0"))
    }
}

/// Parses strace's output into calls, in order of completion.
fn parse_trace(trace: &str) -> Vec<Syscall> {
    let mut unfinished: HashMap<&str, String> = HashMap::new();
    let mut calls = Vec::new();
    for line in trace.lines() {
        let Some((pid, text)) = line.split_once(' ') else {
            continue;
        };
        let text = text.trim_start();
        let text = if let Some(start) = text.strip_suffix(" <unfinished ...>") {
            unfinished.insert(pid, start.to_owned());
            continue;
        } else if text.starts_with("<... ") {
            let start = unfinished.remove(pid).unwrap_or_default();
            format!("{start} {text}")
        } else {
            text.to_owned()
        };
        let Some((name, rest)) = text.split_once('(') else {
            continue;
        };
        let file = match name {
            // strace -y shows a descriptor as 5</its/path>.
            "write" | "writev" | "pwrite64" | "fsync" | "fdatasync" => rest
                .split_once('<')
                .and_then(|(_, rest)| rest.split_once('>'))
                .map(|(file, _)| file.to_owned()),
            _ => Some(rest.to_owned()),
        };
        calls.push(Syscall {
            name: name.to_owned(),
            file: file.unwrap_or_default(),
            text,
        });
    }
    calls
}

#[test]
#[ignore = "needs strace"]
fn writes_are_synced_before_acknowledgement() {
    if let Some(directory) = std::env::var_os(CHILD) {
        return child(Path::new(&directory));
    }
    let directory = TempDir::new().unwrap();
    let trace = directory.path().join("trace");
    let status = Command::new("strace")
        .args(["-f", "-y", "-s", "16", "-o"])
        .arg(&trace)
        .args([
            "-e",
            "trace=write,writev,pwrite64,fsync,fdatasync,rename,renameat,renameat2",
        ])
        // Slow syncs expose a missing wait even on a fast disk.
        .args(["-e", "inject=fsync,fdatasync:delay_enter=50000"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", TEST, "--ignored", "--test-threads", "1"])
        .env(CHILD, directory.path())
        .status()
        .expect("this test needs strace: install the package of that name");
    assert!(status.success(), "the child failed: {status}");
    let calls = parse_trace(&std::fs::read_to_string(&trace).unwrap());

    assert_log_synced_before_marks(&calls);
    assert_order(
        &calls,
        "identity: write, sync, rename, sync the directory, return",
        &[
            &|call| call.name == "write" && call.file.ends_with("IDENTITY.partial"),
            &|call| call.name == "fsync" && call.file.ends_with("IDENTITY.partial"),
            &|call| call.name.starts_with("rename") && call.text.contains("IDENTITY.partial"),
            &|call| call.name == "fsync" && call.file.ends_with("/log"),
            &|call| call.text.contains("\"MADE\""),
        ],
    );
    let synced = |call: &Syscall, file: &str| {
        call.name == "fsync" && call.file.ends_with(file) && call.succeeded()
    };
    assert_order(
        &calls,
        "a snapshot: written, synced, renamed, the directory synced, then acknowledged",
        &[
            &|call| call.text.contains("\"BEGIN\""),
            &|call| call.name == "pwrite64" && call.file.ends_with(".draft/db"),
            &|call| synced(call, ".draft/db"),
            &|call| call.name.starts_with("rename") && call.text.contains("/state/db"),
            &|call| synced(call, "/state"),
            &|call| call.text.contains("\"SNAPSHOT\""),
        ],
    );
}

fn assert_log_synced_before_marks(calls: &[Syscall]) {
    let mut unsynced = 0;
    let mut written = 0;
    let mut marks = Vec::new();
    for call in calls {
        match call.name.as_str() {
            "write" | "writev" if call.file.ends_with(".wal") => {
                unsynced += 1;
                written += 1;
            }
            "fdatasync" if call.file.ends_with(".wal") => {
                assert!(call.succeeded(), "{}", call.text);
                unsynced = 0;
            }
            "write" if call.file.ends_with("/marks") => {
                let mark = call.text.split('"').nth(1).unwrap().to_owned();
                if mark == "VOTED" || mark == "APPENDED" {
                    assert!(written > 0, "{mark} without a write to the log");
                }
                assert_eq!(unsynced, 0, "{mark} before the log was synced");
                written = 0;
                marks.push(mark);
            }
            _ => {}
        }
    }
    let mut expected = vec!["MADE", "BEGIN", "SNAPSHOT", "VOTED"];
    expected.extend(["APPENDED"; 5]);
    assert_eq!(marks, expected);
}

/// Asserts that calls matching `steps` occur in this order.
fn assert_order(calls: &[Syscall], what: &str, steps: &[&dyn Fn(&Syscall) -> bool]) {
    let mut calls = calls.iter();
    for (number, step) in steps.iter().enumerate() {
        assert!(calls.any(step), "{what}: step {number} is missing or late");
    }
}
