//! Drives a compaction step by step, with crashes, failures and writes in between.

use super::*;
use crate::format::log::MembershipRecord;
use crate::format::snapshot::{CHUNK_BYTES, Identity, Manifest};
use crate::format::wire::SnapshotOutline;
use crate::store::database::FOLDER;
use crate::store::{Owner, Store, inspection, rebuild};
use fermata_pool::ClusterState;
use std::fs::File;
use tempfile::TempDir;

/// More than one step of the copy.
const CHUNKS: u64 = COPY_CHUNKS_MAX as u64 + 3;

fn copy_of(directory: &Path) -> TempDir {
    let copy = TempDir::new().unwrap();
    inspection::copy(directory, copy.path()).unwrap();
    copy
}

/// The directory as a crash would leave it at each step of a compaction.
fn crash_states(directory: &Path) -> Vec<(&'static str, TempDir)> {
    let data_dir = directory.join(FOLDER);
    let database = Database::open(&data_dir).unwrap();
    let mut states = Vec::new();
    let mut crash = |step| states.push((step, copy_of(directory)));
    let mut replacement = Replacement::create(&data_dir).unwrap();
    crash("created");
    while replacement.copy_chunks(&database).unwrap() {
        crash("copying");
    }
    replacement.finish(&database).unwrap();
    crash("copied");
    database.close().unwrap();
    exchange(&data_dir).unwrap();
    crash("exchanged");
    fs::write(copy_path(&data_dir).join("db"), b"torn").unwrap();
    fs::remove_file(copy_path(&data_dir).join("conf")).unwrap();
    crash("deleting");
    states
}

async fn inspected(directory: &Path) -> inspection::Inspection {
    let scratch = TempDir::new().unwrap();
    let found = inspection::inspect(directory, scratch.path(), |_| ()).await;
    found.unwrap().0
}

#[tokio::test]
async fn released_directories_survive_a_crash_at_each_step() {
    for release in ["0.1.0", "0.2.0"] {
        let fixture = format!("tests/fixtures/release-{release}/data");
        let directory = copy_of(&Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture));
        let expected = inspected(directory.path()).await;
        let Identity { cluster, node, .. } = expected.identity;
        let snapshot_digest = |directory: &Path| {
            let store = Store::open(directory, Owner { cluster, node }).unwrap();
            store.machine.shared().read(ClusterState::digest)
        };
        let expected_snapshot = snapshot_digest(directory.path());

        for (step, crashed) in crash_states(directory.path()) {
            let found = inspected(crashed.path()).await;
            assert_eq!(found.state, expected.state, "{release} {step}");
            assert_eq!(found.snapshots, expected.snapshots, "{release} {step}");

            let survivor = copy_of(crashed.path());
            let rebuilt = Box::pin(rebuild::recover(survivor.path(), Some(0))).await;
            assert_eq!(rebuilt.unwrap().state, expected.state, "{release} {step}");

            assert_eq!(snapshot_digest(crashed.path()), expected_snapshot);
            assert!(!copy_path(&crashed.path().join(FOLDER)).exists());
        }
    }
}

fn stream(generation: u64, chunks: u64) -> Vec<u8> {
    let byte = |at: usize| (at % 251) as u8 ^ generation as u8;
    (0..chunks as usize * CHUNK_BYTES).map(byte).collect()
}

/// Appends the chunks `from..to` of a generation's [`stream`].
fn write(database: &mut Database, generation: u64, from: u64, to: u64) {
    let rest = &stream(generation, to)[from as usize * CHUNK_BYTES..];
    database.write(generation, from, rest).unwrap();
}

fn assert_holds(database: &Database, generation: u64, chunks: u64) {
    let expected = stream(generation, chunks);
    assert_eq!(database.held(generation).unwrap(), expected.len() as u64);
    assert!(database.read(generation, 0, expected.len()).unwrap() == expected);
}

fn complete(database: &mut Database, generation: u64) {
    let manifest = Manifest {
        last: None,
        membership_at: None,
        membership: MembershipRecord::default(),
        rows: 0,
        bytes: 0,
        checksum: 0,
    };
    database.complete(generation, &manifest).unwrap();
}

/// A database with one snapshot, generation 0, whose copy has just begun.
fn copying(directory: &Path) -> (Database, Compaction) {
    let data_dir = directory.join(FOLDER);
    let mut database = Database::open(&data_dir).unwrap();
    let generation = database.begin(None, &mut Vec::new()).unwrap();
    write(&mut database, generation, 0, CHUNKS);
    complete(&mut database, generation);
    let replacement = Replacement::create(&data_dir).unwrap();
    (database, Compaction::Copying(Box::new(replacement)))
}

#[test]
fn changes_during_the_copy_are_kept() {
    let directory = TempDir::new().unwrap();
    let (mut database, mut compaction) = copying(directory.path());
    let mut removals = Vec::new();
    let outline = SnapshotOutline {
        last: None,
        membership_at: None,
        membership: MembershipRecord::default(),
        bytes: 1 << 20,
        checksum: 7,
    };
    let arriving = Some(Box::new(outline.clone()));
    let received = database.begin(arriving, &mut removals).unwrap();
    let built = database.begin(None, &mut removals).unwrap();
    write(&mut database, received, 0, 2);
    write(&mut database, built, 0, 2);
    for _ in 0..4 {
        database = compaction.step(database, &mut removals).unwrap();
    }
    assert!(matches!(compaction, Compaction::Copying(_)));

    // Every chunk so far has been copied.
    write(&mut database, received, 2, 5);
    write(&mut database, built, 2, 3);
    complete(&mut database, built);
    database.remove(0).unwrap();
    while database.remove_step(0).unwrap() {}
    let empty = database.begin(None, &mut removals).unwrap();
    while matches!(compaction, Compaction::Copying(_)) {
        database = compaction.step(database, &mut removals).unwrap();
    }

    assert!(matches!(compaction, Compaction::Idle));
    assert_eq!(removals, [0]);
    assert_eq!(database.begin(None, &mut removals).unwrap(), empty + 1);
    assert_eq!(database.generations().unwrap(), [received, built]);
    assert_eq!(database.leftovers().unwrap(), [] as [u64; 0]);
    let mut database = Database::open(&database.close().unwrap()).unwrap();
    assert_eq!(database.arriving().unwrap().unwrap().outline, outline);
    assert_eq!(database.manifests.len(), 1);
    assert_holds(&database, received, 5);
    assert_holds(&database, built, 3);
}

#[test]
fn failed_write_to_the_copy_loses_nothing() {
    // Two steps copy chunks, and the third the records.
    for failing_step in 0..3 {
        let directory = TempDir::new().unwrap();
        let (mut database, mut compaction) = copying(directory.path());
        for _ in 0..failing_step {
            database = compaction.step(database, &mut Vec::new()).unwrap();
        }
        let Compaction::Copying(replacement) = &mut compaction else {
            panic!("the copy ended before step {failing_step}");
        };
        // Syncing /dev/null fails.
        replacement.copy.file = File::open("/dev/null").unwrap();
        database = compaction.step(database, &mut Vec::new()).unwrap();

        assert!(matches!(compaction, Compaction::Due(_)));
        assert!(!copy_path(&database.directory).exists());
        write(&mut database, 1, 0, CHUNKS);
        assert_holds(&database, 0, CHUNKS);
    }
}

#[test]
fn failed_exchange_keeps_the_original() {
    let directory = TempDir::new().unwrap();
    let (database, compaction) = copying(directory.path());
    drop(compaction);
    remove_copy(&database.directory).unwrap();
    let mut compaction = Compaction::Idle;
    assert_holds(&database.replace(&mut compaction).unwrap(), 0, CHUNKS);
    assert!(matches!(compaction, Compaction::Due(_)));
}

#[test]
fn unsupported_exchange_is_never_retried() {
    let directory = TempDir::new().unwrap();
    let database = Database::open(&directory.path().join(FOLDER)).unwrap();
    for cause in [Errno::INVAL, Errno::XDEV] {
        let mut compaction = Compaction::after_failed_exchange(cause);
        compaction.schedule();
        assert!(compaction.prepare(&database).unwrap().is_none());
        assert!(matches!(compaction, Compaction::Unsupported));
        assert_eq!(compaction.wait(Duration::ZERO), Duration::MAX);
    }
}

#[test]
fn copy_needs_free_space() {
    let directory = TempDir::new().unwrap();
    ensure_room(directory.path(), 0).unwrap();
    let error = ensure_room(directory.path(), u64::MAX).unwrap_err();
    assert!(error.to_string().contains("free space"), "{error}");
}
