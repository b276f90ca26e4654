//! Pins the commands and rows of format 5 that concern parents and nested permits.

use std::collections::BTreeSet;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Entry, Executor, JobRequest, Term};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::snapshot::Row;
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

use super::encoding::{fixture_of, restored_fixture};

pub(super) fn put(name: &str, change: impl FnOnce(&mut Quota)) -> Command {
    let mut quota = Quota::new(name);
    change(&mut quota);
    Command::put_quota(quota, None, Vec::new(), Vec::new())
}

pub(super) fn permit(id: &str, quota: &str, more: &[Attribute]) -> Command {
    let request = JobRequest {
        id: id.into(),
        limits: vec![Limit::quota(quota)],
        executor: Some(Executor::Caller),
        priority: Some(-1),
        ..JobRequest::default()
    };
    Command::Submit(Box::new(request)).with([&[Attribute::Confirm], more].concat())
}

#[test]
fn loans_accounts_paces_and_dormant_queues_are_restored() {
    let (per_seconds, style, burst) = (10, Style::Sliding, None);
    let rate = QuotaRate::new(
        "requests",
        2,
        Length::Seconds {
            per_seconds,
            style,
            burst,
        },
    );
    let tenant = |name: &str| [Attribute::Tenant(name.into())];
    let borrows = |id: &str| Attribute::Borrows(id.into());
    let mut commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 5 },
        put("org", |quota| quota.rates = vec![rate]),
        put("llm", |quota| quota.options.parents = vec!["org".into()]),
        put("x", |quota| quota.max = Some(1)),
        put("y", |quota| quota.max = Some(1)),
        permit("x1", "x", &[]),
        permit("y1", "y", &[]),
        permit("x2", "x", &[borrows("x1"), Attribute::NamesHolder]),
        permit("waits", "y", &[borrows("x2")]),
        permit("deadlocked", "x", &[borrows("y1")]),
    ];
    commands.extend((0..12).map(|n| permit(&format!("a{n}"), "llm", &tenant("a"))));
    commands.push(permit("b", "llm", &tenant("b")));
    let prepare = vec![Command::PrepareEdit {
        quota: "org".into(),
    }];
    let mut state = ClusterState::new();
    for (index, name, commands) in [
        (1, "entry-nested", commands),
        (2, "entry-prepare-edit", prepare),
    ] {
        let stamp = Stamp::utc(Instant::from_ms(1_780_000_000_000).plus_s(10 * index));
        let entry = Entry {
            term: Term(1),
            stamp,
            commands,
        };
        let bytes = fixture_of(5, name, &encode_entry(&entry).unwrap());
        state.apply(index, &decode_entry(&bytes).unwrap());
    }
    let mut state = restored_fixture(5, "snapshot-parents", state);
    let reason = Reason::ConcurrencyLimited;
    assert_eq!(
        state.job_status("deadlocked"),
        Some(JobStatus::Aborted { reason })
    );

    let mut kinds = BTreeSet::new();
    state.begin_walk().unwrap();
    while state.walk(100, &mut |row| {
        kinds.extend(match row {
            Row::Nesting(..) => Some("nesting"),
            Row::HeadAccount(..) => Some("account"),
            Row::BatchPace(..) => Some("pace"),
            Row::DormantQueue(..) => Some("dormant"),
            Row::DormantUntil(..) => Some("until"),
            _ => None,
        });
    }) {}
    assert_eq!(kinds.len(), 5, "{kinds:?}");
}
