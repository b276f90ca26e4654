//! Generates random scenarios for a small cluster.
//!
//! Steps refer to jobs by position and to times by upcoming deadlines, so a scenario stays
//! meaningful while it is shrunk.

use super::event_scenarios::EventOperation;
use super::named_quota_scenarios::QuotaOperation;
use super::quota_scenarios::Additions;
use super::strategies::{
    holder, id, limits, priority, put_event, put_worker, revision_guard, scope, settings, targets,
};
use fermata_pool::command::{Category, Command, EventKind, Executor, Holder, JobRequest, Override};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

/// Maximum entries per scenario.
const ENTRIES_MAX: usize = 80;
/// Maximum jobs per scenario.
pub(crate) const JOBS_MAX: usize = 30;

/// Leader time zones, including a half-hour DST shift and a half-hour offset.
pub(crate) const ZONES: [&str; 4] = [
    "UTC",
    "America/New_York",
    "Australia/Lord_Howe",
    "Asia/Kolkata",
];

/// One generated entry.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) advance: Advance,
    pub(crate) leader: Leader,
    pub(crate) operations: Vec<Operation>,
}

/// How much time passes before an entry.
#[derive(Clone, Debug)]
pub(crate) enum Advance {
    Us(i64),
    /// To the next deadline, plus an offset in µs.
    ToDeadline(i64),
    /// To the n-th next window expiry, plus an offset in µs.
    ToEnd(u8, i64),
}

/// The proposer of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Leader {
    Same,
    New {
        zone: &'static str,
    },
    /// A deposed leader, which may retry its takeover.
    Old {
        takes_over: bool,
    },
}

/// One generated command.
#[derive(Clone, Debug)]
pub(crate) enum Operation {
    Plain(Command),
    Triggers(super::trigger_scenarios::TriggerOperation),
    Submit(Box<JobRequest>, Option<(u8, u8)>),
    /// Repeats an earlier submission, with or without a change.
    Resubmit {
        job: u8,
        other: bool,
    },
    Started {
        job: u8,
        attempt: i8,
        from: Sender,
    },
    Completed {
        job: u8,
        attempt: i8,
        code: i32,
        from: Sender,
    },
    Missing {
        job: u8,
        attempt: i8,
        from: Sender,
    },
    StartActionFailed {
        job: u8,
        attempt: i8,
    },
    Cancel(u8),
    CallerSeen(u8),
    LeaseExpired(u8),
    /// Another operation with costs, a tenant, a report or large counts added.
    WithQuotas(Box<Operation>, Additions),
    /// An operation of format 3 on named quotas.
    Named(QuotaOperation),
    /// An operation of format 6 on events or waiting jobs.
    Events(EventOperation),
    /// An override with a relative expiry in milliseconds.
    Override {
        scope: Box<str>,
        sizes: Override,
        ends_ms: Option<i64>,
    },
}

/// The sender of a command about an attempt.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sender {
    Unnamed,
    Holder,
    Other(u8),
}

pub(crate) fn submit() -> impl Strategy<Value = Operation> {
    let event = weighted(
        0.95,
        prop_oneof![20 => 0_u8..3, 10 => Just(0), 1 => Just(9)],
    );
    let delay_s = weighted(
        0.15,
        select(vec![0_u64, 1, 10, 86_400, 31_622_400, 31_622_401]),
    );
    let own_limits = prop_oneof![4 => Just(Vec::new()), 1 => limits(0.7)];
    let own_targets = weighted(0.2, targets());
    let caller = weighted(0.2, any::<bool>());
    let parent = weighted(0.2, (any::<u8>(), 0_u8..3));
    let workflow = prop::bool::weighted(0.1);
    let lease_s = weighted(0.3, 1_u64..100);
    let parts = (
        event,
        weighted(
            0.3,
            prop_oneof![30 => priority(), 1 => select(vec![-101_i8, 101])],
        ),
        delay_s,
        own_limits,
        own_targets,
        caller,
    );
    (parts, parent, workflow, lease_s).prop_map(
        |((event, priority, delay_s, limits, targets, caller), parent, workflow, lease_s)| {
            let event = event.map(|number| id("e", number));
            let request = JobRequest {
                event: if workflow { Some("w".into()) } else { event },
                params: priority.map(|it| it.to_string().into_bytes().into()),
                priority,
                limits,
                targets,
                delay_s,
                executor: caller.filter(|_| !workflow).map(|caller| {
                    if caller {
                        Executor::Caller
                    } else {
                        Executor::Worker
                    }
                }),
                lease_s: lease_s.filter(|_| caller == Some(true) && !workflow),
                ..JobRequest::default()
            };
            Operation::Submit(Box::new(request), parent)
        },
    )
}

pub(crate) fn sender() -> impl Strategy<Value = Sender> {
    prop_oneof![
        3 => Just(Sender::Unnamed),
        6 => Just(Sender::Holder),
        1 => any::<u8>().prop_map(Sender::Other),
    ]
}

pub(crate) fn attempt() -> impl Strategy<Value = i8> {
    prop_oneof![8 => Just(0_i8), 1 => Just(-1), 1 => Just(1)]
}

pub(crate) fn operation() -> impl Strategy<Value = Operation> {
    let job = any::<u8>;
    let started = (job(), attempt(), sender());
    let completed = (job(), attempt(), select(vec![0, 1, -1]), sender());
    let sizes = (
        weighted(0.6, select(vec![0_u32, 1, 2, 4, 1_000_000])),
        weighted(0.4, select(vec![1_u32, 7, 60, 3_600, 604_800])),
        weighted(0.4, 0_u32..3),
    );
    let ends_ms = weighted(0.4, select(vec![1_i64, 1_000, 10_000, 60_000]));
    let put_override =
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
        });
    let category =
        (0_u8..2, limits(0.3), revision_guard()).prop_map(|(number, limits, if_revision)| {
            let category = Box::new(Category {
                id: id("c", number),
                title: "".into(),
                limits,
            });
            Command::PutCategory {
                category,
                if_revision,
            }
        });
    let definitions = prop_oneof![
        6 => put_event(),
        2 => (0_u8..3, revision_guard()).prop_map(|(number, if_revision)| Command::DeleteEvent {
            event: id("e", number),
            if_revision,
        }),
        2 => category,
        1 => (0_u8..2, revision_guard()).prop_map(|(number, if_revision)| Command::DeleteCategory {
            category: id("c", number),
            if_revision,
        }),
        1 => (settings(), revision_guard()).prop_map(|(settings, if_revision)| Command::PutSettings {
            settings: Box::new(settings),
            if_revision,
        }),
        4 => put_worker(),
        6 => holder().prop_map(Command::WorkerSeen),
        1 => holder().prop_map(Command::WorkerOffline),
        1 => holder().prop_map(Command::WorkerLost),
        1 => (0_u8..3).prop_map(|number| Command::DrainWorker { worker: id("s", number) }),
        1 => holder().prop_map(Command::WorkerDraining),
        1 => (holder(), 0_u64..3).prop_map(|(worker, settings_revision)| Command::WorkerTold {
            holder: worker,
            settings_revision,
        }),
        1 => (0_u8..3, revision_guard()).prop_map(|(number, if_revision)| Command::DeleteWorker { worker: id("s", number), if_revision }),
        3 => scope().prop_map(|scope| Command::Reset { scope }),
        1 => Just(Command::ResetAll),
        4 => scope().prop_map(|scope| Command::DeleteOverride { scope }),
        1 => Just(Command::ResetStats),
        1 => Just(Command::RaiseFormat { to: 2 }),
    ];
    prop_oneof![
        60 => submit(),
        2 => (job(), any::<bool>()).prop_map(|(job, other)| Operation::Resubmit { job, other }),
        25 => started.prop_map(|(job, attempt, from)| Operation::Started { job, attempt, from }),
        18 => completed.prop_map(|(job, attempt, code, from)| Operation::Completed { job, attempt, code, from }),
        1 => (job(), attempt(), sender()).prop_map(|(job, attempt, from)| Operation::Missing { job, attempt, from }),
        1 => (job(), attempt()).prop_map(|(job, attempt)| Operation::StartActionFailed { job, attempt }),
        4 => job().prop_map(Operation::Cancel),
        1 => job().prop_map(Operation::CallerSeen),
        1 => job().prop_map(Operation::LeaseExpired),
        5 => put_override,
        12 => definitions.prop_map(Operation::Plain),
    ]
}

pub(crate) fn advance() -> impl Strategy<Value = Advance> {
    let offset_us = || select(vec![0_i64, 0, 0, -1, 1, -1_000, 1_000]);
    prop_oneof![
        10 => Just(Advance::Us(0)),
        12 => select(vec![1_i64, 1_000, 400_000, 1_000_000, 5_500_000]).prop_map(Advance::Us),
        1 => select(vec![60_000_000_i64, 3_600_000_000, 86_400_000_000, 700_000_000_000])
            .prop_map(Advance::Us),
        1 => (-5_000_000_i64..0).prop_map(Advance::Us),
        4 => offset_us().prop_map(Advance::ToDeadline),
        3 => (any::<u8>(), offset_us()).prop_map(|(nth, offset_us)| Advance::ToEnd(nth, offset_us)),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let leader = prop_oneof![
        60 => Just(Leader::Same),
        2 => select(ZONES.to_vec()).prop_map(|zone| Leader::New { zone }),
        1 => any::<bool>().prop_map(|takes_over| Leader::Old { takes_over }),
    ];
    let operations = prop_oneof![
        1 => prop::collection::vec(operation(), 0..1),
        6 => prop::collection::vec(operation(), 1..2),
        2 => prop::collection::vec(operation(), 1..5),
    ];
    (advance(), leader, operations).prop_map(|(advance, leader, operations)| Step {
        advance,
        leader,
        operations,
    })
}

/// Defines a worker and brings it online.
pub(crate) fn with_worker(worker: Command) -> Vec<Command> {
    let Command::PutWorker {
        worker: definition, ..
    } = &worker
    else {
        return Vec::new();
    };
    let holder = Holder {
        worker: Box::from(&*definition.id),
        incarnation: "i0".into(),
    };
    vec![worker, Command::WorkerSeen(holder)]
}

/// The setup commands.
fn setup() -> impl Strategy<Value = Vec<Command>> {
    let events = prop::collection::vec(put_event(), 3..6);
    let workers = prop::collection::vec(put_worker(), 1..4);
    let category = limits(0.3).prop_map(|limits| {
        let category = Box::new(Category {
            id: "c0".into(),
            title: "".into(),
            limits,
        });
        Command::PutCategory {
            category,
            if_revision: None,
        }
    });
    let settings = weighted(0.8, settings());
    (events, workers, weighted(0.3, category), settings).prop_map(
        |(mut events, workers, category, settings)| {
            let mut setup: Vec<Command> = Vec::new();
            setup.extend(settings.map(|settings| Command::PutSettings {
                settings: Box::new(settings),
                if_revision: None,
            }));
            setup.extend(category);
            for (number, event) in (0_u8..3).zip(&mut events) {
                if let Command::PutEvent { event, .. } = event
                    && event.kind == EventKind::Event
                {
                    event.id = id("e", number);
                }
            }
            setup.extend(events);
            setup.extend(workers.into_iter().flat_map(with_worker));
            setup
        },
    )
}

#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) zone: &'static str,
    pub(crate) begins_us: i64,
    pub(crate) setup: Vec<Command>,
    pub(crate) steps: Vec<Step>,
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    scenario_of(ENTRIES_MAX)
}

pub(crate) fn scenario_of(entries_max: usize) -> impl Strategy<Value = Scenario> {
    let zone = select(ZONES.to_vec());
    // An ordinary noon, and just before DST changes in the two zones that have them.
    let begins_us = select(vec![
        1_772_452_790_000_000_i64,
        1_772_953_199_000_000,
        1_775_311_000_000_001,
        1_790_000_399_999_000,
    ]);
    let steps = prop::collection::vec(step(), 1..entries_max);
    (zone, begins_us, setup(), steps).prop_map(|(zone, begins_us, setup, steps)| Scenario {
        zone,
        begins_us,
        setup,
        steps,
    })
}
