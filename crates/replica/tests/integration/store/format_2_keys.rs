//! Pins the commands and rows of API keys, owners and trace contexts.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::command::{Command, Entry, JobRequest, Term, WorkerDefinition};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::trace::TraceContext;
use fermata_replica::format::{decode_entry, encode_entry};

const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

fn key(id: &str, role: Role) -> ApiKey {
    ApiKey {
        id: id.into(),
        hash: [role as u8; 32],
        role,
        owner: "team".into(),
        ..ApiKey::default()
    }
}

fn entry() -> Entry {
    let submitter = ApiKey {
        limits: true,
        events: vec!["e".into()],
        capacity_keys: vec!["k".into()],
        expires_at: Some(Instant::from_ms(1_790_000_000_000)),
        ..key("ci", Role::Submitter)
    };
    let worker = ApiKey {
        worker: Some("s".into()),
        ..key("w", Role::Worker)
    };
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 2 },
            Command::RequireKeys(true),
            Command::CreateKey(submitter.into()),
            Command::CreateKey(worker.into()),
            Command::CreateKey(key("ops", Role::Admin).into()),
            Command::CreateKey(key("old", Role::Viewer).into()),
            Command::RevokeKey { key: "old".into() },
            Command::PutWorker {
                worker: WorkerDefinition {
                    id: "s".into(),
                    ..WorkerDefinition::default()
                },
                if_revision: None,
            },
            Command::ClaimWorker {
                worker: "s".into(),
                key: "w".into(),
            },
            Command::SubmitWith {
                request: Box::new(JobRequest {
                    id: "j".into(),
                    ..JobRequest::default()
                }),
                key: Some("ops".into()),
                trace: Some(TRACE),
            },
        ],
    }
}

#[test]
fn an_entry_with_keys() {
    let bytes = fixture_of(2, "entry-keys", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn a_snapshot_with_keys_and_owners() {
    let mut state = ClusterState::new();
    state.apply(1, &entry());
    let state = restored_fixture(2, "snapshot-keys", state);
    assert!(state.requires_keys());
    assert_eq!((state.keys("").count(), state.revocations()), (3, 1));
    assert_eq!(state.worker_owner("s"), Some("team"));
    assert_eq!(state.trace_context("j"), Some(TRACE));
    let submitter = state.key_with_hash(&[1; 32]).unwrap();
    assert!(state.owns_job(submitter, state.job("j").unwrap().number));
}
