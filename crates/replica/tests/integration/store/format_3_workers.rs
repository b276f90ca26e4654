//! Pins the attributes and rows for interruptions, retry placement and server expiry (S75–S77).

use super::encoding::fixture_of;
use fermata_pool::Pool;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Claim, Command, Entry, Holder, Launch, ServerDefinition};
use fermata_pool::job::{JobNumber, PastAttempts, ServerNumber};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::encode_row;
use fermata_replica::format::{decode_entry, encode_entry};

const NOW: Instant = Instant::from_ms(1_780_000_000_123);

fn entry() -> Entry {
    let register = |id: &str| {
        let server = ServerDefinition {
            id: id.into(),
            enabled: true,
            ..ServerDefinition::default()
        };
        Command::PutServer {
            server,
            if_revision: None,
        }
        .with(vec![Attribute::SelfRegistered])
    };
    let retry = LimitKind::Retry(RetryLimit {
        amount: 1,
        duration: 5,
        backoff: None,
    });
    let started = |attempt| Command::Started {
        job: "j".into(),
        attempt,
        from: None,
    };
    let failed = |attempt| Command::Completed {
        job: "j".into(),
        attempt,
        code: 1,
        description: "".into(),
        from: None,
    };
    Entry {
        claim: Claim(1),
        stamp: Stamp::utc(NOW),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            register("online"),
            register("idle"),
            Command::ServerSeen(Holder {
                server: "online".into(),
                incarnation: "1".into(),
            }),
            Command::Launch(Box::new(Launch {
                id: "j".into(),
                limits: vec![Limit {
                    enabled: true,
                    kind: retry,
                }],
                ..Launch::default()
            })),
            started(1),
            failed(1).with(vec![Attribute::Interrupted]),
            started(2),
            failed(2),
        ],
    }
}

#[test]
fn entry_with_worker_attributes() {
    let bytes = fixture_of(3, "entry-workers", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn snapshot_with_past_attempts_and_server_expiries() {
    let mut pool = Pool::new();
    pool.apply(1, &entry());
    let (mut stream, mut expiries, mut past) = (Vec::new(), Vec::new(), Vec::new());
    pool.begin_walk().unwrap();
    while pool.walk(100, &mut |row| {
        encode_row(row, &mut stream).unwrap();
        match row {
            Row::ServerExpiry(server, at) => expiries.push((*server, *at)),
            Row::PastAttempts(job, it) => past.push((*job, PastAttempts::clone(it))),
            _ => {}
        }
    }) {}
    let tomorrow = Some(NOW.plus_s(86_400));
    assert_eq!(
        expiries,
        [(ServerNumber(1), None), (ServerNumber(2), tomorrow)]
    );
    let mut expected = PastAttempts {
        interruptions: 1,
        ..PastAttempts::default()
    };
    expected.failed_on.push("online".into());
    assert_eq!(past, [(JobNumber(1), expected)]);
    fixture_of(3, "snapshot-workers", &stream);
}
