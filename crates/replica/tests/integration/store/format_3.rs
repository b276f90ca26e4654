//! Pins the command and rows that carry attribute lists.

use super::encoding::fixture_of;
use super::released_data::variants;
use fermata_pool::ClusterState;
use fermata_pool::access::{ApiKey, Role};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Event, Executor, JobRequest, Override, Term};
use fermata_pool::limits::{COUNT_MAX, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::{Cost, Throttle};
use fermata_pool::snapshot::{Restore, Row};
use fermata_pool::time::{Instant, Stamp};
use fermata_pool::trace::TraceContext;
use fermata_replica::format::snapshot::{RowReader, encode_row};
use fermata_replica::format::{decode_entry, encode_entry};
use std::ops::Range;

/// The variant indexes of the rows that format 3 adds.
const ROW_KINDS: Range<u32> = 28..30;
const TOKENS: &str = "rate:tokens";
const TRACE: TraceContext = TraceContext {
    trace_id: [1; 16],
    span_id: [2; 8],
    flags: 1,
};

fn put_event() -> Command {
    let kinds = [
        LimitKind::Rate(RateLimit {
            key: "tokens".into(),
            count: 1_000,
            per_seconds: 60,
            style: Some(Style::Fixed),
            burst: None,
            mode: Some(Mode::Wait),
        }),
        LimitKind::Queue(QueueLimit { amount: 10 }),
    ];
    let enabled = |kind| Limit {
        enabled: true,
        kind,
    };
    Command::PutEvent {
        event: Box::new(Event {
            id: "e".into(),
            enabled: true,
            limits: kinds.map(enabled).into(),
            ..Event::default()
        }),
        if_revision: None,
    }
}

fn costs(amount: u64) -> Attribute {
    let window = TOKENS.into();
    Attribute::Costs(vec![Cost { window, amount }])
}

/// Uses every attribute, and every command that takes attributes.
fn entry() -> Entry {
    let key = ApiKey {
        id: "ops".into(),
        role: Role::Admin,
        owner: "team".into(),
        ..ApiKey::default()
    };
    let request = Command::Submit(Box::new(JobRequest {
        id: "j".into(),
        event: Some("e".into()),
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    }));
    let completed = Command::Completed {
        job: "j".into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    let throttle = Throttle {
        retry_after_s: 30,
        window: Some(TOKENS.into()),
    };
    let put_override = Command::PutOverride {
        scope: TOKENS.into(),
        sizes: Override::default(),
    };
    let put_event_without_rates = put_event().with(vec![Attribute::NoInheritedRates]);
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            Command::CreateKey(key.into()),
            put_event_without_rates,
            request.with(vec![
                Attribute::Key("ops".into()),
                Attribute::Trace(TRACE),
                costs(100),
                Attribute::Tenant("acme".into()),
            ]),
            Command::Started {
                job: "j".into(),
                attempt: 1,
                from: None,
            },
            completed.with(vec![costs(40), Attribute::Throttle(throttle)]),
            Command::By {
                actor: "ops".into(),
                command: Box::new(put_override.with(vec![Attribute::Count(COUNT_MAX)])),
            },
        ],
    }
}

#[test]
fn entry_with_attributes() {
    let bytes = fixture_of(3, "entry-attributes", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn snapshot_with_job_and_definition_attributes() {
    let mut state = ClusterState::new();
    for outcome in state.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let mut stream = Vec::new();
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| encode_row(row, &mut stream).unwrap()) {}

    let mut reader = RowReader::default();
    reader.push(&fixture_of(3, "snapshot-attributes", &stream));
    let rows: Vec<Row> = std::iter::from_fn(|| reader.next_row().unwrap()).collect();
    assert!(variants(&rows).is_superset(&ROW_KINDS.collect()));
    let mut restore = Restore::default();
    for row in rows {
        restore.push(row).unwrap();
    }
    let state = restore.finish().unwrap();
    let job = state.job("j").unwrap().number;
    assert_eq!(state.format(), 3);
    assert_eq!(state.trace_context("j"), Some(TRACE));
    assert!(!state.inherits_rates("e"));
    assert_eq!(state.job_options(job).tenant.as_deref(), Some("acme"));
    assert_eq!(state.job_options(job).cost_of(TOKENS), 100);
    assert_eq!(state.throttles(job), 1);
    assert_eq!(state.override_count(TOKENS), Some(COUNT_MAX));
}
