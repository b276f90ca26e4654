//! The snapshot database shrinks with the state, while its snapshots stay in use.

use super::snapshots::{apply, build, digest, submission_entry};
use super::{copy_directory, open, run};
use fermata_replica::format::snapshot::CHUNK_BYTES;
use fermata_replica::store::Store;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const GARBAGE_BYTES: usize = 10 << 20;
const DEADLINE: Duration = Duration::from_secs(60);

/// The inode and length of the database file.
fn database_file(directory: &Path) -> (u64, u64) {
    let found = std::fs::metadata(directory.join("state/db")).unwrap();
    (found.ino(), found.len())
}

fn wait_until_replaced(directory: &Path, inode: u64, meanwhile: impl Fn()) {
    let begun = Instant::now();
    while database_file(directory).0 == inode {
        assert!(begun.elapsed() < DEADLINE, "the database is never replaced");
        meanwhile();
        run(async { tokio::time::sleep(Duration::from_millis(200)).await });
    }
}

/// Writes a stream that stays in the database until the result is dropped.
fn write_garbage(store: &Store) -> impl Sized + use<> {
    run(async {
        let mut writer = store.machine.recovery().begin().await.unwrap();
        for _ in 0..GARBAGE_BYTES >> 20 {
            writer.write(&vec![1; 1 << 20]).await.unwrap();
        }
        writer
    })
}

#[test]
fn readers_and_writers_outlive_a_compaction() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let garbage = write_garbage(&store);
    let entries = (0..4).map(|index| submission_entry(index, 20, 5_000));
    apply(&mut store.machine, entries.collect());
    let (_, superseded) = build(&mut store.machine);
    let sent = run(superseded.read(0, usize::MAX)).unwrap();
    apply(&mut store.machine, vec![submission_entry(4, 1, 1)]);
    build(&mut store.machine);
    let mut writer = run(store.machine.recovery().begin()).unwrap();
    run(writer.write(&sent[..3 * CHUNK_BYTES])).unwrap();

    let (original, bytes) = database_file(directory.path());
    assert!(bytes > GARBAGE_BYTES as u64);
    drop(garbage);
    wait_until_replaced(directory.path(), original, || {
        assert!(run(superseded.read(0, usize::MAX)).unwrap() == sent);
    });

    assert!(run(superseded.read(0, usize::MAX)).unwrap() == sent);
    assert!(database_file(directory.path()).1 < bytes / 3);
    assert!(!directory.path().join("state.partial").exists());
    run(writer.write(&sent[3 * CHUNK_BYTES..])).unwrap();
    let written = run(writer.finish()).unwrap();
    assert!(run(written.read(0, usize::MAX)).unwrap() == sent);

    let expected = digest(&store.machine);
    drop((store, superseded, written));
    assert_eq!(digest(&open(directory.path()).machine), expected);
}

#[test]
fn abandoned_snapshot_is_reclaimed_at_the_next_start() {
    let (directory, stopped) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut store = open(directory.path());
    let entries = (0..30).map(|index| submission_entry(index, 20, 5_000));
    apply(&mut store.machine, entries.collect());
    build(&mut store.machine);
    // Too little for the usual threshold.
    let abandoned = write_garbage(&store);
    copy_directory(directory.path(), stopped.path());
    drop((abandoned, store));

    let (original, bytes) = database_file(stopped.path());
    let _store = open(stopped.path());
    wait_until_replaced(stopped.path(), original, || {});
    assert!(database_file(stopped.path()).1 < bytes / 2);
}
