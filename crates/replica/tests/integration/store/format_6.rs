//! Pins the rows of format 6.

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{
    Command, Entry, Event, Executor, Holder, JobRequest, Term, WorkerDefinition,
};
use fermata_pool::job::Note;
use fermata_pool::limits::{Limit, LimitKind, Mode, RateLimit};
use fermata_pool::named_quota::{
    Length, Period, Quota, QuotaRate, QuotaReset, QuotaUse, ZoneCalendar,
};
use fermata_pool::refund::RefundCause;
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::snapshot::{RowReader, encode_row};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};
use super::format_5_parents::{permit, put};

/// A pool of this format with the quota `q`, which has one slot, after these commands.
pub(super) fn pool_after(format: u32, more: impl IntoIterator<Item = Command>) -> ClusterState {
    let mut commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: format },
        put("q", |quota| quota.max = Some(1)),
    ];
    commands.extend(more);
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(1_780_000_000_123)),
        commands,
    };
    let mut state = ClusterState::new();
    state.apply(1, &entry);
    state
}

/// The encoding of the rows that pass a test.
pub(super) fn encoded_rows(state: &mut ClusterState, is_wanted: fn(&Row) -> bool) -> Vec<u8> {
    let mut encoded = Vec::new();
    state.begin_walk().expect("no other snapshot");
    while state.walk(100, &mut |row| {
        if is_wanted(row) {
            encode_row(row, &mut encoded).expect("a row");
        }
    }) {}
    encoded
}

fn permit_with_key(key: u32) -> Command {
    let kind = LimitKind::Rate(RateLimit {
        key: format!("k{key}").into(),
        count: 9,
        per_seconds: 60,
        style: None,
        burst: None,
        mode: Some(Mode::Wait),
    });
    let enabled = true;
    let request = JobRequest {
        id: format!("p{key}").into(),
        limits: vec![Limit::quota("q"), Limit { enabled, kind }],
        executor: Some(Executor::Caller),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request)).with(vec![Attribute::Confirm, Attribute::Tenant("a".into())])
}

/// The stored lanes include their hashes, so this also pins the hash function.
#[test]
fn lanes_flows_and_followers_are_restored() {
    let complete = |job: &str| Command::Completed {
        job: job.into(),
        attempt: 1,
        code: 0,
        description: "".into(),
        from: None,
    };
    let commands = (0..22).map(permit_with_key);
    let state = pool_after(6, commands.chain([complete("p0"), complete("p1")]));
    let mut state = restored_fixture(6, "snapshot-lanes", state);
    assert_eq!(state.job_counts().queued, 19);
    assert!(!encoded_rows(&mut state, |row| matches!(row, Row::Flow(..))).is_empty());
    assert!(!encoded_rows(&mut state, |row| matches!(row, Row::Follower(..))).is_empty());
}

/// The migration outlasts an entry only in a large state, so its row is pinned alone.
#[test]
fn lane_migration_row_keeps_its_position() {
    let permits = (0..2_010).map(|number| permit(&format!("p{number}"), "q", &[]));
    let mut state = pool_after(5, permits.chain([Command::RaiseFormat { to: 6 }]));
    let encoded = encoded_rows(&mut state, |row| matches!(row, Row::LaneMigration(_)));
    let mut reader = RowReader::default();
    reader.push(&fixture_of(6, "rows-migration", &encoded));
    let row = reader.next_row().unwrap();
    assert!(matches!(row, Some(Row::LaneMigration(_))), "{row:?}");
}

#[test]
fn refunds_reached_limits_and_leader_changes_are_restored() {
    let submit = |id: &str, limits| {
        Command::Submit(Box::new(JobRequest {
            id: id.into(),
            limits,
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        }))
    };
    let once = || {
        let kind = LimitKind::Rate(RateLimit {
            key: "once".into(),
            count: 1,
            per_seconds: 3_600,
            style: None,
            burst: None,
            mode: None,
        });
        vec![Limit {
            enabled: true,
            kind,
        }]
    };
    let no_slot = submit("no-slot", vec![Limit::quota("q")]).with(vec![Attribute::QueueTimeout(0)]);
    let mut state = pool_after(
        6,
        [
            submit("starting", once()),
            submit("skipped", once()),
            permit("holder", "q", &[]),
            no_slot,
        ],
    );
    let entry = Entry {
        term: Term(2),
        stamp: state.stamp(),
        commands: vec![
            Command::Takeover.with(vec![Attribute::Leader(3)]),
            Command::ResetAll.with(vec![Attribute::KeepBudgets]),
        ],
    };
    let bytes = fixture_of(6, "entry-takeover", &encode_entry(&entry).unwrap());
    state.apply(2, &decode_entry(&bytes).unwrap());

    let state = restored_fixture(6, "snapshot-refunds", state);
    assert_eq!(state.refunds(RefundCause::Takeover), 1);
    let changes = state
        .leader_changes()
        .map(|(term, change)| (term, change.leader, change.refunded));
    assert_eq!(Vec::from_iter(changes), [(2, Some(3), 1)]);
    let note = |job, line: usize| &state.job(job).unwrap().job.meta[line].note;
    assert!(matches!(note("starting", 1), Note::Refunded { .. }));
    assert!(matches!(note("skipped", 0), Note::LimitReached(_)));
    assert!(matches!(note("no-slot", 0), Note::LimitReached(_)));
}

/// A worker that is dedicated to the event `e`, which has the quota `q` and a `max` of 1.
fn dedicated_event() -> Vec<Command> {
    let event = Box::new(Event {
        id: "e".into(),
        enabled: true,
        limits: vec![Limit::quota("q")],
        ..Event::default()
    });
    let worker = WorkerDefinition {
        id: "s".into(),
        enabled: true,
        ..WorkerDefinition::default()
    };
    let if_revision = None;
    vec![
        Command::PutEvent { event, if_revision }.with(vec![Attribute::Max(1)]),
        Command::PutWorker {
            worker,
            if_revision,
        }
        .with(vec![Attribute::Events(vec!["e".into()])]),
        Command::WorkerSeen(Holder {
            worker: "s".into(),
            incarnation: "1".into(),
        }),
    ]
}

#[test]
fn pauses_filters_results_and_promotions_are_restored() {
    let submit = |id: &str, key: &str| {
        let submit = JobRequest {
            id: id.into(),
            event: Some("e".into()),
            ..JobRequest::default()
        };
        let attributes = vec![Attribute::DedupKey(key.into()), Attribute::Replace];
        Command::Submit(Box::new(submit)).with(attributes)
    };
    let pause = |scope: &str| Command::Pause {
        scope: scope.into(),
        for_s: Some(60),
        note: "incident".into(),
    };
    let (job, attempt) = (Box::<str>::from("failed"), 1);
    let mut commands = dedicated_event();
    commands.extend([
        submit("failed", "a"),
        submit("replaced", "b"),
        submit("second", "b"),
        submit("promoted", "c"),
        Command::Promote {
            job: "promoted".into(),
            priority: Some(0),
        },
        pause("event:e"),
        pause("cap:q"),
        Command::Resume {
            scope: "cap:q".into(),
        },
        Command::Started {
            job: job.clone(),
            attempt,
            from: None,
        },
        Command::Completed {
            job,
            attempt,
            code: 1,
            description: "".into(),
            from: None,
        }
        .with(vec![Attribute::NoRetry]),
    ]);
    let mut state = pool_after(6, []);
    let entry = Entry {
        term: Term(1),
        stamp: state.stamp(),
        commands,
    };
    let bytes = fixture_of(6, "entry-events", &encode_entry(&entry).unwrap());
    state.apply(2, &decode_entry(&bytes).unwrap());

    let state = restored_fixture(6, "snapshot-events", state);
    assert_eq!(
        &*state.pause("event:e", entry.stamp.at).unwrap().note,
        "incident"
    );
    assert_eq!(state.pause("cap:q", entry.stamp.at), None);
    assert_eq!(
        (state.event_max("e"), state.worker_events("s")),
        (Some(1), &["e".into()][..])
    );
    assert_eq!(&*state.event_results("e").unwrap().recent[0].job, "failed");
    assert_eq!(
        ["promoted", "second"].map(|job| state.position(job)),
        [Some(0), Some(1)]
    );
}

#[test]
fn adoptions_and_named_resets_are_restored() {
    let mut state = pool_after(6, [put("org", |_| {})]);
    let at = state.stamp().at.plus_s(40 * 86_400);
    let (period, time_zone) = (Period::Month, "UTC".into());
    let budget = QuotaRate::new("requests", 9, Length::Period { period, time_zone });
    let put_child = |parents: &[&str]| {
        let mut quota = Quota::new("q");
        quota.rates = vec![budget.clone()];
        quota.options.parents = parents.iter().map(|name| (*name).into()).collect();
        let calendar = ZoneCalendar::new("UTC", period, vec![at.plus_s(86_400)]);
        Command::put_quota(quota, None, vec![calendar], Vec::new())
    };
    let mut reset = Box::<QuotaReset>::default();
    (reset.quota, reset.rates) = ("q".into(), vec![budget.clone()]);
    let entry = Entry {
        term: Term(1),
        stamp: Stamp::utc(at),
        commands: vec![
            put_child(&[]),
            Command::UseQuota(Box::new(QuotaUse::new("q"))),
            Command::ResetQuota(reset),
            put_child(&["org"]),
        ],
    };
    state.apply(2, &entry);

    let mut state = restored_fixture(6, "snapshot-ledger", state);
    assert!(!encoded_rows(&mut state, |row| matches!(row, Row::Adoptions(..))).is_empty());
    let spent = |name| state.budget_use((name, None), &budget, at);
    assert_eq!(["q", "org"].map(spent), [Some((0, 0)), Some((1, 0))]);
}
