//! A power cut at any point leaves a store that opens with its last acknowledged snapshot, or a newer one.
//!
//! Each test reruns itself as a child, which `pause.c` stops before every write, sync, rename and
//! deletion. The test then opens an image of what a power cut would leave.

mod disk;

use self::disk::{Disk, LOSSES};
use super::released_data::copy_release;
use super::snapshots::{apply, build, digest, submission_entry};
use super::{OWNER, copy_directory, id, open, run};
use fermata_replica::format::log::MembershipRecord;
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::raft::{LogEntry, SnapshotMeta, StoredMembership};
use fermata_replica::store::{Owner, SnapshotReader, Store};
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

const CHILD: &str = "FERMATA_PAUSED_CHILD";
/// The last entry of the scenarios.
const LAST: u64 = 3;
const PIECE_BYTES: usize = 200_000;

/// The digest of each snapshot that may be found, by its last index.
type Digests = BTreeMap<Option<u64>, u64>;

/// Entry 2 fills several of sled's segments, so that it reuses some.
fn entry(index: u64) -> LogEntry {
    submission_entry(index, if index == 2 { 120 } else { 1 }, 9_000)
}

fn scenario_digests() -> Digests {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let mut digests = Digests::from([(None, digest(&store.machine))]);
    for index in 0..=LAST {
        apply(&mut store.machine, vec![entry(index)]);
        digests.insert(Some(index), digest(&store.machine));
    }
    digests
}

fn snapshot_index(store: &mut Store) -> Option<u64> {
    let (applied, _) = run(store.machine.applied_state()).unwrap();
    applied.map(|last| last.index)
}

fn owner_of(directory: &Path) -> Owner {
    let identity = Store::identity(directory).unwrap();
    identity.map_or(OWNER, |it| Owner {
        cluster: it.cluster,
        node: it.node,
    })
}

/// In the child, the directory whose `data` the test watches.
fn child_directory() -> Option<PathBuf> {
    std::env::var_os(CHILD).map(PathBuf::from)
}

/// Tells the test that a snapshot is durable, and purges the log as Raft then does.
fn acknowledge(store: &mut Store, index: u64) {
    println!("\nACKNOWLEDGED {index}");
    run(store.log.purge(id(1, index))).unwrap();
    run(store.log.flush()).unwrap();
}

/// Runs `test` as a child on `directory`, and checks an image at each of its pauses.
fn cut_everywhere(test: &str, directory: &Path, digests: &Digests, also: impl Fn(&mut Store)) {
    let seed = std::env::var("FERMATA_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    println!(
        "REPRODUCE WITH: FERMATA_SEED={seed} cargo test -p fermata-replica --test integration {test}"
    );
    let mut random = StdRng::seed_from_u64(seed);
    let data = directory.join("data");
    fs::create_dir_all(&data).unwrap();
    let (owner, mut disk) = (owner_of(&data), Disk::new(&data));
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("store::disk_images::{test}")])
        .args(["--test-threads", "1", "--nocapture"])
        .env(CHILD, directory)
        .env("LD_PRELOAD", compile_pause(directory))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("the test starts itself");
    let mut resume = child.stdin.take().unwrap();
    let (mut acknowledged, mut seen) = (None, BTreeSet::new());
    let mut is_newly_acknowledged = false;
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        if let Some(index) = line.strip_prefix("ACKNOWLEDGED ") {
            (acknowledged, is_newly_acknowledged) = (Some(index.parse().unwrap()), true);
        }
        let Some(synced) = line.strip_prefix("PAUSED ") else {
            continue;
        };
        disk.refresh();
        // Most is at stake just before a sync, and just after an acknowledgement.
        let losses = if std::mem::take(&mut is_newly_acknowledged) || synced != "0" {
            &LOSSES[..]
        } else {
            std::slice::from_ref(&LOSSES[random.random_range(0..LOSSES.len())])
        };
        for loss in losses {
            let image = disk.image(*loss, &mut random);
            if !seen.insert((image.checksum(), acknowledged)) {
                continue;
            }
            let (copy, files) = (TempDir::new().unwrap(), image.listing());
            image.write_to(copy.path());
            let mut store = Store::open(copy.path(), owner)
                .unwrap_or_else(|error| panic!("{error}\n{loss:?}: {files:?}"));
            let index = snapshot_index(&mut store);
            assert!(index >= acknowledged, "{index:?}, {loss:?}: {files:?}");
            let found = digest(&store.machine);
            assert_eq!(Some(&found), digests.get(&index), "{loss:?}: {files:?}");
            also(&mut store);
        }
        disk.record_sync(synced.parse().unwrap());
        resume.write_all(b"\n").unwrap();
    }
    assert!(child.wait().unwrap().success());
    println!("{} images", seen.len());
    assert!(seen.len() > 10, "the child was hardly paused");
}

fn compile_pause(directory: &Path) -> PathBuf {
    let (source, library) = (directory.join("pause.c"), directory.join("pause.so"));
    fs::write(&source, include_str!("pause.c")).unwrap();
    // Building fermata needs a C compiler too.
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]);
    let status = compiler.arg(&library).arg(source).status();
    assert!(status.expect("cc runs").success());
    library
}

#[test]
fn cut_during_initialization_snapshots_and_starts() {
    if let Some(directory) = child_directory() {
        for indexes in [0..=2, 3..=LAST] {
            let mut store = open(&directory.join("data"));
            apply(&mut store.machine, indexes.clone().map(entry).collect());
            build(&mut store.machine);
            acknowledge(&mut store, *indexes.end());
        }
        drop(open(&directory.join("data")));
        return;
    }
    let test = "cut_during_initialization_snapshots_and_starts";
    let directory = TempDir::new().unwrap();
    cut_everywhere(test, directory.path(), &scenario_digests(), |_| {});
}

/// Receives what the store lacks of the snapshot at [`LAST`]. Also returns how much it held.
fn receive(store: &Store, stream: &[u8]) -> (u64, SnapshotReader) {
    let outline = SnapshotOutline {
        last: Some(id(1, LAST).into()),
        membership_at: None,
        membership: MembershipRecord::from(StoredMembership::default().membership()),
        bytes: stream.len() as u64,
        checksum: crc32fast::hash(stream),
    };
    run(async {
        let mut writer = store.machine.recovery().resume(&outline).await.unwrap();
        let held = writer.bytes();
        for piece in stream[held as usize..].chunks(PIECE_BYTES) {
            writer.write(piece).await.unwrap();
        }
        let received = writer.finish().await.unwrap();
        assert_eq!(received.checksum(), outline.checksum);
        (held, received)
    })
}

#[test]
fn cut_during_transfer_and_installation() {
    if let Some(directory) = child_directory() {
        let mut store = open(&directory.join("data"));
        let (_, received) = receive(&store, &fs::read(directory.join("stream")).unwrap());
        let meta = SnapshotMeta {
            last_log_id: Some(id(1, LAST)),
            last_membership: StoredMembership::default(),
        };
        run(store.machine.install_snapshot(&meta, received)).unwrap();
        return acknowledge(&mut store, LAST);
    }
    let directory = TempDir::new().unwrap();
    let mut stream = Vec::new();
    for (name, last) in [("leader", LAST), ("data", 1)] {
        let mut store = open(&directory.path().join(name));
        apply(&mut store.machine, (0..=last).map(entry).collect());
        let (_, reader) = build(&mut store.machine);
        run(store.log.purge(id(1, last))).unwrap();
        run(store.log.flush()).unwrap();
        while (stream.len() as u64) < reader.bytes() {
            stream.extend(run(reader.read(stream.len() as u64, usize::MAX)).unwrap());
        }
    }
    fs::write(directory.path().join("stream"), &stream).unwrap();
    let resumed = std::cell::RefCell::new(BTreeSet::new());
    let test = "cut_during_transfer_and_installation";
    cut_everywhere(test, directory.path(), &scenario_digests(), |store| {
        if snapshot_index(store) < Some(LAST) {
            resumed.borrow_mut().insert(receive(store, &stream).0);
        }
    });
    assert!(resumed.borrow().len() > 3, "resumed at {resumed:?}");
}

#[test]
fn cut_during_migration() {
    if let Some(directory) = child_directory() {
        let data = directory.join("data");
        drop(Store::open(&data, owner_of(&data)).unwrap());
        return;
    }
    let (directory, released) = (TempDir::new().unwrap(), copy_release("0.8.0"));
    copy_directory(released.path(), &directory.path().join("data"));
    let mut store = Store::open(released.path(), owner_of(released.path())).unwrap();
    let index = snapshot_index(&mut store);
    assert!(index.is_some());
    let digests = Digests::from([(index, digest(&store.machine))]);
    cut_everywhere("cut_during_migration", directory.path(), &digests, |_| {});
}
