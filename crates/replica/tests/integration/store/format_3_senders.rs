//! Pins the command, attribute and rows that keep senders apart (S110–S112).

use super::encoding::fixture_of;
use fermata_pool::Pool;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Claim, Command, Entry, Launch, ServerDefinition};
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
    let put_server = Command::PutServer {
        server: ServerDefinition {
            id: "s".into(),
            ..ServerDefinition::default()
        },
        if_revision: None,
    };
    let launch = Launch {
        id: "j".into(),
        ..Launch::default()
    };
    Entry {
        claim: Claim(1),
        stamp: Stamp::utc(NOW),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            Command::CreateKey(key.into()),
            Command::By {
                actor: "w@192.0.2.7".into(),
                command: Box::new(put_server),
            },
            Command::Launch(Box::new(launch)).with(vec![Attribute::DerivedId]),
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
    let mut pool = Pool::new();
    pool.apply(1, &entry());
    let (mut stream, mut rows) = (Vec::new(), 0);
    pool.begin_walk().unwrap();
    while pool.walk(100, &mut |row| {
        if matches!(row, Row::NonAdminAudit(2) | Row::EndedSessions(..)) {
            encode_row(row, &mut stream).unwrap();
            rows += 1;
        }
    }) {}
    assert_eq!(rows, 2);
    fixture_of(3, "rows-senders", &stream);
}
