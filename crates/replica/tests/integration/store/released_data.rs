//! Checks that apply to the data directory of every release.

use super::snapshots::{apply, build, digest, start};
use super::{append, copy_directory, entries, id, run};
use fermata_pool::command::{Command, Entry};
use fermata_pool::snapshot::Row;
use fermata_replica::format::encode_entry;
use fermata_replica::format::snapshot::{RowReader, encode_row};
use fermata_replica::raft::{LogEntry, Payload, Proposal};
use fermata_replica::store::{Owner, Store, inspect};
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use std::collections::BTreeSet;
use std::path::Path;
use tempfile::TempDir;

/// Copies a release's data directory, because opening it writes to it.
pub(super) fn copy_release(version: &str) -> TempDir {
    let fixture = format!("tests/fixtures/release-{version}/data");
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture);
    let directory = TempDir::new().unwrap();
    copy_directory(&fixture, directory.path());
    directory
}

/// Opens a copy under its own identity, since a released binary chooses the cluster id at random.
pub(super) fn open_release(directory: &Path) -> Store {
    let identity = Store::identity(directory).unwrap().unwrap();
    let (cluster, node) = (identity.cluster, identity.node);
    Store::open(directory, Owner { cluster, node }).unwrap()
}

/// The distinct variant indexes of some enum values.
pub(super) fn variants<T: serde::Serialize>(values: impl IntoIterator<Item = T>) -> BTreeSet<u32> {
    let index = |value| {
        let bytes = bincode::serialize(&value).unwrap();
        u32::from_le_bytes(*bytes.first_chunk().unwrap())
    };
    values.into_iter().map(index).collect()
}

fn snapshot_bytes(store: &mut Store) -> Vec<u8> {
    let current = run(store.machine.get_current_snapshot()).unwrap().unwrap();
    let bytes = run(current.snapshot.read(0, usize::MAX)).unwrap();
    assert_eq!(bytes.len() as u64, current.snapshot.bytes());
    bytes
}

/// Asserts that the snapshot's rows, and a new snapshot of the same state, encode to the released
/// bytes. Returns the variant indexes of the rows.
pub(super) fn reencode_snapshot(store: &mut Store) -> BTreeSet<u32> {
    let released = snapshot_bytes(store);
    let mut reader = RowReader::default();
    reader.push(&released);
    let rows: Vec<Row> = std::iter::from_fn(|| reader.next_row().unwrap()).collect();

    let mut encoded = Vec::new();
    for row in &rows {
        encode_row(row, &mut encoded).unwrap();
    }
    assert!(encoded == released, "the rows encode differently");
    build(&mut store.machine);
    assert!(
        snapshot_bytes(store) == released,
        "a new snapshot of the same state differs"
    );
    variants(&rows)
}

/// Asserts that every entry encodes to the released bytes. Returns the commands after the snapshot,
/// including wrapped ones.
pub(super) fn reencode_log(store: &mut Store) -> Vec<Command> {
    let (snapshot, _) = run(store.machine.applied_state()).unwrap();
    let mut commands = Vec::new();
    for stored in entries(&mut store.log) {
        let Payload::Normal(proposal) = stored.payload else {
            continue;
        };
        let entry = proposal.take_entry().unwrap();
        assert!(
            *encode_entry(&entry).unwrap() == **proposal.bytes(),
            "{entry:?}"
        );
        if Some(stored.log_id) <= snapshot {
            continue;
        }
        for mut command in entry.commands {
            commands.push(command.clone());
            while let Command::By { command: inner, .. } | Command::With { command: inner, .. } =
                command
            {
                command = *inner;
                commands.push(command.clone());
            }
        }
    }
    commands
}

/// Asserts that inspection finds an intact directory with this last index and digest.
pub(super) fn assert_inspection(directory: &Path, applied: u64, digest: u64) {
    let scratch = TempDir::new().unwrap();
    let found = run(inspect(directory, scratch.path())).unwrap();
    assert!(found.flaw.is_none(), "{:?}", found.flaw);
    assert_eq!(found.log.torn_bytes, 0);
    assert_eq!(found.state.applied, found.log.last);
    assert_eq!(found.state.applied.unwrap().index, applied);
    assert_eq!(found.state.digest, digest);
}

/// Applies commands after the released log, which ends at `applied`, and replaces the log with a
/// snapshot. Asserts that a restart reaches the same digest, and returns the restarted store.
pub(super) fn apply_and_restart(directory: &Path, applied: u64, commands: Vec<Command>) -> Store {
    let mut store = open_release(directory);
    start(&mut store);
    let (claim, stamp) = store
        .machine
        .shared()
        .read(|pool| (pool.claim(), pool.stamp()));
    let entry = Entry {
        claim,
        stamp,
        commands,
    };
    let last = id(claim.0, applied + 1);
    let entry = LogEntry::new(last, Payload::Normal(Proposal::new(entry).unwrap()));
    append(&mut store.log, vec![entry.clone()]);
    run(store.log.save_committed(Some(last))).unwrap();
    apply(&mut store.machine, vec![entry]);
    let before = digest(&store.machine);
    build(&mut store.machine);
    run(store.log.purge(last)).unwrap();
    run(store.log.flush()).unwrap();
    drop(store);

    let mut store = open_release(directory);
    start(&mut store);
    assert_eq!(digest(&store.machine), before);
    store
}
