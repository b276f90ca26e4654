//! `state` holds one finished database, which nothing changes and only a newer one replaces.

use super::data_dir::contents;
use super::released_data::copy_release;
use super::snapshots::{apply, build, digest, submission_entry, transfer};
use super::{OWNER, copy_directory, id, open, run};
use fermata_replica::ReplicaError;
use fermata_replica::store::{Owner, Store};
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use tempfile::TempDir;

fn has_draft(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory.join("state")).unwrap();
    entries.any(|entry| entry.unwrap().path().extension() == Some("draft".as_ref()))
}

/// Asserts that a start, a transfer and a stop neither change nor replace the database.
fn assert_unchanged_by_use(directory: &Path, owner: Owner) {
    let state = directory.join("state");
    let (before, file) = (contents(&state), File::open(state.join("db")).unwrap());
    let mut store = Store::open(directory, owner).unwrap();
    let current = run(store.machine.get_current_snapshot()).unwrap();
    let reader = current.expect("a snapshot").snapshot;
    run(transfer(&reader, &store.machine, 1 << 20));
    drop((reader, store));
    assert!(contents(&state) == before, "the database has changed");
    assert_eq!(file.metadata().unwrap().nlink(), 1, "it was replaced");
}

#[test]
fn finished_database_never_changes() {
    let directory = TempDir::new().unwrap();
    for index in 0..12 {
        let mut store = open(directory.path());
        apply(&mut store.machine, vec![submission_entry(index, 20, 9_000)]);
        build(&mut store.machine);
        drop(store);
        assert_unchanged_by_use(directory.path(), OWNER);
    }
}

#[test]
fn released_database_is_migrated_once() {
    for minor in 1..=8 {
        let directory = copy_release(&format!("0.{minor}.0"));
        let identity = Store::identity(directory.path()).unwrap().unwrap();
        let (cluster, node) = (identity.cluster, identity.node);
        let owner = Owner { cluster, node };
        // A release that was killed while sled wrote its index.
        let torn = "state/snap.0000000001000000.generating";
        fs::write(directory.path().join(torn), b"torn").unwrap();
        drop(Store::open(directory.path(), owner).unwrap());
        assert_unchanged_by_use(directory.path(), owner);
    }
}

#[test]
fn replaced_snapshot_stays_readable_and_leaves_no_file() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    // Larger than sled's cache.
    let entries = (0..10).map(|index| submission_entry(index, 60, 9_000));
    apply(&mut store.machine, entries.collect());
    let (_, replaced) = build(&mut store.machine);
    apply(&mut store.machine, vec![submission_entry(10, 1, 1)]);
    let (_, newest) = build(&mut store.machine);

    let files = contents(&directory.path().join("state"));
    let stored = files.values().map(Vec::len).sum::<usize>() as u64;
    assert!(newest.bytes() > 4 << 20);
    // One snapshot takes about twice its size, depending on the timing of sled's threads.
    assert!(stored < 7 * newest.bytes() / 2, "{stored} bytes");
    run(transfer(&replaced, &store.machine, 1 << 20));
}

#[test]
fn build_that_ends_after_an_installation_keeps_the_newer_snapshot() {
    let (first, second) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let log = Vec::from_iter((0..6).map(|index| submission_entry(index, 20, 10)));
    let mut leader = open(first.path());
    apply(&mut leader.machine, log.clone());
    let (meta, reader) = build(&mut leader.machine);
    {
        let mut store = open(second.path());
        apply(&mut store.machine, log[..3].to_vec());
        let mut builder = run(store.machine.get_snapshot_builder());
        apply(&mut store.machine, log[3..].to_vec());
        let received = run(transfer(&reader, &store.machine, 1 << 16));
        run(store.machine.install_snapshot(&meta, received)).unwrap();
        run(store.log.purge(id(1, 5))).unwrap();
        let older = run(builder.build_snapshot()).unwrap();
        assert_eq!(older.meta.last_log_id, Some(id(1, 2)));
        run(transfer(&older.snapshot, &leader.machine, 1 << 16));
    }
    let restarted = open(second.path());
    assert_eq!(digest(&restarted.machine), digest(&leader.machine));
}

#[test]
fn abandoned_snapshot_is_deleted_at_once_or_by_the_next_start() {
    let (directory, killed) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let store = open(directory.path());
    let mut writer = run(store.machine.recovery().begin()).unwrap();
    run(writer.write(&vec![1; 1 << 20])).unwrap();
    copy_directory(directory.path(), killed.path());
    drop((writer, store));
    assert!(!has_draft(directory.path()));

    assert!(has_draft(killed.path()));
    let _store = open(killed.path());
    assert!(!has_draft(killed.path()));
}

/// sled would erase everything after the damage.
#[test]
fn damaged_database_is_rejected_unchanged() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let entries = (0..4).map(|index| submission_entry(index, 20, 9_000));
    apply(&mut store.machine, entries.collect());
    build(&mut store.machine);
    run(store.log.purge(id(1, 3))).unwrap();
    run(store.log.flush()).unwrap();
    drop(store);
    let state = directory.path().join("state");
    let mut bytes = fs::read(state.join("db")).unwrap();
    for byte in bytes.iter_mut().filter(|byte| **byte == b'x') {
        *byte = b'y';
    }
    fs::write(state.join("db"), bytes).unwrap();

    let before = contents(&state);
    let error = Store::open(directory.path(), OWNER).unwrap_err();
    assert!(error.to_string().contains("move `state`"), "{error}");
    assert!(contents(&state) == before, "the database has changed");
}

/// The kernel reports a failed sync only once, so a retry could falsely succeed.
#[test]
fn disk_failure_stops_all_writes() {
    let directory = TempDir::new().unwrap();
    let recovery = open(directory.path()).machine.recovery();
    let state = directory.path().join("state");
    fs::remove_dir_all(&state).unwrap();
    let failed = run(recovery.begin());
    assert!(matches!(failed, Err(ReplicaError::Io { .. })), "{failed:?}");
    fs::create_dir(&state).unwrap();
    assert!(matches!(run(recovery.begin()), Err(ReplicaError::Stopped)));
}
