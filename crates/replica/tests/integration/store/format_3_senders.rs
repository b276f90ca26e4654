//! Pins the command, attribute and rows that keep senders apart (S110–S112).

use super::encoding::fixture_of;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, JobRequest, Term, WorkerDefinition};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::encode_row;
use fermata_replica::format::{decode_entry, encode_entry};

const NOW: Instant = Instant::from_ms(1_780_000_000_123);

fn entry() -> Entry {
    let key = ApiKey {
        id: "w".into(),
        owner: "w".into(),
        role: Role::Worker,
        ..ApiKey::default()
    };
    let put_worker = Command::PutWorker {
        worker: WorkerDefinition {
            id: "s".into(),
            ..WorkerDefinition::default()
        },
        if_revision: None,
    };
    let request = JobRequest {
        id: "j".into(),
        ..JobRequest::default()
    };
    Entry {
        term: Term(1),
        stamp: Stamp::utc(NOW),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            Command::CreateKey(key.into()),
            Command::By {
                actor: "w@192.0.2.7".into(),
                command: Box::new(put_worker),
            },
            Command::Submit(Box::new(request)).with(vec![Attribute::DerivedId]),
            Command::EndSession {
                key: "w".into(),
                ends_at: NOW.plus_s(60),
            },
        ],
    }
}

#[test]
fn entry_with_a_derived_id_and_a_logout() {
    let bytes = fixture_of(3, "entry-senders", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn rows_of_non_admin_records_and_ended_sessions() {
    let mut state = ClusterState::new();
    state.apply(1, &entry());
    let (mut stream, mut rows) = (Vec::new(), 0);
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        if matches!(row, Row::NonAdminAudit(2) | Row::EndedSessions(..)) {
            encode_row(row, &mut stream).unwrap();
            rows += 1;
        }
    }) {}
    assert_eq!(rows, 2);
    fixture_of(3, "rows-senders", &stream);
}
