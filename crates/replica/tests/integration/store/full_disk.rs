//! On a full disk, the append fails once and later writes are rejected. A restart with free space
//! recovers everything that was acknowledged.
//!
//! A child process with a file size limit simulates the full disk.

use super::{entries, id, open};
use fermata_pool::command::{Command as PoolCommand, Entry, Term};
use fermata_pool::time::Stamp;
use fermata_replica::raft::{LogEntry, Proposal, TypeConfig};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

const CHILD: &str = "FERMATA_FULL_DISK_CHILD";
const TEST: &str = "store::full_disk::failed_write_stops_log_and_keeps_acknowledged_entries";
/// More than the database needs, and less than a log file.
const LIMIT_KIB: usize = 8 << 10;

fn large_entry(index: u64) -> LogEntry {
    let proposal = Proposal::new(Entry {
        term: Term(1),
        stamp: Stamp::default(),
        commands: vec![PoolCommand::Cancel {
            job: "x".repeat(256 << 10).into(),
        }],
    })
    .unwrap();
    LogEntry::new(id(1, index), EntryPayload::Normal(proposal))
}

async fn child(directory: &Path) {
    let mut log = open(&directory.join("data")).log;
    let mut acknowledged = 0_u64;
    let failed = loop {
        let (sender, flushed) = TypeConfig::oneshot();
        let appended = log
            .append([large_entry(acknowledged)], IOFlushed::signal(sender))
            .await;
        appended.expect("the callback reports the first failure");
        match flushed.await.expect("the callback is called") {
            Ok(()) => acknowledged += 1,
            Err(error) => break error,
        }
        assert!(acknowledged < 1_000, "the limit is never reached");
    };
    assert!(failed.to_string().contains("File too large"), "{failed}");

    // After the first failure, neither votes nor entries are written. An append may still be
    // accepted while the writer exits, but is never acknowledged.
    let (sender, flushed) = TypeConfig::oneshot();
    let _ = log
        .append([large_entry(acknowledged + 1)], IOFlushed::signal(sender))
        .await;
    assert!(flushed.await.expect("the callback is called").is_err());
    let vote = fermata_replica::raft::Vote::new(5, 1);
    assert!(log.save_vote(&vote).await.is_err());
    std::fs::write(directory.join("acknowledged"), acknowledged.to_string()).unwrap();
}

#[test]
fn failed_write_stops_log_and_keeps_acknowledged_entries() {
    if let Some(directory) = std::env::var_os(CHILD) {
        return super::run(child(Path::new(&directory)));
    }
    let directory = TempDir::new().unwrap();
    let script = format!("trap '' XFSZ; ulimit -f {LIMIT_KIB}; exec \"$@\"");
    let output = Command::new("bash")
        .args(["-c", &script, "bash"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", TEST, "--test-threads", "1"])
        .env(CHILD, directory.path())
        .output()
        .expect("bash");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    let acknowledged: u64 = std::fs::read_to_string(directory.path().join("acknowledged"))
        .unwrap()
        .parse()
        .unwrap();
    assert!(acknowledged > 0);
    let mut log = open(&directory.path().join("data")).log;
    let found = entries(&mut log);
    assert!(
        found.len() as u64 >= acknowledged,
        "{} entries",
        found.len()
    );
    for (index, found) in found.iter().enumerate() {
        assert!(*found == large_entry(index as u64), "entry {index} differs");
    }
}
