//! Generates high-contention scenarios.
//!
//! In [`scenario`], many pools wait for a few buckets and scarce workers, so waiter classes merge,
//! split and change gates. In [`mixed_gates`], pools also have their own rates, so competing heads
//! wait at different gates.

use super::scenarios::{
    Advance, Leader, Operation, Scenario, Step, ZONES, attempt, sender, with_worker,
};
use super::strategies::{holder, id};
use fermata_pool::command::{
    Algo, Command, Event, Executor, JobRequest, Override, Settings, WorkerDefinition,
};
use fermata_pool::limits::{
    JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style,
};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

/// Maximum entries per contention scenario.
const ENTRIES_MAX: usize = 80;
/// Maximum entries per mixed-gate scenario.
const MIXED_GATE_ENTRIES_MAX: usize = 20;
/// Pools that are named by a key.
const KEYS: u8 = 8;
/// The number of events. Each may be deleted and recreated.
const EVENTS: u8 = 3;

pub(crate) fn enabled(kind: LimitKind) -> Limit {
    Limit {
        enabled: true,
        kind,
    }
}

/// Mostly `wait`, because skipped jobs create no contention.
fn mode() -> impl Strategy<Value = Option<Mode>> {
    select(vec![
        Some(Mode::Wait),
        Some(Mode::Wait),
        Some(Mode::Wait),
        Some(Mode::Skip),
        None,
    ])
}

/// Limits on up to three buckets, in any order.
fn buckets() -> impl Strategy<Value = Vec<Limit>> {
    let styles = [
        ("r1", Style::Fixed),
        ("r2", Style::Sliding),
        ("r3", Style::TokenBucket),
    ];
    let some = prop_oneof![
        3 => subsequence(vec![0_usize], 0..=1),
        2 => subsequence(vec![0_usize, 1, 2], 1..=3),
    ];
    let sizes = prop::collection::vec((1_u64..4, select(vec![1_u64, 3, 10]), mode()), 3);
    (some.prop_shuffle(), sizes).prop_map(move |(some, sizes)| {
        let limit = |nth: usize| {
            let ((key, style), (count, per_seconds, mode)) = (styles[nth], sizes[nth]);
            enabled(LimitKind::Rate(RateLimit {
                key: key.into(),
                count,
                per_seconds,
                style: Some(style),
                burst: None,
                mode,
            }))
        };
        some.into_iter().map(limit).collect()
    })
}

/// A limit that names one of many pools, and a weight.
fn job_limit() -> impl Strategy<Value = Limit> {
    let rate = prop_oneof![3 => Just(0_u64), 1 => 1_u64..3];
    let weight = weighted(0.8, 1_u64..5);
    (
        0_u64..3,
        rate,
        select(vec![1_u64, 10]),
        weighted(0.9, 0..KEYS),
        weight,
        mode(),
    )
        .prop_map(|(amount, rate, window, key, weight, mode)| {
            enabled(LimitKind::Job(JobLimit {
                amount,
                rate,
                window: Some(window),
                cap_key: key.map(|key| id("k", key)),
                style: Some(Style::Sliding),
                align: None,
                burst: None,
                mode,
                weight,
            }))
        })
}

fn event(number: u8) -> impl Strategy<Value = Event> {
    let algo = select(vec![
        Algo::FewestJobs,
        Algo::FewestJobs,
        Algo::RoundRobin,
        Algo::Random,
        Algo::PreferLast,
    ]);
    let targets = prop_oneof![
        4 => Just(Vec::new()),
        1 => Just(vec!["g0".into()]),
        1 => Just(vec!["s1".into(), "g0".into()]),
    ];
    let retry = weighted(
        0.2,
        Just(LimitKind::Retry(RetryLimit {
            amount: 2,
            duration: 1,
            backoff: None,
        })),
    );
    (buckets(), retry, algo, targets).prop_map(move |(mut limits, retry, algo, targets)| {
        limits.extend(retry.map(enabled));
        Event {
            id: id("e", number),
            enabled: true,
            limits,
            targets,
            algo,
            ..Event::default()
        }
    })
}

fn put_event() -> impl Strategy<Value = Command> {
    (0..EVENTS)
        .prop_flat_map(event)
        .prop_map(|event| Command::PutEvent {
            event: Box::new(event),
            if_revision: None,
        })
}

fn put_worker() -> impl Strategy<Value = Command> {
    let groups = select(vec![Vec::new(), vec!["g0".into()]]);
    (0_u8..2, groups, 1_u32..7).prop_map(|(number, groups, max_jobs)| Command::PutWorker {
        worker: WorkerDefinition {
            id: id("s", number).into(),
            groups,
            max_jobs: Some(max_jobs),
            enabled: true,
        },
        if_revision: None,
    })
}

fn submit() -> impl Strategy<Value = Operation> {
    let event = weighted(0.95, 0..EVENTS);
    let queue = enabled(LimitKind::Queue(QueueLimit { amount: 5 }));
    let own = (weighted(0.95, job_limit()), weighted(0.8, Just(queue)));
    let priority = weighted(0.2, select(vec![-1_i8, 1, 2]));
    let delay_s = weighted(0.05, 1_u64..5);
    let caller = prop::bool::weighted(0.1);
    (
        event,
        own,
        weighted(0.1, buckets()),
        priority,
        delay_s,
        caller,
    )
        .prop_map(
            |(event, (job, queue), buckets, priority, delay_s, caller)| {
                // A queue limit is invalid on its own.
                let queue = queue.filter(|_| job.is_some());
                let limits = buckets.into_iter().flatten().chain(job).chain(queue);
                let request = JobRequest {
                    event: event.map(|number| id("e", number)),
                    limits: limits.collect(),
                    priority,
                    delay_s,
                    executor: caller.then_some(Executor::Caller),
                    ..JobRequest::default()
                };
                Operation::Submit(Box::new(request), None)
            },
        )
}

/// A submission with its own pool rate and contended buckets.
fn rated_submission() -> impl Strategy<Value = Operation> {
    let window = select(vec![1_u64, 2, 3, 5, 7]);
    let own_mode = select(vec![None, None, None, Some(Mode::Wait), Some(Mode::Skip)]);
    let own = (0..KEYS, window, own_mode, weighted(0.3, 1_u64..5));
    let own = own.prop_map(|(key, window, mode, weight)| {
        enabled(LimitKind::Job(JobLimit {
            amount: 0,
            rate: 1,
            window: Some(window),
            cap_key: Some(id("k", key)),
            style: Some(Style::Sliding),
            align: None,
            burst: None,
            mode,
            weight,
        }))
    });
    let keys = subsequence(vec!["r1", "r2", "r3"], 0..=3).prop_shuffle();
    let windows = prop::collection::vec((select(vec![2_u64, 6, 8, 30]), mode()), 3);
    let buckets = (keys, windows).prop_map(|(keys, windows)| {
        let limit = |(key, (per_seconds, mode)): (&str, (u64, Option<Mode>))| {
            enabled(LimitKind::Rate(RateLimit {
                key: key.into(),
                count: 1,
                per_seconds,
                style: Some(Style::Sliding),
                burst: None,
                mode,
            }))
        };
        keys.into_iter()
            .zip(windows)
            .map(limit)
            .collect::<Vec<Limit>>()
    });
    let queue = weighted(0.8, 1_u64..4);
    let times = (
        weighted(0.2, 1_u64..9),
        weighted(0.2, select(vec![-1_i8, 1])),
    );
    let caller = prop::bool::weighted(0.8);
    (own, buckets, queue, times, caller).prop_map(
        |(own, buckets, queue, (delay_s, priority), caller)| {
            let queue = queue.map(|amount| enabled(LimitKind::Queue(QueueLimit { amount })));
            let request = JobRequest {
                limits: buckets.into_iter().chain([own]).chain(queue).collect(),
                priority,
                delay_s,
                executor: caller.then_some(Executor::Caller),
                ..JobRequest::default()
            };
            Operation::Submit(Box::new(request), None)
        },
    )
}

fn scope() -> impl Strategy<Value = Box<str>> {
    prop_oneof![
        3 => select(vec!["rate:r1", "rate:r2", "rate:r3"]).prop_map(Into::into),
        2 => (0..KEYS).prop_map(|key| id("cap:k", key)),
    ]
}

pub(crate) fn put_override() -> impl Strategy<Value = Operation> {
    let sizes = (
        weighted(0.7, 0_u32..4),
        weighted(0.3, select(vec![1_u32, 10])),
        weighted(0.5, 0_u32..3),
    );
    let ends_ms = weighted(0.4, select(vec![1_i64, 1_000, 10_000]));
    (scope(), sizes, ends_ms).prop_map(|(scope, (count, window_s, amount), ends_ms)| {
        Operation::Override {
            sizes: Override {
                count,
                window_s,
                amount: amount.filter(|_| !scope.starts_with("rate:")),
                ..Override::default()
            },
            scope,
            ends_ms,
        }
    })
}

fn operation() -> impl Strategy<Value = Operation> {
    let job = any::<u8>;
    let started = (job(), attempt(), sender());
    let completed = (job(), attempt(), select(vec![0, 0, 0, 1]), sender());
    let plain = prop_oneof![
        2 => put_event(),
        2 => (0..EVENTS).prop_map(|number| Command::DeleteEvent {
            event: id("e", number),
            if_revision: None,
        }),
        3 => put_worker(),
        3 => holder().prop_map(Command::WorkerSeen),
        1 => holder().prop_map(Command::WorkerOffline),
        2 => scope().prop_map(|scope| Command::Reset { scope }),
        3 => scope().prop_map(|scope| Command::DeleteOverride { scope }),
    ];
    prop_oneof![
        60 => submit(),
        20 => started.prop_map(|(job, attempt, from)| Operation::Started { job, attempt, from }),
        20 => completed.prop_map(|(job, attempt, code, from)| Operation::Completed {
            job,
            attempt,
            code,
            from,
        }),
        4 => job().prop_map(Operation::Cancel),
        6 => put_override(),
        8 => plain.prop_map(Operation::Plain),
    ]
}

fn advance() -> impl Strategy<Value = Advance> {
    let offset_us = || select(vec![0_i64, 0, 0, -1, 1]);
    prop_oneof![
        12 => Just(Advance::Us(0)),
        6 => select(vec![1_000_i64, 400_000, 1_000_000]).prop_map(Advance::Us),
        1 => Just(Advance::Us(10_000_000)),
        8 => offset_us().prop_map(Advance::ToDeadline),
        2 => (any::<u8>(), offset_us()).prop_map(|(nth, offset_us)| Advance::ToEnd(nth, offset_us)),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let leader = prop_oneof![
        60 => Just(Leader::Same),
        1 => select(ZONES.to_vec()).prop_map(|zone| Leader::New { zone }),
    ];
    let operations = prop_oneof![
        1 => prop::collection::vec(operation(), 0..1),
        4 => prop::collection::vec(operation(), 1..2),
        2 => prop::collection::vec(operation(), 1..5),
    ];
    (advance(), leader, operations).prop_map(|(advance, leader, operations)| Step {
        advance,
        leader,
        operations,
    })
}

fn setup() -> impl Strategy<Value = Vec<Command>> {
    let events = (event(0), event(1), event(2));
    let workers = prop::collection::vec(put_worker(), 1..3);
    let start_timeout_s = select(vec![86_400_u32, 86_400, 5]);
    (events, workers, start_timeout_s).prop_map(|(events, workers, start_timeout_s)| {
        let settings = Settings {
            start_timeout_s,
            ..Settings::default()
        };
        let mut setup = vec![Command::PutSettings {
            settings: Box::new(settings),
            if_revision: None,
        }];
        let events = [events.0, events.1, events.2];
        setup.extend(events.map(|event| Command::PutEvent {
            event: Box::new(event),
            if_revision: None,
        }));
        setup.extend(workers.into_iter().flat_map(with_worker));
        setup
    })
}

pub(crate) fn mixed_gates() -> impl Strategy<Value = Scenario> {
    let operation = prop_oneof![12 => rated_submission(), 2 => submit(), 1 => operation()].boxed();
    let advance = prop_oneof![
        4 => select(vec![0_i64, 400_000, 1_000_000]).prop_map(Advance::Us),
        1 => Just(Advance::ToDeadline(0)),
    ];
    let step =
        (advance, prop::collection::vec(operation, 1..5)).prop_map(|(advance, operations)| Step {
            advance,
            leader: Leader::Same,
            operations,
        });
    let steps = prop::collection::vec(step, 1..MIXED_GATE_ENTRIES_MAX);
    (setup(), steps).prop_map(|(setup, steps)| Scenario {
        zone: "UTC",
        begins_us: 1_772_452_790_000_000,
        setup,
        steps,
    })
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let steps = prop::collection::vec(step(), 1..ENTRIES_MAX);
    (setup(), steps).prop_map(|(setup, steps)| Scenario {
        zone: "UTC",
        begins_us: 1_772_452_790_000_000,
        setup,
        steps,
    })
}
