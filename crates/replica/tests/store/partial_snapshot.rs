//! A partial snapshot survives restarts, resumes only the same snapshot, and is dropped when it is
//! replaced or obsolete.

use super::snapshots::{apply, build, digest, launching};
use super::{open, run};
use fermata_replica::ReplicaError;
use fermata_replica::format::log::MembershipRecord;
use fermata_replica::format::snapshot::CHUNK_BYTES;
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::raft::SnapshotMeta;
use fermata_replica::store::{Recovery, SnapshotReader, SnapshotWriter, Store};
use openraft::storage::RaftStateMachine;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use tempfile::TempDir;

/// Bytes that are read and written at a time.
const PIECE_BYTES: usize = 100_000;

/// What a peer says of a snapshot.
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

/// A member that has more to tell than a few parts, and its snapshot.
fn sender(folder: &Path) -> (Store, SnapshotMeta, SnapshotReader) {
    let mut store = open(folder);
    let entries = (0..4).map(|index| launching(index, 60, 9_000));
    apply(&mut store.machine, entries.collect());
    let (meta, reader) = build(&mut store.machine);
    assert!(reader.bytes() > 10 * PIECE_BYTES as u64);
    (store, meta, reader)
}

fn resume(recovery: &Recovery, outline: &SnapshotOutline) -> SnapshotWriter {
    run(recovery.resume(outline)).unwrap()
}

/// Sends so many pieces from where the writer is.
fn send(writer: &mut SnapshotWriter, from: &SnapshotReader, pieces: usize) {
    run(async {
        for _ in 0..pieces {
            let piece = from.read(writer.bytes(), PIECE_BYTES).await.unwrap();
            writer.write(&piece).await.unwrap();
        }
    });
}

#[test]
fn what_has_arrived_is_there_after_a_restart() {
    let (there, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (leader, meta, reader) = sender(there.path());
    let outline = outline(&meta, &reader);
    let mut bytes = 0;
    let mut restarts = 0;
    while bytes < outline.bytes {
        let store = open(here.path());
        let mut writer = resume(&store.machine.recovery(), &outline);
        assert!(writer.bytes() <= bytes, "more than ever was sent");
        assert!(
            writer.bytes() + CHUNK_BYTES as u64 > bytes,
            "a chunk at most is sent again"
        );
        send(&mut writer, &reader, 3);
        bytes = writer.bytes();
        restarts += 1;
    }
    assert!(restarts > 3);
    let mut store = open(here.path());
    let mut writer = resume(&store.machine.recovery(), &outline);
    send(&mut writer, &reader, 1);
    let arrived = run(writer.finish()).unwrap();
    assert_eq!(arrived.bytes(), outline.bytes);
    assert_eq!(arrived.checksum(), outline.checksum);
    run(store.machine.install_snapshot(&meta, arrived)).unwrap();
    assert_eq!(digest(&store.machine), digest(&leader.machine));

    // It is a snapshot now, and does not arrive any more.
    drop(store);
    let store = open(here.path());
    assert_eq!(digest(&store.machine), digest(&leader.machine));
    assert_eq!(resume(&store.machine.recovery(), &outline).bytes(), 0);
}

#[test]
fn another_snapshot_takes_the_place_of_what_has_arrived() {
    let (there, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(there.path());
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
    let store = open(here.path());
    let recovery = store.machine.recovery();
    for other in others {
        send(&mut resume(&recovery, &outline), &reader, 3);
        assert_ne!(resume(&recovery, &outline).bytes(), 0);
        assert_eq!(resume(&recovery, &other).bytes(), 0);
        assert_eq!(resume(&recovery, &outline).bytes(), 0, "it was removed");
    }
    // From the first byte where that is asked for, too.
    send(&mut resume(&recovery, &outline), &reader, 3);
    assert_eq!(run(recovery.receive(&outline)).unwrap().bytes(), 0);
    assert_eq!(resume(&recovery, &outline).bytes(), 0);
}

#[test]
fn the_later_of_two_connections_counts() {
    let (there, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(there.path());
    let outline = outline(&meta, &reader);
    let store = open(here.path());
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
        "the first one wrote nothing more"
    );
}

#[test]
fn what_is_rejected_or_covered_is_removed() {
    let (there, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(there.path());
    let outline = outline(&meta, &reader);
    let mut store = open(here.path());
    let recovery = store.machine.recovery();
    let mut writer = resume(&recovery, &outline);
    send(&mut writer, &reader, 3);
    let short = run(writer.finish()).unwrap();
    assert_ne!(short.bytes(), outline.bytes);
    run(recovery.reject(&short));
    drop(short);
    assert_eq!(resume(&recovery, &outline).bytes(), 0, "rejected");

    // By the log it came as far as the snapshot would have brought it, and took one of its own.
    send(&mut resume(&recovery, &outline), &reader, 3);
    let entries = (0..4).map(|index| launching(index, 60, 9_000));
    apply(&mut store.machine, entries.collect());
    assert_ne!(resume(&recovery, &outline).bytes(), 0);
    build(&mut store.machine);
    assert_eq!(resume(&recovery, &outline).bytes(), 0, "covered");

    // It is begun again all the same, and found at opening.
    send(&mut resume(&recovery, &outline), &reader, 3);
    drop(recovery);
    drop(store);
    let store = open(here.path());
    let bytes = resume(&store.machine.recovery(), &outline).bytes();
    assert_eq!(bytes, 0, "covered at opening");
}

/// A flipped byte anywhere in what has arrived: what lies behind it is sent again.
#[test]
fn behind_a_flipped_byte_in_what_has_arrived_nothing_is_gone_on_with() {
    let (there, here) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (_leader, meta, reader) = sender(there.path());
    let outline = outline(&meta, &reader);
    let before = {
        let store = open(here.path());
        let recovery = store.machine.recovery();
        send(&mut resume(&recovery, &outline), &reader, 3);
        resume(&recovery, &outline).bytes()
    };
    let file = here.path().join("state/db");
    let whole = std::fs::read(&file).unwrap();
    let used: Vec<usize> = (0..whole.len()).filter(|&at| whole[at] != 0).collect();
    let mut shorter = 0;
    for part in 0..30 {
        let at = used[part * used.len() / 30];
        let folder = TempDir::new().unwrap();
        super::copy_folder(here.path(), folder.path());
        let mut bytes = whole.clone();
        bytes[at] ^= 0x40;
        std::fs::write(folder.path().join("state/db"), bytes).unwrap();
        // The database may refuse, or panic: then nothing is gone on with either.
        let gone_on = std::panic::catch_unwind(AssertUnwindSafe(|| {
            let store = Store::open(folder.path(), super::OWNER).ok()?;
            let mut writer = run(store.machine.recovery().resume(&outline)).ok()?;
            let from = writer.bytes();
            while writer.bytes() < outline.bytes {
                send(&mut writer, &reader, 1);
            }
            Some((from, run(writer.finish()).unwrap().checksum()))
        }));
        if let Ok(Some((from, checksum))) = gone_on {
            assert_eq!(checksum, outline.checksum, "byte {at}");
            shorter += usize::from(from < before);
        }
    }
    assert!(
        shorter > 10,
        "only {shorter} of 30 were seen: does this flip what is used?"
    );
}
