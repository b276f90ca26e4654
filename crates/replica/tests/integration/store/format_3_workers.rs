//! Pins the attributes and rows for interruptions, retry placement and worker expiry (S75–S77).

use super::encoding::fixture_of;
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Holder, JobRequest, Term, WorkerDefinition};
use fermata_pool::job::{JobNumber, PastAttempts, WorkerNumber};
use fermata_pool::limits::{Limit, LimitKind, RetryLimit};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::encode_row;
use fermata_replica::format::{decode_entry, encode_entry};

const NOW: Instant = Instant::from_ms(1_780_000_000_123);

fn entry() -> Entry {
    let register = |id: &str| {
        let worker = WorkerDefinition {
            id: id.into(),
            enabled: true,
            ..WorkerDefinition::default()
        };
        Command::PutWorker {
            worker,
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
        term: Term(1),
        stamp: Stamp::utc(NOW),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            register("online"),
            register("idle"),
            Command::WorkerSeen(Holder {
                worker: "online".into(),
                incarnation: "1".into(),
            }),
            Command::Submit(Box::new(JobRequest {
                id: "j".into(),
                limits: vec![Limit {
                    enabled: true,
                    kind: retry,
                }],
                ..JobRequest::default()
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
fn snapshot_with_past_attempts_and_worker_expiries() {
    let mut state = ClusterState::new();
    state.apply(1, &entry());
    let (mut stream, mut expiries, mut past) = (Vec::new(), Vec::new(), Vec::new());
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        encode_row(row, &mut stream).unwrap();
        match row {
            Row::WorkerExpiry(worker, at) => expiries.push((*worker, *at)),
            Row::PastAttempts(job, it) => past.push((*job, PastAttempts::clone(it))),
            _ => {}
        }
    }) {}
    let tomorrow = Some(NOW.plus_s(86_400));
    assert_eq!(
        expiries,
        [(WorkerNumber(1), None), (WorkerNumber(2), tomorrow)]
    );
    let mut expected = PastAttempts {
        interruptions: 1,
        ..PastAttempts::default()
    };
    expected.failed_on.push("online".into());
    assert_eq!(past, [(JobNumber(1), expected)]);
    fixture_of(3, "snapshot-workers", &stream);
}
