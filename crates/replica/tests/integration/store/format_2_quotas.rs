//! Pins the commands and rows of costs, settlements, backoffs and tenants.

use super::encoding::{fixture_of, restored_fixture};
use fermata_pool::ClusterState;
use fermata_pool::command::{Command, Entry, Event, Executor, JobRequest, Override, Term};
use fermata_pool::job::Note;
use fermata_pool::limits::{COUNT_MAX, Limit, LimitKind, Mode, QueueLimit, RateLimit, Style};
use fermata_pool::outcome::{JobStatus, Outcome};
use fermata_pool::quota::{Cost, JobOptions, Report, Take, Throttle};
use fermata_pool::time::{Instant, Stamp};
use fermata_replica::format::{decode_entry, encode_entry};

const NOW_MS: i64 = 1_780_000_000_123;
const TOKENS: &str = "rate:tokens";
const COST: u64 = COUNT_MAX / 4;

fn rate(key: &str, style: Style) -> RateLimit {
    RateLimit {
        key: key.into(),
        count: COUNT_MAX,
        per_seconds: 60,
        style: Some(style),
        burst: None,
        mode: Some(Mode::Wait),
    }
}

fn limits() -> Vec<Limit> {
    let kinds = [
        LimitKind::Rate(rate("tokens", Style::Fixed)),
        LimitKind::Queue(QueueLimit { amount: 10 }),
    ];
    let enabled = |kind| Limit {
        enabled: true,
        kind,
    };
    kinds.map(enabled).into()
}

fn cost(window: &str, amount: u64) -> Cost {
    let window = window.into();
    Cost { window, amount }
}

/// Without an event, the job has a pool of its own and drops inherited rates.
fn submit(id: &str, event: Option<&str>, tenant: &str) -> Command {
    Command::SubmitWithOptions {
        request: Box::new(JobRequest {
            id: id.into(),
            event: event.map(Into::into),
            limits: event.map_or_else(limits, |_| Vec::new()),
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        }),
        options: Box::new(JobOptions {
            costs: vec![cost(TOKENS, COST)],
            tenant: Some(tenant.into()),
            drops_inherited_rates: event.is_none(),
        }),
        key: None,
        trace: None,
    }
}

fn run(job: &str, report: Report) -> [Command; 3] {
    [
        submit(job, Some("e"), "acme"),
        Command::Started {
            job: job.into(),
            attempt: 1,
            from: None,
        },
        Command::CompletedWithReport {
            job: job.into(),
            attempt: 1,
            code: 0,
            description: "".into(),
            from: None,
            report: Box::new(report),
        },
    ]
}

fn job_commands() -> Vec<Command> {
    let settlement = Report {
        costs: vec![cost(TOKENS, 3 * COST - 1), cost("rate:unused", 0)],
        throttle: None,
    };
    let throttle = Report {
        costs: vec![cost(TOKENS, 0)],
        throttle: Some(Throttle {
            retry_after_s: 30,
            window: Some(TOKENS.into()),
        }),
    };
    let mut commands = vec![Command::PutEventWith {
        event: Box::new(Event {
            id: "e".into(),
            enabled: true,
            limits: limits(),
            ..Event::default()
        }),
        if_revision: None,
        inherit_rates: false,
    }];
    commands.extend(run("settled", settlement));
    commands.extend(run("throttled", throttle));
    commands.extend([
        submit("acme-2", Some("e"), "acme"),
        submit("bolt-1", Some("e"), "bolt"),
        submit("alone", None, "bolt"),
        // One start fits, so that acme has a turn when the next backoff begins.
        Command::ClearBackoff {
            scope: TOKENS.into(),
        },
        Command::BackOff {
            scope: TOKENS.into(),
            for_s: 45,
        },
    ]);
    commands
}

fn entry() -> Entry {
    let take = |key, style| {
        let (limit, cost) = (rate(key, style), COUNT_MAX - 2);
        Command::Take(Box::new(Take { limit, cost }))
    };
    let mut commands = vec![
        Command::Takeover,
        Command::RaiseFormat { to: 2 },
        take("sliding", Style::Sliding),
        take("bucket", Style::TokenBucket),
        Command::PutLargeOverride {
            scope: "rate:overridden".into(),
            sizes: Override::default(),
            count: COUNT_MAX - 3,
        },
    ];
    commands.extend(job_commands());
    Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(NOW_MS)),
        commands,
    }
}

/// Applies the entry, and restores the frozen snapshot of the result.
fn restored() -> ClusterState {
    let mut state = ClusterState::new();
    for outcome in state.apply(1, &entry()).outcomes.unwrap() {
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }
    restored_fixture(2, "snapshot-quotas", state)
}

#[test]
fn an_entry_with_quotas() {
    let bytes = fixture_of(2, "entry-quotas", &encode_entry(&entry()).unwrap());
    assert_eq!(decode_entry(&bytes).unwrap(), entry());
}

#[test]
fn a_snapshot_with_large_counts_and_a_backoff() {
    let (state, now) = (restored(), Instant::from_ms(NOW_MS));
    let remaining = |window| state.window_usage(window, now).unwrap().remaining;
    assert_eq!(
        state.window_usage(TOKENS, now).unwrap().count,
        COUNT_MAX - 1
    );
    assert_eq!(remaining("rate:sliding"), 2);
    assert_eq!(remaining("rate:bucket"), 2);
    assert_eq!(state.override_count("rate:overridden"), Some(COUNT_MAX - 3));
    let until = Instant::from_ms(NOW_MS + 45_000);
    assert_eq!(state.backoff_until(TOKENS, now), Some(until));
    assert!(!state.inherits_rates("e"));
}

#[test]
fn a_snapshot_with_tenants_and_reports() {
    let mut state = restored();
    let number = |id| state.job(id).unwrap().number;
    assert_eq!(state.throttles(number("throttled")), 1);
    let options = state.job_options(number("alone"));
    assert_eq!(options.cost_of(TOKENS), COST);
    assert!(options.drops_inherited_rates);
    let notes = &state.job("settled").unwrap().job.meta;
    let is_settled = |note: &Note| matches!(note, Note::Settled(it) if it.actual == 3 * COST - 1);
    assert!(notes.iter().any(|line| is_settled(&line.note)));
    let heads: Vec<_> = state.tenants("event:e", "").map(|it| it.head).collect();
    assert_eq!(heads, ["acme-2", "bolt-1"]);

    // acme had the last turn, so bolt is first in the next window.
    let next_window = Entry {
        term: Term(1),
        stamp: Stamp::utc(Instant::from_ms(NOW_MS + 60_000)),
        commands: Vec::new(),
    };
    let moves = state.apply(2, &next_window).moves;
    let starts = moves
        .iter()
        .filter(|it| matches!(it.status, JobStatus::Starting { .. }));
    let position = |id: &str| starts.clone().position(|it| *it.job == *id).unwrap();
    assert!(position("bolt-1") < position("acme-2"));
}
