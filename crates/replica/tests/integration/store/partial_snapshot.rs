//! A partial snapshot survives restarts, resumes only the same snapshot, and is dropped when it is
//! replaced or obsolete.

use super::snapshots::{apply, build, digest, submission_entry};
use super::{open, run};
use fermata_replica::ReplicaError;
use fermata_replica::format::log::MembershipRecord;
use fermata_replica::format::snapshot::{CHUNK_BYTES, STORED_CHUNK_BYTES_MAX};
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::raft::SnapshotMeta;
use fermata_replica::store::{Recovery, SnapshotReader, SnapshotWriter, Store};
use openraft::storage::RaftStateMachine;
use std::path::Path;
use tempfile::TempDir;

/// The size of each read and write.
const PIECE_BYTES: usize = 100_000;
/// The received part of the first transfer.
const CHUNKS: &str = "state/1.arriving/chunks";

/// The sender's description of a snapshot.
fn outline(meta: &SnapshotMeta, reader: &SnapshotReader) -> SnapshotOutline {
    let membership = &meta.last_membership;
    SnapshotOutline {
        last: meta.last_log_id.map(Into::into),
        membership_at: membership.log_id().map(Into::into),
        membership: MembershipRecord::from(membership.membership()),
        bytes: reader.bytes(),
        checksum: reader.checksum(),
    }
}

/// A store with a snapshot of many pieces.
fn sender(directory: &Path) -> (Store, SnapshotMeta, SnapshotReader) {
    let mut store = open(directory);
    let entries = (0..4).map(|index| submission_entry(index, 60, 9_000));
    apply(&mut store.machine, entries.collect());
    let (meta, reader) = build(&mut store.machine);
    assert!(reader.bytes() > 10 * PIECE_BYTES as u64);
    (store, meta, reader)
}

fn resume(recovery: &Recovery, outline: &SnapshotOutline) -> SnapshotWriter {
    run(recovery.resume(outline)).unwrap()
}

/// Copies `pieces` pieces, starting at the writer's offset.
fn send(writer: &mut SnapshotWriter, from: &SnapshotReader, pieces: usize) {
    run(async {
        for _ in 0..pieces {
            let piece = from.read(writer.bytes(), PIECE_BYTES).await.unwrap();
            writer.write(&piece).await.unwrap();
        }
    });
}

#[test]
fn partial_snapshot_survives_restart() {
    let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (leader, meta, reader) = sender(source.path());
    let outline = outline(&meta, &reader);
    let mut bytes = 0;
    let mut restarts = 0;
    while bytes < outline.bytes {
        let store = open(target.path());
        let mut writer = resume(&store.machine.recovery(), &outline);
        assert!(writer.bytes() <= bytes, "resumed beyond the bytes sent");
        assert!(
            writer.bytes() + CHUNK_BYTES as u64 > bytes,
            "a chunk at most is sent again"
        );
        send(&mut writer, &reader, 3);
        bytes = writer.bytes();
        restarts += 1;
    }
    assert!(restarts > 3);
    let mut store = open(target.path());
    let mut writer = resume(&store.machine.recovery(), &outline);
    send(&mut writer, &reader, 1);
    let arrived = run(writer.finish()).unwrap();
    assert_eq!(arrived.bytes(), outline.bytes);
    assert_eq!(arrived.checksum(), outline.checksum);
    run(store.machine.install_snapshot(&meta, arrived)).unwrap();
    assert_eq!(digest(&store.machine), digest(&leader.machine));

    // Once installed, it is no longer a partial snapshot.
    drop(store);
    let store = open(target.path());
    assert_eq!(digest(&store.machine), digest(&leader.machine));
    assert_eq!(resume(&store.machine.recovery(), &outline).bytes(), 0);
}

#[test]
fn different_snapshot_replaces_partial_one() {
    let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(source.path());
    let outline = outline(&meta, &reader);
    let others = [
        SnapshotOutline {
            checksum: !outline.checksum,
            ..outline.clone()
        },
        SnapshotOutline {
            bytes: outline.bytes + 1,
            ..outline.clone()
        },
        SnapshotOutline {
            last: outline.membership_at,
            ..outline.clone()
        },
    ];
    let store = open(target.path());
    let recovery = store.machine.recovery();
    for other in others {
        send(&mut resume(&recovery, &outline), &reader, 3);
        assert_ne!(resume(&recovery, &outline).bytes(), 0);
        assert_eq!(resume(&recovery, &other).bytes(), 0);
        assert_eq!(
            resume(&recovery, &outline).bytes(),
            0,
            "the partial snapshot was removed"
        );
    }
    // A transfer that does not ask to resume also starts over.
    send(&mut resume(&recovery, &outline), &reader, 3);
    assert_eq!(run(recovery.receive(&outline)).unwrap().bytes(), 0);
    assert_eq!(resume(&recovery, &outline).bytes(), 0);
}

#[test]
fn newer_connection_supersedes_older() {
    let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(source.path());
    let outline = outline(&meta, &reader);
    let store = open(target.path());
    let recovery = store.machine.recovery();
    let mut first = resume(&recovery, &outline);
    send(&mut first, &reader, 3);
    let mut second = resume(&recovery, &outline);
    let before = second.bytes();
    let late = run(first.write(&[0; PIECE_BYTES]));
    assert!(matches!(late, Err(ReplicaError::ArrivesAnew)), "{late:?}");
    drop(first);
    while second.bytes() < outline.bytes {
        send(&mut second, &reader, 1);
    }
    assert!(before > 0);
    let arrived = run(second.finish()).unwrap();
    assert_eq!(
        arrived.checksum(),
        outline.checksum,
        "the superseded writer must not write"
    );
}

#[test]
fn rejected_or_obsolete_partial_snapshot_is_removed() {
    let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(source.path());
    let outline = outline(&meta, &reader);
    let mut store = open(target.path());
    let recovery = store.machine.recovery();
    let mut writer = resume(&recovery, &outline);
    send(&mut writer, &reader, 3);
    let short = run(writer.finish()).unwrap();
    assert_ne!(short.bytes(), outline.bytes);
    run(recovery.reject(&short));
    drop(short);
    assert_eq!(resume(&recovery, &outline).bytes(), 0, "rejected");

    // The node reaches the same index through the log, and takes its own snapshot.
    send(&mut resume(&recovery, &outline), &reader, 3);
    let entries = (0..4).map(|index| submission_entry(index, 60, 9_000));
    apply(&mut store.machine, entries.collect());
    assert_ne!(resume(&recovery, &outline).bytes(), 0);
    build(&mut store.machine);
    assert_eq!(resume(&recovery, &outline).bytes(), 0, "covered");

    // An obsolete partial snapshot is also removed at startup.
    send(&mut resume(&recovery, &outline), &reader, 3);
    drop(recovery);
    drop(store);
    let store = open(target.path());
    let bytes = resume(&store.machine.recovery(), &outline).bytes();
    assert_eq!(bytes, 0, "covered at opening");
}

#[test]
fn corrupt_partial_snapshot_resumes_before_corruption() {
    let (source, target) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(source.path());
    let outline = outline(&meta, &reader);
    let before = {
        let store = open(target.path());
        let recovery = store.machine.recovery();
        send(&mut resume(&recovery, &outline), &reader, 3);
        resume(&recovery, &outline).bytes()
    };
    let file = target.path().join(CHUNKS);
    let whole = std::fs::read(&file).unwrap();
    let used: Vec<usize> = (0..whole.len()).filter(|&at| whole[at] != 0).collect();
    for part in 0..30 {
        let at = used[part * used.len() / 30];
        let directory = TempDir::new().unwrap();
        super::copy_directory(target.path(), directory.path());
        let mut bytes = whole.clone();
        bytes[at] ^= 0x40;
        std::fs::write(directory.path().join(CHUNKS), bytes).unwrap();
        let store = open(directory.path());
        let mut writer = resume(&store.machine.recovery(), &outline);
        let intact = at / STORED_CHUNK_BYTES_MAX * CHUNK_BYTES;
        assert_eq!(writer.bytes(), intact as u64, "byte {at}");
        assert!(writer.bytes() < before);
        while writer.bytes() < outline.bytes {
            send(&mut writer, &reader, 1);
        }
        let checksum = run(writer.finish()).unwrap().checksum();
        assert_eq!(checksum, outline.checksum, "byte {at}");
    }
}
