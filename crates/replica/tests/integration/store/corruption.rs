//! Torn writes are repaired. Other corruption is rejected with the file's name.

use super::{
    OWNER, append, copy_directory, entries, entry, membership, open, run, save_vote, wal_file,
};
use fermata_replica::ReplicaError;
use fermata_replica::raft::{LogEntry, Vote};
use fermata_replica::store::Store;
use openraft::storage::RaftLogReader;
use std::path::Path;
use tempfile::TempDir;

/// The acknowledged state at a given file length.
pub(super) struct Acknowledged {
    length: usize,
    pub(super) entries: Vec<LogEntry>,
    pub(super) vote: Option<Vote>,
}

/// Writes a small log with every kind of record. Returns each acknowledged state.
pub(super) fn small_log(directory: &Path) -> Vec<Acknowledged> {
    let mut log = open(directory).log;
    let mut acknowledged = Vec::new();
    let mut record = |log: &mut _| {
        acknowledged.push(Acknowledged {
            length: std::fs::metadata(wal_file(directory)).unwrap().len() as usize,
            entries: entries(log),
            vote: run(log.read_vote()).unwrap(),
        });
    };
    record(&mut log);
    save_vote(&mut log, Vote::new(1, 1));
    record(&mut log);
    append(&mut log, vec![membership(1, 0, &[1, 2, 3])]);
    record(&mut log);
    append(&mut log, vec![entry(1, 1), entry(1, 2)]);
    record(&mut log);
    run(openraft::storage::RaftLogStorage::save_committed(
        &mut log,
        Some(super::id(1, 1)),
    ))
    .unwrap();
    run(openraft::storage::RaftLogStorage::truncate_after(
        &mut log,
        Some(super::id(1, 1)),
    ))
    .unwrap();
    append(&mut log, vec![entry(2, 2)]);
    record(&mut log);
    save_vote(&mut log, Vote::new_committed(3, 2));
    record(&mut log);
    acknowledged
}

#[test]
fn torn_tail_loses_no_acknowledged_write() {
    let origin = TempDir::new().unwrap();
    let acknowledged = small_log(origin.path());
    let file = wal_file(origin.path());
    let bytes = std::fs::read(&file).unwrap();
    let header_bytes = acknowledged[0].length;
    let path = file.strip_prefix(origin.path()).unwrap();
    for length in (header_bytes..=bytes.len()).rev() {
        let directory = TempDir::new().unwrap();
        copy_directory(origin.path(), directory.path());
        std::fs::write(directory.path().join(path), &bytes[..length]).unwrap();
        let mut log = Store::open(directory.path(), OWNER)
            .unwrap_or_else(|error| panic!("cut to {length} bytes: {error}"))
            .log;
        let expected = acknowledged
            .iter()
            .rev()
            .find(|state| state.length <= length)
            .unwrap();
        let next = acknowledged.iter().find(|state| state.length > length);
        let found = entries(&mut log);
        let allowed = |state: &Acknowledged| found.starts_with(&state.entries);
        // Between two acknowledged states, some records of the later one may survive: an extra
        // entry, or a truncation without the following append.
        assert!(
            allowed(expected) || next.is_some_and(|next| next.entries.starts_with(&found)),
            "cut to {length} bytes: {found:?}"
        );
        let vote = run(log.read_vote()).unwrap();
        assert!(
            vote == expected.vote || next.is_some_and(|next| vote == next.vote),
            "cut to {length} bytes: {vote:?}"
        );
        // The repaired log accepts appends.
        let index = found.last().map_or(0, |entry| entry.log_id.index + 1);
        append(&mut log, vec![entry(9, index)]);
    }
}

/// Asserts that a copy of the directory fails to open when `file` holds `bytes`.
fn assert_rejected(origin: &Path, file: &Path, bytes: &[u8], what: &str) -> ReplicaError {
    let directory = TempDir::new().unwrap();
    copy_directory(origin, directory.path());
    let path = directory.path().join(file.strip_prefix(origin).unwrap());
    std::fs::write(&path, bytes).unwrap();
    let error = match Store::open(directory.path(), OWNER) {
        Err(error) => error,
        Ok(_) => panic!("{what}: the directory opens"),
    };
    assert_eq!(
        std::fs::read(&path).unwrap(),
        bytes,
        "{what}: a refused file was changed"
    );
    let file = match &error {
        ReplicaError::Damaged { file, .. } | ReplicaError::NotWhole { file, .. } => file.clone(),
        other => panic!("{what}: {other}"),
    };
    assert_eq!(file, path, "{what}: {error}");
    error
}

#[test]
fn corrupt_log_is_rejected() {
    let origin = TempDir::new().unwrap();
    small_log(origin.path());
    let file = wal_file(origin.path());
    let bytes = std::fs::read(&file).unwrap();
    for at in 0..bytes.len() {
        for mask in [0x01, 0x80, 0xff] {
            let mut bytes = bytes.clone();
            bytes[at] ^= mask;
            assert_rejected(origin.path(), &file, &bytes, &format!("byte {at} ^ {mask}"));
        }
    }
}

#[test]
fn truncated_log_header_is_rejected() {
    let origin = TempDir::new().unwrap();
    let acknowledged = small_log(origin.path());
    let file = wal_file(origin.path());
    let bytes = std::fs::read(&file).unwrap();
    for length in 0..acknowledged[0].length {
        assert_rejected(
            origin.path(),
            &file,
            &bytes[..length],
            &format!("cut to {length} bytes"),
        );
    }
}

#[test]
fn corrupt_identity_is_rejected() {
    let origin = TempDir::new().unwrap();
    drop(open(origin.path()));
    let file = origin.path().join("log/IDENTITY");
    let bytes = std::fs::read(&file).unwrap();
    for at in 0..bytes.len() {
        let mut bytes = bytes.clone();
        bytes[at] ^= 0x10;
        assert_rejected(origin.path(), &file, &bytes, &format!("byte {at}"));
    }
}

#[test]
fn trailing_zeros_count_as_torn_write() {
    let origin = TempDir::new().unwrap();
    let acknowledged = small_log(origin.path());
    let file = wal_file(origin.path());
    let mut bytes = std::fs::read(&file).unwrap();
    bytes.extend([0; 5_000]);
    std::fs::write(&file, &bytes).unwrap();
    let mut log = open(origin.path()).log;
    assert_eq!(entries(&mut log), acknowledged.last().unwrap().entries);
}
