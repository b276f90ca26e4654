//! Raft conformance and crash recovery of the store.

mod conformance;
mod corruption;
mod crash_recovery;
mod data_dir;
#[cfg(target_os = "linux")]
mod disk_images;
mod encoding;
mod format_2;
mod format_2_keys;
mod format_2_quotas;
mod format_3;
mod format_3_jobs;
mod format_3_keys;
mod format_3_quotas;
mod format_3_senders;
mod format_3_takes;
mod format_3_usage;
mod format_3_workers;
mod format_4;
mod format_5;
mod format_5_batches;
mod format_5_parents;
mod format_5_vendors;
mod format_6;
mod format_7_ledger;
mod format_7_nesting;
mod format_7_replacements;
mod format_7_triggers;
mod format_7_workflows;
mod format_8_children;
mod format_8_tenants;
mod format_8_workers;
mod format_9_children;
mod format_9_tasks;
mod format_9_workers;
mod frozen_fixtures;
mod fsync;
mod full_disk;
mod inspection;
mod log;
mod partial_snapshot;
mod power_cut;
mod release_0_1;
mod release_0_2;
mod release_0_3;
mod release_0_4;
mod release_0_5;
mod release_0_6;
mod release_0_7;
mod release_0_8;
mod released_backups;
mod released_data;
mod snapshots;
mod state_dir;

use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::raft::{LogEntry, LogId, Node, Proposal, Vote};
use fermata_replica::store::{LogStore, Owner, Store};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const OWNER: Owner = Owner {
    cluster: 0x00c1_0573,
    node: 1,
};

fn open(directory: &Path) -> Store {
    Store::open(directory, OWNER).expect("the directory opens")
}

/// Blocks on a future.
fn run<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime")
        .block_on(future)
}

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

/// An entry whose payload contains its term and index.
fn entry(term: u64, index: u64) -> LogEntry {
    let job = format!("job-{term}-{index}").into();
    let proposal = Proposal::new(Entry {
        term: Term(term),
        stamp: Stamp::utc(Instant::from_us(1_000_000 + index as i64)),
        commands: vec![Command::Cancel { job }],
    })
    .expect("a small entry");
    LogEntry::new(id(term, index), EntryPayload::Normal(proposal))
}

fn membership(term: u64, index: u64, nodes: &[u64]) -> LogEntry {
    let members: BTreeMap<u64, Node> = nodes
        .iter()
        .map(|&node| {
            let peer = format!("peer-{node}:7000");
            let client_url = format!("http://client-{node}:8000");
            (node, Node { peer, client_url })
        })
        .collect();
    let voters = vec![nodes.iter().copied().collect()];
    let membership = openraft::Membership::new(voters, members).expect("every voter is a member");
    LogEntry::new(id(term, index), EntryPayload::Membership(membership))
}

fn append(log: &mut LogStore, entries: Vec<LogEntry>) {
    run(log.blocking_append(entries)).expect("the append is durable");
}

fn save_vote(log: &mut LogStore, vote: Vote) {
    run(log.save_vote(&vote)).expect("the vote is durable");
}

fn entries(log: &mut LogStore) -> Vec<LogEntry> {
    run(log.try_get_log_entries(..)).expect("the log is readable")
}

/// The only file of a small log.
fn wal_file(directory: &Path) -> PathBuf {
    let mut files: Vec<PathBuf> = std::fs::read_dir(directory.join("log"))
        .expect("the log directory")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    assert_eq!(files.len(), 1, "a small log has one file: {files:?}");
    files.remove(0)
}

/// Copies a data directory as a crash would leave it.
fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).expect("a copy");
        }
    }
}
