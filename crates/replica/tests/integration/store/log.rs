//! The log against a naive model, reopened after every operation.

use super::{append, entries, entry, id, membership, open, run, save_vote};
use fermata_pool::command::{Command, Entry, Term};
use fermata_pool::time::Stamp;
use fermata_replica::raft::{LogEntry, LogId, Proposal, Vote};
use fermata_replica::store::{LogStore, Store, log};
use futures_util::FutureExt;
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{LogState, RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::pin::pin;
use tempfile::TempDir;

/// The expected state of the log.
#[derive(Default)]
struct Model {
    vote: Option<Vote>,
    entries: Vec<LogEntry>,
    purged: Option<LogId>,
    committed: Option<LogId>,
}

impl Model {
    fn last(&self) -> Option<LogId> {
        self.entries
            .last()
            .map(|entry| entry.log_id)
            .or(self.purged)
    }

    fn next_index(&self) -> u64 {
        self.last().map_or(0, |last| last.index + 1)
    }

    fn term(&self) -> u64 {
        self.last().map_or(1, |last| *last.leader_id)
    }

    fn check(&self, log: &mut LogStore) {
        assert_eq!(run(log.read_vote()).unwrap(), self.vote);
        assert_eq!(run(log.read_committed()).unwrap(), self.committed);
        let state = LogState {
            last_purged_log_id: self.purged,
            last_log_id: self.last(),
        };
        assert_eq!(run(log.get_log_state()).unwrap(), state);
        assert_eq!(entries(log), self.entries);
    }

    /// Performs one random operation that Raft could issue in this state.
    fn step(&mut self, store: &mut Store, random: &mut StdRng) {
        let log = &mut store.log;
        match random.random_range(0..10) {
            0 => {
                let term = self.vote.map_or(1, |vote| vote.leader_id.term + 1);
                let vote = Vote::new(term, random.random_range(1..4));
                save_vote(log, vote);
                self.vote = Some(vote);
            }
            1 => {
                let Some(vote) = self.vote else { return };
                let vote = Vote::new_committed(vote.leader_id.term, vote.leader_id.voted_for);
                save_vote(log, vote);
                self.vote = Some(vote);
            }
            2 if !self.entries.is_empty() => {
                let first = self.entries[0].log_id.index;
                let from = self.committed.map_or(first, |id| (id.index + 1).max(first));
                let keep = random.random_range(from..=self.next_index()) - first;
                self.entries.truncate(keep as usize);
                run(log.truncate_after(self.last())).unwrap();
            }
            3 if !self.entries.is_empty() => {
                let at = random.random_range(0..self.entries.len());
                let id = self.entries[at].log_id;
                run(log.save_committed(Some(id))).unwrap();
                self.committed = self.committed.max(Some(id));
            }
            4 => {
                let Some(upto) = self.committed.filter(|&id| Some(id) > self.purged) else {
                    return;
                };
                // A log is purged only where a snapshot covers it.
                super::snapshots::start(store);
                super::snapshots::build(&mut store.machine);
                run(store.log.purge(upto)).unwrap();
                self.entries.retain(|entry| entry.log_id > upto);
                self.purged = Some(upto);
            }
            kind => {
                let term = self.term() + u64::from(random.random_bool(0.2));
                let first = self.next_index();
                let new: Vec<LogEntry> = (first..first + random.random_range(1..5))
                    .map(|index| match kind {
                        5 => membership(term, index, &[1, 2, index + 3]),
                        _ => entry(term, index),
                    })
                    .collect();
                append(log, new.clone());
                self.entries.extend(new);
            }
        }
    }
}

#[test]
fn log_matches_model_after_every_reopen() {
    let seed: u64 = std::env::var("FERMATA_SEED").map_or_else(
        |_| rand::random(),
        |seed| seed.parse().expect("FERMATA_SEED is a number"),
    );
    println!(
        "REPRODUCE WITH: FERMATA_SEED={seed} cargo test -p fermata-replica --test integration \
         log_matches_model"
    );
    let mut random = StdRng::seed_from_u64(seed);
    let directory = TempDir::new().unwrap();
    let mut model = Model::default();
    for _ in 0..120 {
        let mut store = open(directory.path());
        model.check(&mut store.log);
        model.step(&mut store, &mut random);
        model.check(&mut store.log);
    }
}

#[test]
fn empty_log_continues_after_purged_index() {
    let directory = TempDir::new().unwrap();
    let mut log = open(directory.path()).log;
    append(&mut log, vec![entry(1, 0)]);
    run(log.purge(id(3, 100))).unwrap();
    assert_eq!(
        run(log.get_log_state()).unwrap().last_log_id,
        Some(id(3, 100))
    );
    append(&mut log, vec![entry(3, 101)]);
    assert_eq!(entries(&mut log), vec![entry(3, 101)]);
}

/// A snapshot may replace the truncated entries, and openraft rejects a log that conflicts with it.
#[test]
fn truncation_survives_kill() {
    let (directory, killed) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut log = open(directory.path()).log;
    append(&mut log, (0..10).map(|index| entry(1, index)).collect());
    run(log.truncate_after(Some(id(1, 4)))).unwrap();
    super::copy_directory(directory.path(), killed.path());
    let mut left = open(killed.path()).log;
    assert_eq!(entries(&mut left).len(), 5);
}

#[test]
fn commit_index_beyond_log_is_ignored() {
    let directory = TempDir::new().unwrap();
    let mut log = open(directory.path()).log;
    append(&mut log, vec![entry(1, 0)]);
    run(log.save_committed(Some(id(1, 7)))).unwrap();
    assert_eq!(run(log.read_committed()).unwrap(), None);
}

#[test]
fn replication_read_is_bounded_and_never_empty() {
    let directory = TempDir::new().unwrap();
    let mut log = open(directory.path()).log;
    let bytes_max = log::READ_BYTES_MAX as usize;
    append(
        &mut log,
        vec![
            large_entry(0, bytes_max / 3),
            large_entry(1, bytes_max / 3),
            large_entry(2, bytes_max / 3),
            large_entry(3, bytes_max + 10),
            large_entry(4, 10),
        ],
    );
    let mut read = |from, to| -> Vec<u64> {
        run(log.limited_get_log_entries(from, to))
            .unwrap()
            .iter()
            .map(|entry| entry.log_id.index)
            .collect()
    };
    assert_eq!(read(0, 5), [0, 1], "a third would be beyond the bound");
    assert_eq!(read(2, 5), [2]);
    assert_eq!(read(3, 5), [3], "an entry beyond the bound comes alone");
    assert_eq!(read(4, 5), [4]);
    assert_eq!(read(0, 1), [0]);
}

fn large_entry(index: u64, bytes: usize) -> LogEntry {
    let proposal = Proposal::new(Entry {
        term: Term(1),
        stamp: Stamp::default(),
        commands: vec![Command::Cancel {
            job: "x".repeat(bytes).into(),
        }],
    });
    LogEntry::new(id(1, index), EntryPayload::Normal(proposal.unwrap()))
}

/// Beginning a file syncs the directory, which would stop Raft's thread if the disk hung just then.
#[test]
fn new_log_file_is_not_created_on_the_callers_thread() {
    let directory = TempDir::new().unwrap();
    let mut log = open(directory.path()).log;
    let files = || {
        let files = std::fs::read_dir(directory.path().join("log")).unwrap();
        let is_log = |path: &std::path::PathBuf| path.extension().is_some_and(|end| end == "wal");
        files
            .map(|file| file.unwrap().path())
            .filter(is_log)
            .count()
    };
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder
        .enable_time()
        .max_blocking_threads(1)
        .build()
        .unwrap();
    runtime.block_on(async {
        let (release, released) = tokio::sync::oneshot::channel::<()>();
        tokio::task::spawn_blocking(|| released.blocking_recv());
        let entries = (0..17).map(|index| large_entry(index, log::CHUNK_BYTES / 16));
        let mut appended = pin!(log.blocking_append(entries));
        assert!(appended.as_mut().now_or_never().is_none());
        assert_eq!(files(), 1, "the only other thread is busy");
        drop(release);
        appended.await.unwrap();
        assert_eq!(files(), 2);
    });
}

#[test]
fn purge_deletes_log_files() {
    let directory = TempDir::new().unwrap();
    let mut log = open(directory.path()).log;
    let per_entry = 64 << 10;
    let count = 3 * log::CHUNK_BYTES / per_entry;
    for index in 0..count as u64 {
        append(&mut log, vec![large_entry(index, per_entry)]);
    }
    let before = log.bytes_on_disk();
    assert!(before > 3 * log::CHUNK_BYTES as u64);
    // An evicted entry is read from its file.
    let first = run(log.try_get_log_entries(0..1)).unwrap();
    assert_eq!(first.len(), 1);
    run(log.purge(id(1, count as u64 - 1))).unwrap();
    run(log.flush()).unwrap();
    assert!(log.bytes_on_disk() <= log::CHUNK_BYTES as u64);
    drop(log);
    let bytes: u64 = std::fs::read_dir(directory.path().join("log"))
        .unwrap()
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!(bytes <= log::CHUNK_BYTES as u64, "{bytes} bytes are left");
}
