//! Pins the commands and rows of API keys, owners and trace contexts.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::Pool;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::command::{Claim, Command, Entry, Launch, ServerDefinition};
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
        server: Some("s".into()),
        ..key("w", Role::Worker)
    };
    Entry {
        claim: Claim(1),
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
            Command::PutServer {
                server: ServerDefinition {
                    id: "s".into(),
                    ..ServerDefinition::default()
                },
                if_revision: None,
            },
            Command::ClaimServer {
                server: "s".into(),
                key: "w".into(),
            },
            Command::LaunchWith {
                launch: Box::new(Launch {
                    id: "j".into(),
                    ..Launch::default()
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
    let mut pool = Pool::new();
    pool.apply(1, &entry());
    let pool = restored_fixture(2, "snapshot-keys", pool);
    assert!(pool.requires_keys());
    assert_eq!((pool.keys("").count(), pool.revocations()), (3, 1));
    assert_eq!(pool.server_owner("s"), Some("team"));
    assert_eq!(pool.trace_context("j"), Some(TRACE));
    let submitter = pool.key_with_hash(&[1; 32]).unwrap();
    assert!(pool.owns_job(submitter, pool.job("j").unwrap().number));
}
