//! Snapshots are point-in-time, atomic and durable.

use super::{append, copy_directory, id, open, run};
use fermata_pool::command::{Command, Entry, JobRequest, Term};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::raft::{LogEntry, Proposal, SnapshotMeta, StoredMembership, TypeConfig};
use fermata_replica::state_machine::{Growth, StateMachine};
use fermata_replica::store::{SnapshotReader, Store};
use fermata_replica::{CopyEvent, ReplicaError};
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine, StorageHelper};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

/// Entry 0 is a takeover. Later entries submit jobs that stay queued in one pool.
pub(super) fn submission_entry(index: u64, jobs: usize, params_bytes: usize) -> LogEntry {
    let limit = |kind| Limit {
        enabled: true,
        kind,
    };
    let limits = vec![
        limit(LimitKind::Job(JobLimit {
            amount: 1,
            cap_key: Some("pool".into()),
            ..JobLimit::default()
        })),
        limit(LimitKind::Queue(QueueLimit { amount: 5_000_000 })),
    ];
    let submit = |job: usize| {
        Command::Submit(Box::new(JobRequest {
            id: format!("job-{index}-{job}").into(),
            params: Some(
                format!("\"{}\"", "x".repeat(params_bytes))
                    .into_bytes()
                    .into(),
            ),
            limits: limits.clone(),
            ..JobRequest::default()
        }))
    };
    let commands = match index {
        0 => vec![Command::Takeover],
        _ => (0..jobs).map(submit).collect(),
    };
    let proposal = Proposal::new(Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_us(1_780_000_000_000_000 + index as i64)),
        commands,
    })
    .expect("it is within bounds");
    LogEntry::new(id(1, index), EntryPayload::Normal(proposal))
}

pub(super) fn apply(machine: &mut StateMachine, entries: Vec<LogEntry>) {
    let entries = entries.into_iter().map(|entry| Ok((entry, None)));
    run(machine.apply(futures_util::stream::iter(entries))).expect("the entries are applied");
}

pub(super) fn digest(machine: &StateMachine) -> u64 {
    machine.shared().read(fermata_pool::ClusterState::digest)
}

pub(super) fn build(machine: &mut StateMachine) -> (SnapshotMeta, SnapshotReader) {
    run(async {
        let mut builder = machine
            .try_create_snapshot_builder(false)
            .await
            .expect("no other is being built");
        let snapshot = builder
            .build_snapshot()
            .await
            .expect("the snapshot is built");
        (snapshot.meta, snapshot.snapshot)
    })
}

fn current(machine: &mut StateMachine) -> Option<(SnapshotMeta, SnapshotReader)> {
    run(machine.get_current_snapshot())
        .expect("a handle")
        .map(|snapshot| (snapshot.meta, snapshot.snapshot))
}

/// Replays the log, as openraft does at startup.
pub(super) fn start(store: &mut Store) {
    let mut helper =
        StorageHelper::<TypeConfig, _, _>::new(&mut store.log, &mut store.machine).with_id(1);
    run(helper.get_initial_state()).expect("the state is complete");
}

#[test]
fn restart_restores_snapshot_and_replays_log() {
    let directory = TempDir::new().unwrap();
    let log: Vec<LogEntry> = (0..8)
        .map(|index| submission_entry(index, 50, 200))
        .collect();
    let membership = super::membership(1, 8, &[1, 2]);
    let (expected_digest, growth);
    {
        let mut store = open(directory.path());
        append(&mut store.log, log.clone());
        append(&mut store.log, vec![membership.clone()]);
        apply(&mut store.machine, log[..5].to_vec());
        let (meta, reader) = build(&mut store.machine);
        assert_eq!(meta.last_log_id, Some(id(1, 4)));
        apply(&mut store.machine, log[5..].to_vec());
        apply(&mut store.machine, vec![membership.clone()]);
        run(store.log.save_committed(Some(id(1, 8)))).unwrap();
        run(store.log.purge(id(1, 4))).unwrap();
        expected_digest = digest(&store.machine);
        growth = store.machine.shared().growth();
        assert_eq!(growth.snapshot_bytes, reader.bytes());
        assert!(growth.log_bytes > 3 * 50 * 200);
    }
    let mut store = open(directory.path());
    let (meta, _) = current(&mut store.machine).expect("the snapshot");
    assert_eq!(meta.last_log_id, Some(id(1, 4)));
    assert_eq!(*store.machine.shared().applied().borrow(), 4);
    start(&mut store);
    assert_eq!(digest(&store.machine), expected_digest);
    assert_eq!(store.machine.shared().growth(), growth);
    assert_eq!(*store.machine.shared().applied().borrow(), 8);
    let (applied, stored) = run(store.machine.applied_state()).unwrap();
    assert_eq!(applied, Some(id(1, 8)));
    let EntryPayload::Membership(membership) = membership.payload else {
        unreachable!()
    };
    assert_eq!(stored, StoredMembership::new(Some(id(1, 8)), membership));
}

#[test]
fn log_purged_beyond_snapshot_is_rejected() {
    let directory = TempDir::new().unwrap();
    {
        let mut store = open(directory.path());
        append(
            &mut store.log,
            (0..4).map(|index| submission_entry(index, 1, 1)).collect(),
        );
        apply(
            &mut store.machine,
            vec![submission_entry(0, 1, 1), submission_entry(1, 1, 1)],
        );
        build(&mut store.machine);
        run(store.log.purge(id(1, 2))).unwrap();
    }
    let Err(ReplicaError::NotWhole { file, why }) = Store::open(directory.path(), super::OWNER)
    else {
        panic!("the directory opens");
    };
    assert_eq!(file, directory.path().join("state"));
    assert!(why.contains("begins after entry 2"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_is_point_in_time_under_writes() {
    let directory = TempDir::new().unwrap();
    let Store { mut machine, .. } = open(directory.path());
    let mut index = 0;
    let mut apply_next = async |machine: &mut StateMachine| {
        let entry = submission_entry(index, 300, 100);
        index += 1;
        machine
            .apply(futures_util::stream::iter([Ok((entry, None))]))
            .await
            .unwrap();
    };
    for _ in 0..20 {
        apply_next(&mut machine).await;
    }
    let initial_digest = digest(&machine);
    let mut builder = machine.try_create_snapshot_builder(false).await.unwrap();
    assert!(
        machine.try_create_snapshot_builder(false).await.is_none(),
        "one at a time"
    );
    let building = tokio::spawn(async move { builder.build_snapshot().await });
    let mut meanwhile = 0;
    while !building.is_finished() {
        apply_next(&mut machine).await;
        meanwhile += 1;
    }
    let snapshot = building.await.unwrap().unwrap();
    assert!(meanwhile > 1, "nothing was applied while it was built");
    assert_eq!(snapshot.meta.last_log_id, Some(id(1, 19)));

    let other = TempDir::new().unwrap();
    let mut receiver = open(other.path());
    let received = transfer(&snapshot.snapshot, &receiver.machine, 10_007).await;
    Box::pin(receiver.machine.install_snapshot(&snapshot.meta, received))
        .await
        .unwrap();
    assert_eq!(digest(&receiver.machine), initial_digest);
    assert_ne!(digest(&machine), initial_digest);
}

/// Copies a snapshot in pieces, as a peer would.
pub(super) async fn transfer(
    from: &SnapshotReader,
    to: &StateMachine,
    piece_bytes: usize,
) -> SnapshotReader {
    let mut writer = to.recovery().begin().await.unwrap();
    let mut offset = 0;
    loop {
        let piece = from.read(offset, piece_bytes).await.unwrap();
        if piece.is_empty() {
            break;
        }
        assert!(piece.len() <= piece_bytes);
        offset += piece.len() as u64;
        writer.write(&piece).await.unwrap();
    }
    assert_eq!(offset, from.bytes());
    let received = writer.finish().await.unwrap();
    assert_eq!(received.bytes(), from.bytes());
    assert_eq!(received.checksum(), from.checksum());
    received
}

#[test]
fn install_is_durable_and_idempotent() {
    let (sender, receiver) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut leader = open(sender.path());
    // Rows are larger than a chunk, and chunks larger than a row.
    apply(
        &mut leader.machine,
        (0..4)
            .map(|index| submission_entry(index, 30, 9_000))
            .collect(),
    );
    apply(
        &mut leader.machine,
        vec![super::membership(1, 4, &[1, 2, 3])],
    );
    let (meta, reader) = build(&mut leader.machine);
    apply(&mut leader.machine, vec![submission_entry(5, 10, 10)]);
    let (newer_meta, newer) = build(&mut leader.machine);
    let whole = run(reader.read(0, usize::MAX)).expect("an open snapshot stays readable");
    assert!(!whole.is_empty());

    let mut follower = open(receiver.path());
    for piece_bytes in [1_000, 4_090, 1 << 20] {
        let received = run(transfer(&reader, &follower.machine, piece_bytes));
        run(follower.machine.install_snapshot(&meta, received)).unwrap();
        assert_eq!(*follower.machine.shared().applied().borrow(), 4);
    }
    let first_digest = digest(&follower.machine);
    assert_ne!(first_digest, digest(&leader.machine));
    drop(follower);

    let mut follower = open(receiver.path());
    let (found, handle) = current(&mut follower.machine).expect("the snapshot is durable");
    assert_eq!(found, meta);
    assert_eq!(digest(&follower.machine), first_digest);
    assert_eq!(run(handle.read(0, usize::MAX)).unwrap(), whole);
    run(follower.machine.install_snapshot(&meta, handle)).unwrap();
    assert_eq!(digest(&follower.machine), first_digest);

    let mut events = follower.machine.shared().events();
    let received = run(transfer(&newer, &follower.machine, 1 << 16));
    run(follower.machine.install_snapshot(&newer_meta, received)).unwrap();
    assert!(
        matches!(events.try_recv(), Ok(CopyEvent::Replaced)),
        "subscribers are notified"
    );
    let received = run(transfer(&reader, &follower.machine, 1 << 16));
    run(follower.machine.install_snapshot(&meta, received)).unwrap();
    assert!(events.try_recv().is_err());
    assert_eq!(
        digest(&follower.machine),
        digest(&leader.machine),
        "an older one changes nothing"
    );
    assert_eq!(current(&mut follower.machine).unwrap().0, newer_meta);
}

#[test]
fn corrupt_stream_installs_nothing() {
    let (sender, receiver) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut leader = open(sender.path());
    apply(
        &mut leader.machine,
        (0..4)
            .map(|index| submission_entry(index, 30, 100))
            .collect(),
    );
    let (meta, reader) = build(&mut leader.machine);
    let whole = run(reader.read(0, usize::MAX)).unwrap();
    let mut follower = open(receiver.path());
    let before = digest(&follower.machine);
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..40 {
        let mut bytes = whole.clone();
        match round {
            0 => bytes.clear(),
            1 => bytes.push(0),
            2 => bytes.truncate(whole.len() - 1),
            _ => {
                let at = random.random_range(0..bytes.len());
                bytes[at] ^= 1 << random.random_range(0..8);
            }
        }
        let corrupt = run(async {
            let mut writer = follower.machine.recovery().begin().await.unwrap();
            writer.write(&bytes).await.unwrap();
            writer.finish().await.unwrap()
        });
        let installed = run(follower.machine.install_snapshot(&meta, corrupt));
        assert!(installed.is_err(), "round {round}");
        assert_eq!(digest(&follower.machine), before);
        assert!(current(&mut follower.machine).is_none());
    }
    drop(follower);
    let mut follower = open(receiver.path());
    assert!(
        current(&mut follower.machine).is_none(),
        "no corrupt snapshot is kept"
    );
}

#[test]
fn dropping_builder_or_installing_ends_walk() {
    let (first, second) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut ahead = open(first.path());
    apply(
        &mut ahead.machine,
        (0..6)
            .map(|index| submission_entry(index, 20, 10))
            .collect(),
    );
    let (meta, reader) = build(&mut ahead.machine);

    let mut behind = open(second.path());
    apply(
        &mut behind.machine,
        (0..3)
            .map(|index| submission_entry(index, 20, 10))
            .collect(),
    );
    let begin = |machine: &mut StateMachine| run(machine.try_create_snapshot_builder(false));
    drop(begin(&mut behind.machine).expect("none is being built"));
    let mut builder = begin(&mut behind.machine).expect("the walk ended with its builder");
    let received = run(transfer(&reader, &behind.machine, 1 << 16));
    run(behind.machine.install_snapshot(&meta, received)).unwrap();
    let given = run(builder.build_snapshot()).expect("the newer, installed snapshot");
    assert_eq!(given.meta, meta);
    let mut next = begin(&mut behind.machine).expect("the walk ended with its pool");
    drop(builder);
    let built = run(next.build_snapshot()).unwrap();
    assert_eq!(built.snapshot.bytes(), reader.bytes());
    assert_eq!(built.snapshot.checksum(), reader.checksum());
}

/// openraft may begin a snapshot before it drops the previous builder. If that ended the new walk,
/// an incomplete snapshot would pass as complete.
#[test]
fn dropping_finished_builder_does_not_end_next_walk() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let submissions = (0..6)
        .map(|index| submission_entry(index, 20, 10))
        .collect();
    apply(&mut store.machine, submissions);
    let begin = |machine: &mut StateMachine| run(machine.try_create_snapshot_builder(false));
    let mut first = begin(&mut store.machine).expect("none is being built");
    let whole = run(first.build_snapshot()).unwrap().snapshot;
    let mut second = begin(&mut store.machine).expect("the first one is done");
    drop(first);
    let built = run(second.build_snapshot()).unwrap().snapshot;
    assert_eq!(built.bytes(), whole.bytes());
    assert_eq!(built.checksum(), whole.checksum());
}

/// openraft purges the log after every installed snapshot, even if the log got there first.
#[test]
fn snapshot_of_applied_entries_is_kept() {
    let (first, second) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let log: Vec<LogEntry> = (0..6)
        .map(|index| submission_entry(index, 20, 10))
        .collect();
    let mut ahead = open(first.path());
    apply(&mut ahead.machine, log.clone());
    let (meta, reader) = build(&mut ahead.machine);
    let expected = {
        let mut store = open(second.path());
        append(&mut store.log, log.clone());
        apply(&mut store.machine, log);
        let received = run(transfer(&reader, &store.machine, 1 << 16));
        run(store.machine.install_snapshot(&meta, received)).unwrap();
        run(store.log.purge(id(1, 5))).unwrap();
        digest(&store.machine)
    };
    assert_eq!(digest(&open(second.path()).machine), expected);
}

#[test]
fn applied_entries_are_published() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let shared = store.machine.shared();
    let mut events = shared.events();
    let applied = shared.applied();
    assert_eq!(*applied.borrow(), 0);
    assert_eq!(shared.growth(), Growth::default());
    apply(&mut store.machine, vec![submission_entry(0, 0, 0)]);
    apply(
        &mut store.machine,
        vec![LogEntry::new(id(1, 1), EntryPayload::Blank)],
    );
    apply(&mut store.machine, vec![submission_entry(2, 3, 5)]);
    assert_eq!(*applied.borrow(), 2);
    let mut next = || match events.try_recv().unwrap() {
        CopyEvent::Applied(applied) => applied,
        CopyEvent::Replaced => panic!("unexpected snapshot installation"),
    };
    assert_eq!(next().index, 0);
    let event = next();
    assert_eq!(event.index, 2);
    assert_eq!(event.outcomes.as_ref().unwrap().len(), 3);
    assert!(events.try_recv().is_err(), "a blank entry is not published");
}

#[test]
fn corrupt_database_never_yields_wrong_state() {
    let origin = TempDir::new().unwrap();
    let expected = {
        let mut store = open(origin.path());
        append(
            &mut store.log,
            (0..4).map(|index| submission_entry(index, 1, 1)).collect(),
        );
        apply(
            &mut store.machine,
            (0..4)
                .map(|index| submission_entry(index, 40, 900))
                .collect(),
        );
        build(&mut store.machine);
        run(store.log.purge(id(1, 3))).unwrap();
        digest(&store.machine)
    };
    let file = origin.path().join("state/db");
    let bytes = std::fs::read(&file).unwrap();
    let used: Vec<usize> = (0..bytes.len()).filter(|&at| bytes[at] != 0).collect();
    let mut refused = 0;
    for part in 0..60 {
        let at = used[part * used.len() / 60];
        let directory = TempDir::new().unwrap();
        copy_directory(origin.path(), directory.path());
        let mut bytes = bytes.clone();
        bytes[at] ^= 0x40;
        std::fs::write(directory.path().join("state/db"), bytes).unwrap();
        let opened = std::panic::catch_unwind(|| Store::open(directory.path(), super::OWNER));
        match opened {
            Ok(Ok(store)) => assert_eq!(digest(&store.machine), expected, "byte {at}"),
            Ok(Err(error)) => {
                let text = error.to_string();
                assert!(text.contains("state"), "byte {at}: {text}");
                refused += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(
        refused > 20,
        "only {refused} of 60 flips were detected; they may miss the stored data"
    );
}
