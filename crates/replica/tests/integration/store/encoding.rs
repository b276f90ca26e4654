//! Released encodings stay readable.
//!
//! `tests/fixtures/v1/*.hex` hold the bytes of version 1, and are never edited. A failure here
//! means that a type change altered the encoding and needs a new version. `frozen_fixtures.rs`
//! rejects edits to the fixtures of every released format.

use fermata_pool::ClusterState;
use fermata_pool::command::{
    Algo, Category, Command, Entry, Event, EventKind, Executor, Header, Holder, JobRequest,
    MemberChange, Node, OnFailure, Override, Parent, ResolveLimits, Settings, StartAction, Term,
    WorkerDefinition,
};
use fermata_pool::format::FORMAT_LATEST;
use fermata_pool::limits::{
    Align, JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style, TimeLimit,
};
use fermata_pool::snapshot::Restore;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::log::{
    LogId, MemberRecord, MembershipRecord, StoredPayload, Vote, decode_payload, encode_payload,
};
use fermata_replica::format::record::{self, Kind};
use fermata_replica::format::snapshot::{
    Arriving, Identity, Manifest, RollbackMarker, RowReader, encode_row,
};
use fermata_replica::format::wire::SnapshotOutline;
use fermata_replica::format::{
    ENTRY_BYTES_MAX, FormatError, command_bytes, decode_entry, encode_entry,
};
use fermata_replica::raft::{LogEntry, Proposal, Vote as RaftVote};
use fermata_replica::store::log_file::Record;
use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftStateMachine};
use raft_log::codeq::{Decode, Encode};
use tempfile::TempDir;

use super::snapshots::{apply, build, digest, submission_entry};
use super::{entries, entry, id, membership, open, run, wal_file};

fn hex(bytes: &[u8]) -> String {
    let lines: Vec<String> = bytes
        .chunks(32)
        .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect())
        .collect();
    lines.join("\n") + "\n"
}

pub(super) fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text
        .bytes()
        .filter(|byte| !byte.is_ascii_whitespace())
        .map(|digit| (digit as char).to_digit(16).expect("a hex digit") as u8)
        .collect();
    digits
        .chunks(2)
        .map(|pair| pair[0] << 4 | pair[1])
        .collect()
}

/// Asserts that `encoded` equals a format 1 fixture, and returns the fixture's bytes.
fn fixture(name: &str, encoded: &[u8]) -> Vec<u8> {
    fixture_of(1, name, encoded)
}

pub(super) fn fixture_of(format: u32, name: &str, encoded: &[u8]) -> Vec<u8> {
    let path = format!(
        "{}/tests/fixtures/v{format}/{name}.hex",
        env!("CARGO_MANIFEST_DIR")
    );
    let Ok(text) = std::fs::read_to_string(&path) else {
        panic!("{path} is missing; it would be:\n{}", hex(encoded));
    };
    let frozen = unhex(&text);
    assert!(
        frozen == encoded,
        "the encoding of {name} changed:\n{}",
        hex(encoded)
    );
    frozen
}

/// Asserts that the pool's snapshot equals a fixture, and restores a pool from the fixture.
pub(super) fn restored_fixture(format: u32, name: &str, mut state: ClusterState) -> ClusterState {
    let mut stream = Vec::new();
    state.begin_walk().expect("no other snapshot");
    while state.walk(100, &mut |row| encode_row(row, &mut stream).expect("a row")) {}
    let (mut reader, mut restore) = (RowReader::default(), Restore::default());
    reader.push(&fixture_of(format, name, &stream));
    while let Some(row) = reader.next_row().expect("a row") {
        restore.push(row).expect("a valid row");
    }
    restore.finish().expect("a consistent state")
}

fn limits() -> Vec<Limit> {
    let kinds = [
        LimitKind::Job(JobLimit {
            amount: 5,
            rate: 100,
            window: Some(60),
            cap_key: Some("salesforce".into()),
            style: Some(Style::TokenBucket),
            align: Some(Align::Utc),
            burst: Some(7),
            mode: Some(Mode::Wait),
            weight: Some(2),
        }),
        LimitKind::Queue(QueueLimit { amount: 1000 }),
        LimitKind::Rate(RateLimit {
            key: "sendgrid".into(),
            count: 10,
            per_seconds: 60,
            style: Some(Style::Sliding),
            burst: None,
            mode: Some(Mode::Skip),
        }),
        LimitKind::Time(TimeLimit { duration: 3600 }),
        LimitKind::Retry(RetryLimit {
            amount: 3,
            duration: 60,
            backoff: Some(2),
        }),
    ];
    kinds
        .into_iter()
        .map(|kind| Limit {
            enabled: true,
            kind,
        })
        .collect()
}

/// The variant index of each command. A new variant fails to compile here, and needs a fixture.
fn ordinal(command: &Command) -> usize {
    match command {
        Command::Takeover => 0,
        Command::Submit(_) => 1,
        Command::Started { .. } => 2,
        Command::Completed { .. } => 3,
        Command::Cancel { .. } => 4,
        Command::PutEvent { .. } => 5,
        Command::DeleteEvent { .. } => 6,
        Command::PutCategory { .. } => 7,
        Command::DeleteCategory { .. } => 8,
        Command::PutSettings { .. } => 9,
        Command::PutWorker { .. } => 10,
        Command::DeleteWorker { .. } => 11,
        Command::WorkerSeen(_) => 12,
        Command::WorkerOffline(_) => 13,
        Command::WorkerLost(_) => 14,
        Command::AttemptMissing { .. } => 15,
        Command::CallerSeen { .. } => 16,
        Command::LeaseExpired { .. } => 17,
        Command::Reset { .. } => 18,
        Command::ResetAll => 19,
        Command::PutOverride { .. } => 20,
        Command::DeleteOverride { .. } => 21,
        Command::ResetStats => 22,
        Command::By { .. } => 23,
        Command::MembersChanged(_) => 24,
        Command::DrainWorker { .. } => 25,
        Command::WorkerDraining(_) => 26,
        Command::StartActionFailed { .. } => 27,
        Command::RaiseFormat { .. } => 28,
        Command::WorkerTold { .. } => 29,
        Command::SetMemoryBudget { .. } => 30,
        Command::SubmitWith { .. } => 31,
        Command::CreateKey(_) => 32,
        Command::RevokeKey { .. } => 33,
        Command::RequireKeys(_) => 34,
        Command::ClaimWorker { .. } => 35,
        Command::SubmitWithOptions { .. } => 36,
        Command::CompletedWithReport { .. } => 37,
        Command::BackOff { .. } => 38,
        Command::ClearBackoff { .. } => 39,
        Command::Take(_) => 40,
        Command::PutEventWith { .. } => 41,
        Command::PutLargeOverride { .. } => 42,
        Command::With { .. } => 43,
        Command::PutQuota { .. } => 44,
        Command::DeleteQuota { .. } => 45,
        Command::SetCalendar(_) => 46,
        Command::UseQuota(_) => 47,
        Command::EndSession { .. } => 48,
        Command::SetFailedRetention { .. } => 49,
        Command::AuditBulk(_) => 50,
        Command::OverrideQuota(_) => 51,
        Command::ResetQuota(_) => 52,
        Command::Dismiss(_) => 53,
        Command::AssignPlan(_) => 54,
        Command::SetTime(_) => 55,
        Command::ClearQuotaOverride(_) => 56,
        Command::PrepareEdit { .. } => 57,
        Command::CreditQuota(_) => 58,
        Command::CountDenials(_) => 59,
        Command::TakeBatch(_) => 60,
        Command::PermitBatch(_) => 61,
        Command::Pause { .. } => 62,
        Command::Resume { .. } => 63,
        Command::Promote { .. } => 64,
        Command::Fire(_) => 65,
        Command::Notify(_) => 66,
        Command::Step(_) => 67,
        Command::DeclineRetry { .. } => 68,
        Command::ReleaseEvent { .. } => 69,
        Command::Declare(_) => 70,
        Command::WorkerBusy { .. } => 71,
        Command::AttemptUnreceived { .. } => 72,
        Command::Spawn(_) => 73,
        Command::SubmitChildren { .. } => 74,
        Command::RequeueIfLost(_) => 75,
        Command::CancelChild(_) => 76,
        Command::DeclareTask(_) => 77,
        Command::RunAhead(_) => 78,
    }
}

fn holder() -> Holder {
    Holder {
        worker: "s1".into(),
        incarnation: "i1".into(),
    }
}

fn every_command() -> Vec<Command> {
    [
        job_commands(),
        definition_commands(),
        lease_and_window_commands(),
    ]
    .concat()
}

fn job_commands() -> Vec<Command> {
    vec![
        Command::Takeover,
        Command::Submit(Box::new(JobRequest {
            id: "j1".into(),
            event: Some("e1".into()),
            priority: Some(-3),
            params: Some(br#"{"a":1}"#[..].into()),
            request_hash: Some(7),
            limits: limits(),
            targets: Some(vec!["s1".into(), "group".into()]),
            delay_s: Some(30),
            parent: Some(Parent {
                job: "w1".into(),
                node: "n1".into(),
            }),
            executor: Some(Executor::Caller),
            lease_s: Some(20),
        })),
        Command::Started {
            job: "j1".into(),
            attempt: 1,
            from: Some(holder()),
        },
        Command::Completed {
            job: "j1".into(),
            attempt: 1,
            code: -1,
            description: "failed".into(),
            from: None,
        },
        Command::Cancel { job: "j1".into() },
    ]
}

fn definition_commands() -> Vec<Command> {
    vec![
        Command::PutEvent {
            event: Box::new(Event {
                id: "e1".into(),
                title: "Événement".into(),
                kind: EventKind::Workflow,
                enabled: true,
                category: Some("c1".into()),
                limits: limits(),
                targets: vec!["s1".into()],
                algo: Algo::Random,
                priority: 100,
                params: None,
                nodes: vec![Node {
                    id: "n1".into(),
                    title: "first".into(),
                    event: Some("e2".into()),
                    limits: limits(),
                }],
                resolve: ResolveLimits::FirstStart,
                on_start: Some(Box::new(StartAction {
                    url: "http://hooks/start".into(),
                    headers: vec![Header {
                        name: "x-team".into(),
                        value: "crm".into(),
                    }],
                    timeout_s: 5,
                    on_failure: OnFailure::Continue,
                })),
            }),
            if_revision: Some(0),
        },
        Command::DeleteEvent {
            event: "e1".into(),
            if_revision: None,
        },
        Command::PutCategory {
            category: Box::new(Category {
                id: "c1".into(),
                title: "first".into(),
                limits: limits(),
            }),
            if_revision: Some(0),
        },
        Command::DeleteCategory {
            category: "c1".into(),
            if_revision: None,
        },
        Command::PutSettings {
            settings: Box::new(Settings {
                universal_event_limits: limits(),
                ..Settings::default()
            }),
            if_revision: Some(0),
        },
        Command::PutWorker {
            worker: WorkerDefinition {
                id: "s1".into(),
                groups: vec!["group".into()],
                max_jobs: Some(8),
                enabled: true,
            },
            if_revision: None,
        },
        Command::DeleteWorker {
            worker: "s1".into(),
            if_revision: None,
        },
    ]
}

fn lease_and_window_commands() -> Vec<Command> {
    vec![
        Command::WorkerSeen(holder()),
        Command::WorkerOffline(holder()),
        Command::WorkerLost(holder()),
        Command::AttemptMissing {
            job: "j1".into(),
            attempt: 2,
            from: holder(),
        },
        Command::CallerSeen { job: "j1".into() },
        Command::LeaseExpired { job: "j1".into() },
        Command::Reset {
            scope: "cap:salesforce".into(),
        },
        Command::ResetAll,
        Command::PutOverride {
            scope: "rate:sendgrid".into(),
            sizes: Override {
                count: Some(1),
                window_s: Some(60),
                amount: Some(0),
                expires_at: Some(Instant::from_ms(1_790_000_000_000)),
                note: "held".into(),
            },
        },
        Command::DeleteOverride {
            scope: "rate:sendgrid".into(),
        },
        Command::ResetStats,
        Command::By {
            actor: "anonymous@127.0.0.1".into(),
            command: Box::new(Command::ResetAll),
        },
        Command::MembersChanged(MemberChange::HandedOver {
            from: 1,
            to: Some(2),
        }),
        Command::DrainWorker {
            worker: "s1".into(),
        },
        Command::WorkerDraining(holder()),
        Command::StartActionFailed {
            job: "j1".into(),
            attempt: 3,
            description: "no answer".into(),
        },
        Command::RaiseFormat { to: 1 },
        Command::WorkerTold {
            holder: holder(),
            settings_revision: 2,
        },
    ]
}

#[test]
fn entries_of_version_1() {
    let commands = every_command();
    let ordinals: Vec<usize> = commands.iter().map(ordinal).collect();
    assert_eq!(ordinals, (0..commands.len()).collect::<Vec<_>>());
    let entry = Entry {
        term: Term(7),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands,
    };
    let frozen = fixture("entry", &encode_entry(&entry).unwrap());
    assert_eq!(decode_entry(&frozen).unwrap(), entry);
}

#[test]
fn log_ids_votes_and_payloads_of_version_1() {
    let mut written = Vec::new();
    let log_id = LogId {
        term: 3,
        index: 70_000,
    };
    let vote = Vote {
        term: 4,
        committed: true,
        node: 2,
    };
    let payloads = [
        EntryPayload::Blank,
        entry(1, 2).payload,
        membership(1, 3, &[1, 2, 9]).payload,
    ];
    log_id.encode(&mut written).unwrap();
    vote.encode(&mut written).unwrap();
    for payload in &payloads {
        StoredPayload(payload.clone()).encode(&mut written).unwrap();
    }
    let frozen = fixture("log-records", &written);
    let mut frozen = frozen.as_slice();
    assert_eq!(LogId::decode(&mut frozen).unwrap(), log_id);
    assert_eq!(Vote::decode(&mut frozen).unwrap(), vote);
    for payload in payloads {
        assert_eq!(StoredPayload::decode(&mut frozen).unwrap().0, payload);
        let mut body = Vec::new();
        encode_payload(&payload, &mut body).unwrap();
        assert_eq!(decode_payload(&body).unwrap(), payload);
    }
    assert!(frozen.is_empty());
}

/// A marker is a checkpoint record, like the one that begins every file.
fn without_sync_markers(mut file: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    while !file.is_empty() {
        let record = Record::decode(&mut file).unwrap();
        if kept.is_empty() || !matches!(record, Record::Checkpoint(_)) {
            record.encode(&mut kept).unwrap();
        }
    }
    kept
}

#[test]
fn a_log_file_of_version_1() {
    let directory = TempDir::new().unwrap();
    let acknowledged = super::corruption::small_log(directory.path());
    let file = wal_file(directory.path());
    let written = without_sync_markers(&std::fs::read(&file).unwrap());
    let frozen = fixture("log-file", &written);

    let other = TempDir::new().unwrap();
    drop(open(other.path()));
    std::fs::write(wal_file(other.path()), frozen).unwrap();
    let mut log = open(other.path()).log;
    let last = acknowledged.last().unwrap();
    assert_eq!(entries(&mut log), last.entries);
    assert_eq!(run(log.read_vote()).unwrap(), last.vote);
    assert_eq!(last.vote, Some(RaftVote::new_committed(3, 2)));
    assert_eq!(log.purged(), None);
    assert_eq!(last.entries.last().unwrap().log_id, id(2, 2));
}

fn identity() -> Identity {
    Identity {
        cluster: 0x0123_4567_89ab_cdef_0123_4567_89ab_cdef,
        node: 3,
        store: u128::MAX,
    }
}

fn manifest() -> Manifest {
    Manifest {
        last: Some(LogId {
            term: 5,
            index: 900,
        }),
        membership_at: Some(LogId { term: 1, index: 0 }),
        membership: MembershipRecord {
            voters: vec![vec![1, 2], vec![1, 2, 3]],
            members: vec![MemberRecord {
                node: 1,
                peer: "a:1".to_owned(),
                client_url: "http://a:2".to_owned(),
            }],
        },
        rows: 12,
        bytes: 34_567,
        checksum: 0xdead_beef,
    }
}

#[test]
fn identities_manifests_and_chunks_of_version_1() {
    let frozen = fixture("identity", &identity().to_bytes().unwrap());
    assert_eq!(Identity::from_bytes(&frozen).unwrap(), identity());

    let key = 7_u64.to_be_bytes();
    let frozen = fixture("manifest", &manifest().to_bytes(&key).unwrap());
    assert_eq!(Manifest::from_bytes(&key, &frozen).unwrap(), manifest());

    let frozen = fixture(
        "chunk",
        &record::seal(Kind::Chunk, &key, b"part of a stream"),
    );
    assert_eq!(
        record::open(Kind::Chunk, &key, &frozen).unwrap(),
        (1, &b"part of a stream"[..])
    );
}

#[test]
fn partial_snapshot_outline_of_version_1() {
    let manifest = manifest();
    let arriving = Arriving {
        generation: 7,
        outline: SnapshotOutline {
            last: manifest.last,
            membership_at: manifest.membership_at,
            membership: manifest.membership,
            bytes: manifest.bytes,
            checksum: manifest.checksum,
        },
    };
    let frozen = fixture("arriving", &arriving.to_bytes().unwrap());
    assert_eq!(Arriving::from_bytes(&frozen).unwrap(), arriving);
}

#[test]
fn stale_directory_marker_of_version_1() {
    let mark = RollbackMarker {
        last: Some(12),
        acknowledged: 345,
    };
    let frozen = fixture("put_back", &mark.to_bytes().unwrap());
    assert_eq!(RollbackMarker::from_bytes(&frozen).unwrap(), mark);
}

#[test]
fn a_snapshot_of_version_1() {
    let directory = TempDir::new().unwrap();
    let mut store = open(directory.path());
    let proposal = |commands| {
        let entry = Entry {
            term: Term(1),
            stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
            commands,
        };
        EntryPayload::Normal(Proposal::new(entry).unwrap())
    };
    // Deletions would leave rows out of the snapshot.
    let lasting = every_command().into_iter().filter(|command| {
        let removes = matches!(
            command,
            Command::DeleteEvent { .. }
                | Command::DeleteCategory { .. }
                | Command::DeleteWorker { .. }
                | Command::DeleteOverride { .. }
                | Command::Cancel { .. }
                | Command::ResetAll
        );
        !removes
    });
    let waiting = submission_entry(1, 3, 10);
    let log = vec![
        LogEntry::new(id(1, 0), proposal(vec![Command::Takeover])),
        waiting,
        LogEntry::new(id(1, 2), proposal(lasting.collect())),
    ];
    apply(&mut store.machine, log);
    let (meta, reader) = build(&mut store.machine);
    let stream = run(reader.read(0, usize::MAX)).unwrap();
    let frozen = fixture("snapshot-stream", &stream);

    let other = TempDir::new().unwrap();
    let mut restored = open(other.path());
    run(async {
        let mut writer = restored.machine.recovery().begin().await.unwrap();
        writer.write(&frozen).await.unwrap();
        let received = writer.finish().await.unwrap();
        Box::pin(restored.machine.install_snapshot(&meta, received))
            .await
            .unwrap();
    });
    assert_eq!(digest(&restored.machine), digest(&store.machine));
}

#[test]
fn corrupt_record_is_rejected() {
    let key = 7_u64.to_be_bytes();
    let bytes = manifest().to_bytes(&key).unwrap();
    let read = |bytes: &[u8]| Manifest::from_bytes(&key, bytes);
    for at in 0..bytes.len() {
        let mut bytes = bytes.clone();
        bytes[at] ^= 4;
        assert!(read(&bytes).is_err(), "byte {at}");
        assert!(read(&bytes[..at]).is_err(), "cut to {at}");
    }
    let longer = [bytes.clone(), vec![0]].concat();
    assert!(read(&longer).is_err(), "a byte too many");
    assert!(
        Manifest::from_bytes(&8_u64.to_be_bytes(), &bytes).is_err(),
        "a different key"
    );
    let chunk = record::seal(Kind::Chunk, &key, &bytes[record::HEADER_BYTES..]);
    assert!(read(&chunk).is_err(), "another kind");
    let trailing = [&bytes[record::HEADER_BYTES..], &[0]].concat();
    let trailing = record::seal(Kind::Manifest, &key, &trailing);
    assert!(read(&trailing).is_err(), "trailing bytes");
}

#[test]
fn newer_version_is_named_in_error() {
    let error = decode_entry(&[2, 0, 0]).unwrap_err();
    assert_eq!(
        error,
        FormatError::Version {
            what: "an entry",
            given: 2,
            most: 1
        }
    );
    assert!(error.to_string().contains("written by a newer binary"));
}

#[test]
fn entry_size_limit_applies_to_encode_and_decode() {
    let entry_of = |bytes: usize| Entry {
        term: Term(1),
        stamp: Stamp::default(),
        commands: vec![Command::Cancel {
            job: "x".repeat(bytes).into(),
        }],
    };
    let overhead = encode_entry(&entry_of(0)).unwrap().len();
    let most = ENTRY_BYTES_MAX as usize - overhead;
    let largest = encode_entry(&entry_of(most)).unwrap();
    assert_eq!(largest.len() as u64, ENTRY_BYTES_MAX);
    assert_eq!(decode_entry(&largest).unwrap(), entry_of(most));
    assert_eq!(
        encode_entry(&entry_of(most + 1)).unwrap_err(),
        FormatError::TooLarge {
            what: "an entry",
            given: ENTRY_BYTES_MAX,
            most: ENTRY_BYTES_MAX - 1
        }
    );
    let too_long = [largest, vec![0]].concat();
    assert!(matches!(
        decode_entry(&too_long),
        Err(FormatError::TooLarge { .. })
    ));
    // A corrupt length must not cause an allocation.
    let mut cut = encode_entry(&entry_of(100)).unwrap();
    let at = cut.len() - 100 - 8;
    cut[at..at + 8].copy_from_slice(&u64::MAX.to_le_bytes());
    assert!(decode_entry(&cut).is_err());
    // The leader's size estimate matches the encoding.
    let with = encode_entry(&entry_of(10)).unwrap().len();
    let without = encode_entry(&Entry {
        commands: Vec::new(),
        ..entry_of(0)
    })
    .unwrap()
    .len();
    assert_eq!(
        (with - without) as u64,
        command_bytes(&entry_of(10).commands[0])
    );
}

/// The snapshot stream of a state that has applied every command in the given format.
fn stream_in(format: u32) -> Vec<u8> {
    let mut commands = vec![Command::Takeover, Command::RaiseFormat { to: format }];
    // Twice, so that edits are recorded as well as creations.
    for _ in 0..2 {
        commands.extend(every_command().into_iter().filter_map(|mut command| {
            match &mut command {
                Command::PutEvent { if_revision, .. }
                | Command::PutCategory { if_revision, .. }
                | Command::PutSettings { if_revision, .. }
                | Command::PutWorker { if_revision, .. } => *if_revision = None,
                Command::DeleteCategory { .. } => return None,
                _ => {}
            }
            Some(command)
        }));
    }
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands,
    };
    let mut state = fermata_pool::ClusterState::new();
    state.apply(1, &entry);
    let mut stream = Vec::new();
    state.begin_walk().expect("no other walk");
    while state.walk(100, &mut |row| {
        encode_row(row, &mut stream).expect("it fits");
    }) {}
    stream
}

#[test]
fn a_snapshot_of_format_2() {
    let mut reader = RowReader::default();
    reader.push(&fixture_of(2, "snapshot-stream", &stream_in(2)));
    let mut restore = fermata_pool::snapshot::Restore::default();
    while let Some(row) = reader.next_row().unwrap() {
        restore.push(row).unwrap();
    }
    let state = restore.finish().unwrap();
    assert_eq!(state.format(), 2);
    assert!(state.audit_values(1).is_some());
}

#[test]
fn an_unknown_row_is_damage_only_in_a_known_format() {
    for format in 2..=FORMAT_LATEST + 1 {
        let mut reader = RowReader::default();
        reader.push(&stream_in(format));
        while reader.next_row().unwrap().is_some() {}
        reader.push(&[4, 0, 0, 0, 200, 0, 0, 0]);
        let error = reader.next_row().unwrap_err();
        let is_newer =
            matches!(error, FormatError::Version { given, .. } if u32::from(given) == format);
        assert_eq!(is_newer, format > FORMAT_LATEST, "{error}");
    }
}
