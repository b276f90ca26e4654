//! Pins the commands, attributes and rows of named quotas and fair scheduling (S78–S95).

use super::encoding::fixture_of;
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Command, Entry, Event, Executor, Holder, JobRequest, Term, WorkerDefinition,
};
use fermata_pool::limits::{JobLimit, Limit, LimitKind, QueueLimit, Style};
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, QuotaUse, ZoneCalendar};
use fermata_pool::outcome::Outcome;
use fermata_pool::quota::Cost;
use fermata_pool::snapshot::{Restore, Row};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::{RowReader, encode_row};
use fermata_replica::format::{decode_entry, encode_entry};

const NOW: Instant = Instant::from_ms(1_780_000_000_123);
const PERIODS: [Period; 3] = [Period::Day, Period::Week, Period::Month];

fn calendar(period: Period) -> ZoneCalendar {
    let boundaries = [1, 2].map(|count| NOW.plus_s(count * u64::from(period.nominal_s())));
    ZoneCalendar::new("UTC", period, boundaries.into())
}

fn put_quota(name: &str) -> Command {
    let [day, week, month] = PERIODS.map(|period| {
        let time_zone = "UTC".into();
        QuotaRate::new("tokens", 1_000, Length::Period { period, time_zone })
    });
    let minute = Length::Seconds {
        per_seconds: 60,
        style: Style::TokenBucket,
        burst: Some(20),
    };
    let mut quota = Quota::new(name);
    quota.max = Some(1);
    quota.rates = vec![QuotaRate::new("requests", 10, minute), week, month];
    quota.per_tenant.max = Some(1);
    quota.per_tenant.queue = Some(5);
    quota.per_tenant.rates = vec![day];
    quota.reserve_percent = 10;
    Command::PutQuota {
        quota: Box::new(quota),
        if_revision: None,
        calendars: PERIODS.map(calendar).into(),
    }
}

fn use_quota(id: &str, amount: u64, timeout_s: u64) -> Command {
    let mut request = QuotaUse::new("llm");
    request.id = Some(id.into());
    request.costs = vec![Cost {
        window: "tokens".into(),
        amount,
    }];
    request.tenant = Some("acme".into());
    request.priority = 1;
    request.timeout_s = timeout_s;
    request.is_charge = timeout_s == 0;
    Command::UseQuota(Box::new(request))
}

fn submit(id: &str, event: Option<&str>, limits: Vec<Limit>) -> Command {
    Command::Submit(Box::new(JobRequest {
        id: id.into(),
        event: event.map(Into::into),
        executor: Some(Executor::Caller),
        limits,
        ..JobRequest::default()
    }))
}

fn entry() -> Entry {
    let put_event = Command::PutEvent {
        event: Box::new(Event {
            id: "e".into(),
            enabled: true,
            limits: vec![Limit::quota("llm")],
            ..Event::default()
        }),
        if_revision: None,
    };
    let own_numbers = [
        LimitKind::Job(JobLimit {
            amount: 7,
            cap_key: Some("llm".into()),
            ..JobLimit::default()
        }),
        LimitKind::Queue(QueueLimit { amount: 3 }),
    ];
    let own_numbers = own_numbers.map(|kind| Limit {
        enabled: true,
        kind,
    });
    let by_ops = |command| Command::By {
        actor: "ops".into(),
        command: Box::new(command),
    };
    Entry {
        term: Term(1),
        stamp: Stamp::utc(NOW),
        commands: vec![
            Command::Takeover,
            Command::RaiseFormat { to: 3 },
            by_ops(put_quota("llm")),
            put_quota("deleted"),
            by_ops(Command::DeleteQuota {
                quota: "deleted".into(),
                if_revision: None,
            }),
            Command::SetCalendar(calendar(Period::Week)),
            by_ops(put_event.with(vec![Attribute::QueueTimeout(60)])),
            submit("confirmed", Some("e"), Vec::new()).with(vec![Attribute::Confirm]),
            submit("waiting", Some("e"), Vec::new()),
            submit("timed-out", Some("e"), Vec::new()).with(vec![Attribute::QueueTimeout(0)]),
            submit("governed", None, own_numbers.into()),
            use_quota("charge", 900, 0),
            use_quota("take", 500, 30),
        ],
    }
}

#[test]
fn entry_with_quota_commands() {
    let bytes = fixture_of(3, "entry-quotas", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn snapshot_with_quotas_and_calendars() {
    let mut state = ClusterState::new();
    for outcome in state.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let (mut stream, mut deadlines) = (Vec::new(), 0);
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        encode_row(row, &mut stream).unwrap();
        if let Row::JobAttributes(_, list) = row {
            deadlines += usize::from(list.contains(&Attribute::QueueDeadline(NOW.plus_s(60))));
        }
    }) {}
    assert!(deadlines > 0);

    let restored = restore(&fixture_of(3, "snapshot-quotas", &stream));
    assert_eq!(restored.digest(), state.digest());
    assert!(restored.calendars().eq(&PERIODS.map(calendar)));
    let usage = restored.quota_usage("llm", Some("acme"), NOW).unwrap();
    assert_eq!((usage.queued, usage.rates[0].used), (1, 900));
}

/// A heavy job has waited for a slot, and now waits for a worker that it has reserved.
#[test]
fn snapshot_with_tags_accounts_and_a_reservation() {
    let job = |id: &str, executor, weight| {
        let kind = LimitKind::Job(JobLimit {
            weight: Some(weight),
            cap_key: Some("llm".into()),
            ..JobLimit::default()
        });
        let own = Limit {
            enabled: true,
            kind,
        };
        let queue = Limit {
            enabled: true,
            kind: LimitKind::Queue(QueueLimit { amount: 9 }),
        };
        Command::Submit(Box::new(JobRequest {
            id: id.into(),
            executor: Some(executor),
            limits: vec![own, queue],
            ..JobRequest::default()
        }))
    };
    let mut commands = vec![Command::Takeover, Command::RaiseFormat { to: 3 }];
    commands.extend([
        put_quota("llm"),
        Command::PutWorker {
            worker: WorkerDefinition {
                id: "s".into(),
                enabled: true,
                max_jobs: Some(2),
                ..WorkerDefinition::default()
            },
            if_revision: None,
        },
        Command::WorkerSeen(Holder {
            worker: "s".into(),
            incarnation: "1".into(),
        }),
        Command::Submit(Box::new(JobRequest {
            id: "light".into(),
            ..JobRequest::default()
        })),
        job("first", Executor::Caller, 1),
        job("second", Executor::Caller, 1),
        job("heavy", Executor::Worker, 2),
        Command::Cancel {
            job: "first".into(),
        },
        Command::Cancel {
            job: "second".into(),
        },
    ]);
    let mut state = ClusterState::new();
    for outcome in state
        .apply(
            1,
            &Entry {
                commands,
                ..entry()
            },
        )
        .outcomes
        .unwrap()
    {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    let (mut stream, mut rows) = (Vec::new(), 0);
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        encode_row(row, &mut stream).unwrap();
        rows += usize::from(matches!(
            row,
            Row::HeadGates(..) | Row::HeadTag(..) | Row::ShareClock(..) | Row::ShareAccount(..)
        ));
    }) {}
    assert_eq!(rows, 4);
    let restored = restore(&fixture_of(3, "snapshot-scheduling", &stream));
    assert_eq!(restored.digest(), state.digest());
    restored.check_invariants().unwrap();
}

fn restore(bytes: &[u8]) -> ClusterState {
    let mut reader = RowReader::default();
    reader.push(bytes);
    let mut restore = Restore::default();
    while let Some(row) = reader.next_row().unwrap() {
        restore.push(row).unwrap();
    }
    restore.finish().unwrap()
}
