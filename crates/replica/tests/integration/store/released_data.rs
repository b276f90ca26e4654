//! Checks that apply to the data directory of every release.

use super::snapshots::{apply, build, digest, start};
use super::{append, copy_directory, entries, id, run};
use fermata_pool::ClusterState;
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

/// A fixture whose generator ran one scenario twice: before the snapshot with the prefix
/// `snapshot`, and after it with the prefix `log`.
pub(super) struct Release {
    pub(super) version: &'static str,
    pub(super) format: u32,
    /// From `inspect.json`, the released binary's report.
    pub(super) digest: u64,
    /// The last applied log index, from the same report.
    pub(super) applied: u64,
    /// Checks what the run with the given prefix left in the state.
    pub(super) assert_scenario: fn(&ClusterState, &str),
}

impl Release {
    pub(super) fn reencode_snapshot(&self) -> BTreeSet<u32> {
        let directory = copy_release(self.version);
        let mut store = open_release(directory.path());
        reencode_snapshot(&mut store)
    }

    pub(super) fn reencode_log(&self) -> Vec<Command> {
        let directory = copy_release(self.version);
        let mut store = open_release(directory.path());
        reencode_log(&mut store)
    }

    /// Asserts that the log replays to the released state. Returns what `read` finds before and
    /// after the replay, for values that the second run overwrites.
    pub(super) fn assert_replay<T>(&self, read: impl Fn(&ClusterState) -> T) -> [T; 2] {
        let directory = copy_release(self.version);
        let mut store = open_release(directory.path());
        let state = store.machine.shared();
        let before = state.read(|cluster_state| {
            (self.assert_scenario)(cluster_state, "snapshot");
            read(cluster_state)
        });
        start(&mut store);
        state.read(|cluster_state| {
            self.assert_both_runs(cluster_state);
            assert_eq!(
                (cluster_state.format(), cluster_state.digest()),
                (self.format, self.digest)
            );
            [before, read(cluster_state)]
        })
    }

    pub(super) fn assert_inspection(&self) {
        self.assert_inspection_ending_at(self.applied);
    }

    /// The log of a killed node can end after its stored commit index, where inspection stops applying.
    pub(super) fn assert_inspection_ending_at(&self, last: u64) {
        let directory = copy_release(self.version);
        assert_inspection(directory.path(), self.applied, last, self.digest);
    }

    /// Asserts that the state survives an upgrade to format `to`, a snapshot and a restart.
    pub(super) fn assert_upgrade(&self, to: u32) {
        let directory = copy_release(self.version);
        let raise = vec![Command::RaiseFormat { to }];
        let store = apply_and_restart(directory.path(), self.applied, raise);
        store.machine.shared().read(|state| {
            assert_eq!(state.format(), to);
            self.assert_both_runs(state);
        });
    }

    fn assert_both_runs(&self, state: &ClusterState) {
        (self.assert_scenario)(state, "snapshot");
        (self.assert_scenario)(state, "log");
    }
}

/// Copies a release's data directory, because opening it writes to it.
pub(super) fn copy_release(version: &str) -> TempDir {
    let fixture = format!("tests/fixtures/release-{version}/data");
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture);
    let directory = TempDir::new().unwrap();
    copy_directory(&fixture, directory.path());
    directory
}

/// Opens a copy under its own identity, since a released binary chooses the cluster id at random.
fn open_release(directory: &Path) -> Store {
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

/// Asserts that inspection finds an intact directory with this applied index, last index and digest.
pub(super) fn assert_inspection(directory: &Path, applied: u64, last: u64, digest: u64) {
    let scratch = TempDir::new().unwrap();
    let (found, ()) = run(inspect(directory, scratch.path(), |_| ())).unwrap();
    assert!(found.flaw.is_none(), "{:?}", found.flaw);
    assert_eq!(found.log.torn_bytes, 0);
    assert_eq!(found.log.last.unwrap().index, last);
    assert_eq!(found.state.applied.unwrap().index, applied);
    assert_eq!(found.state.digest, digest);
}

/// Commits what the released log has after `applied`, applies commands, and replaces the log with a
/// snapshot. Asserts that a restart reaches the same digest, and returns the restarted store.
pub(super) fn apply_and_restart(directory: &Path, applied: u64, commands: Vec<Command>) -> Store {
    let mut store = open_release(directory);
    start(&mut store);
    let mut tail = entries(&mut store.log);
    tail.retain(|entry| entry.log_id.index > applied);
    let next = applied + tail.len() as u64 + 1;
    apply(&mut store.machine, tail);
    let (term, stamp) = store
        .machine
        .shared()
        .read(|state| (state.term(), state.stamp()));
    let entry = Entry {
        term,
        stamp,
        commands,
    };
    let last = id(term.0, next);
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
