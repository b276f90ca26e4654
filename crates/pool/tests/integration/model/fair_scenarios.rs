//! Generates scenarios in which heads need several contended gates (S91–S96).
//!
//! All jobs of a scenario agree on the limits of a few buckets, pools and workers. A backlog is
//! submitted first. Failed jobs are retried, and takes drain the rates, so the competition lasts.

use super::contention::{enabled, put_override};
use super::fair_openings::{opening, step_after};
use super::named_quota_scenarios::{QuotaOperation, Usage, window_operation};
use super::scenarios::{Advance, Leader, Operation, Scenario, Sender, Step, with_worker};
use super::strategies::{holder, id, style};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, Settings, WorkerDefinition};
use fermata_pool::limits::{
    JobLimit, Limit, LimitKind, Mode, QueueLimit, RateLimit, RetryLimit, Style,
};
use fermata_pool::named_quota::{Length, Quota, QuotaRate, QuotaUse};
use fermata_pool::quota::{Cost, Take};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

const ENTRIES_MAX: usize = 50;
/// The capacity of every rate that has costs.
const UNITS: u64 = 6;
/// More tenants than a quota remembers debts of. Only the first four submit jobs.
const TENANTS: [&str; 18] = [
    "a", "f", "m", "z", "b", "c", "d", "e", "g", "h", "i", "j", "k", "l", "n", "o", "p", "q",
];

/// The limits that the jobs of a scenario share.
#[derive(Clone, Debug)]
struct Limits {
    buckets: Vec<RateLimit>,
    /// The pools `cap:k1`, which is the quota's, and `cap:k2`.
    pools: Vec<JobLimit>,
    /// The share of the submissions that go to the quota, and of those that need a worker.
    governed: f64,
    on_workers: f64,
    /// Whether many limits are in `skip` mode, and backoffs are frequent.
    backs_off: bool,
}

fn length() -> impl Strategy<Value = (u64, Style)> {
    (select(vec![2_u64, 3, 5, 7]), style())
}

fn limits() -> impl Strategy<Value = Limits> {
    let buckets = prop::collection::vec(length(), 3).prop_map(|lengths| {
        let bucket = |(number, (per_seconds, style))| RateLimit {
            key: id("r", number),
            count: UNITS,
            per_seconds,
            style: Some(style),
            burst: None,
            mode: Some(Mode::Wait),
        };
        (1_u8..).zip(lengths).map(bucket).collect()
    });
    let pools = prop::collection::vec((1_u64..4, select(vec![0_u64, 0, 3])), 2).prop_map(|sizes| {
        let pool = |(number, (amount, rate))| JobLimit {
            amount,
            rate,
            window: Some(2),
            style: Some(Style::Sliding),
            cap_key: Some(id("k", number)),
            ..JobLimit::default()
        };
        (1_u8..).zip(sizes).map(pool).collect()
    });
    let shares = (select(vec![0.1, 0.5, 0.9]), select(vec![0.1, 0.6, 0.9]));
    let parts = (buckets, pools, shares, prop::bool::weighted(0.25));
    parts.prop_map(
        |(buckets, pools, (governed, on_workers), backs_off)| Limits {
            buckets,
            pools,
            governed,
            on_workers,
            backs_off,
        },
    )
}

fn put_quota() -> impl Strategy<Value = Operation> {
    let rate = |unit: &'static str, count: u64| {
        length().prop_map(move |(per_seconds, style)| {
            let burst = None;
            QuotaRate::new(
                unit,
                count,
                Length::Seconds {
                    per_seconds,
                    style,
                    burst,
                },
            )
        })
    };
    let rates = (
        rate("tokens", UNITS + 2),
        weighted(0.5, rate("requests", 4)),
    );
    let per_tenant = (
        weighted(0.2, 1_u64..3),
        weighted(0.3, rate("tokens", UNITS)),
    );
    let reserve = select(vec![0_u64, 0, 25]);
    (weighted(0.7, 1_u64..4), rates, per_tenant, reserve).prop_map(
        |(max, (tokens, requests), (tenant_max, tenant_rate), reserve)| {
            let mut quota = Box::new(Quota::new("k1"));
            (quota.max, quota.queue, quota.reserve_percent) = (max, 30, reserve);
            quota.rates = requests.into_iter().chain([tokens]).collect();
            quota.per_tenant.max = tenant_max;
            quota.per_tenant.rates = Vec::from_iter(tenant_rate);
            Operation::Named(QuotaOperation::Put(quota, None, (1, 1)))
        },
    )
}

fn put_worker(number: u8) -> impl Strategy<Value = Command> {
    (any::<bool>(), weighted(0.97, 2_u32..5)).prop_map(move |(in_group, max_jobs)| {
        Command::PutWorker {
            worker: WorkerDefinition {
                id: id("s", number).into(),
                groups: Vec::from_iter((in_group || number == 0).then(|| "g0".into())),
                max_jobs,
                enabled: true,
            },
            if_revision: None,
        }
    })
}

fn tenant() -> impl Strategy<Value = Option<&'static str>> {
    weighted(0.85, select(&TENANTS[..4]))
}

fn cost() -> impl Strategy<Value = u64> {
    select(vec![1_u64, 1, 1, 2, 2, 4, 5, UNITS])
}

pub(crate) fn priority() -> impl Strategy<Value = i8> {
    select(vec![0_i8, 0, 0, 0, 0, 1, 1, -1])
}

/// The limits and bucket costs of one job.
fn needs(limits: &Limits) -> impl Strategy<Value = (Vec<Limit>, Vec<Cost>)> + use<> {
    let own_pool = JobLimit {
        amount: 1,
        ..JobLimit::default()
    };
    let others = select(vec![
        limits.pools[1].clone(),
        limits.pools[1].clone(),
        own_pool,
    ]);
    let pool = (
        weighted(limits.governed, Just(limits.pools[0].clone())),
        others,
    );
    let buckets = prop_oneof![
        3 => subsequence(limits.buckets.clone(), 0..=1),
        2 => subsequence(limits.buckets.clone(), 1..=2).prop_shuffle(),
    ];
    let uses = prop::collection::vec(
        (
            weighted(0.7, cost()),
            prop::bool::weighted(if limits.backs_off { 0.5 } else { 0.03 }),
        ),
        2,
    );
    let extras = (weighted(0.25, 2_u64..4), prop::bool::weighted(0.8));
    (pool, buckets, uses, extras).prop_map(
        |((governed, other), buckets, uses, (weight, retries))| {
            let pool = JobLimit {
                weight,
                ..governed.unwrap_or(other)
            };
            let retry = RetryLimit {
                amount: 20,
                duration: 1,
                backoff: None,
            };
            let mut kinds = vec![
                LimitKind::Job(pool),
                LimitKind::Queue(QueueLimit { amount: 30 }),
            ];
            kinds.extend(retries.then_some(LimitKind::Retry(retry)));
            let mut costs = Vec::new();
            for (mut bucket, (cost, skips)) in buckets.into_iter().zip(uses) {
                let window = format!("rate:{}", bucket.key).into();
                costs.extend(cost.map(|amount| Cost { window, amount }));
                bucket.mode = bucket.mode.filter(|_| !skips);
                kinds.push(LimitKind::Rate(bucket));
            }
            (kinds.into_iter().map(enabled).collect(), costs)
        },
    )
}

fn submit(limits: &Limits) -> impl Strategy<Value = Operation> + use<> {
    let worker = weighted(limits.on_workers, weighted(0.3, Just(vec!["g0".into()])));
    let order = (priority(), weighted(0.05, 1_u64..9));
    let parts = (needs(limits), cost(), tenant(), order, worker);
    parts.prop_map(|((limits, mut costs), amount, tenant, (priority, delay_s), worker)| {
        let is_governed = |limit: &Limit| {
            matches!(&limit.kind, LimitKind::Job(it) if it.cap_key.as_deref() == Some("k1"))
        };
        if limits.iter().any(is_governed) {
            let window = "tokens".into();
            costs.push(Cost { window, amount });
        }
        let mut attributes = Vec::from_iter((!costs.is_empty()).then_some(Attribute::Costs(costs)));
        attributes.extend(worker.is_none().then_some(Attribute::Confirm));
        let request = Box::new(JobRequest {
            limits,
            priority: Some(priority),
            delay_s,
            executor: worker.is_none().then_some(Executor::Caller),
            targets: worker.flatten(),
            ..JobRequest::default()
        });
        let request = Box::new(Operation::Submit(request, None));
        Operation::Named(QuotaOperation::Submit(request, Usage::new(tenant, None), attributes))
    })
}

/// A charge, or a take that waits if it has an ID.
fn use_quota(usage: Usage, priority: i8, is_charge: bool, has_id: bool) -> Operation {
    let mut request = Box::new(QuotaUse::new("k1"));
    (request.priority, request.timeout_s, request.is_charge) = (priority, 1_000, is_charge);
    Operation::Named(QuotaOperation::Use(request, usage, has_id))
}

pub(crate) fn completion() -> impl Strategy<Value = Operation> {
    let report = (weighted(0.4, 0..2 * UNITS), weighted(0.03, Just(2_u64)));
    (any::<u8>(), report).prop_map(|(job, (tokens, retry_after_s))| {
        let completed = Box::new(Operation::Completed {
            job,
            attempt: 0,
            code: 1,
            from: Sender::Unnamed,
        });
        let usage = Usage::new(None, tokens);
        Operation::Named(QuotaOperation::Report(completed, usage, retry_after_s))
    })
}

/// A backoff of a bucket, or in most scenarios a take of one unit.
fn back_off(limits: &Limits) -> impl Strategy<Value = Operation> + use<> {
    let for_s = weighted(if limits.backs_off { 0.9 } else { 0.05 }, 1_u64..9);
    (select(limits.buckets.clone()), for_s).prop_map(|(limit, for_s)| {
        let scope = format!("rate:{}", limit.key).into();
        Operation::Plain(match for_s {
            Some(for_s) => Command::BackOff { scope, for_s },
            None => Command::Take(Box::new(Take { limit, cost: 1 })),
        })
    })
}

/// Something that ends holds.
fn disturbance() -> impl Strategy<Value = Operation> {
    let scope = || select(vec!["rate:r1", "rate:r2", "rate:r3", "cap:k2"]).prop_map(Box::from);
    let plain = prop_oneof![
        8 => (scope(), 1_u64..9).prop_map(|(scope, for_s)| Command::BackOff { scope, for_s }),
        2 => scope().prop_map(|scope| Command::Reset { scope }),
        2 => scope().prop_map(|scope| Command::DeleteOverride { scope }),
        3 => (0_u8..3).prop_flat_map(put_worker),
        3 => holder().prop_map(Command::WorkerSeen),
        1 => holder().prop_map(Command::WorkerOffline),
    ];
    let on_window = (any::<u8>(), window_operation());
    prop_oneof![
        8 => plain.prop_map(Operation::Plain),
        2 => any::<u8>().prop_map(Operation::Cancel),
        2 => put_override(),
        1 => put_quota(),
        2 => on_window.prop_map(|(nth, it)| Operation::Named(QuotaOperation::OnWindow(nth, Box::new(it)))),
    ]
}

fn step(limits: &Limits) -> impl Strategy<Value = Step> + use<> {
    let (attempt, from) = (0, Sender::Unnamed);
    let take = (select(limits.buckets.clone()), cost())
        .prop_map(|(limit, cost)| Command::Take(Box::new(Take { limit, cost })));
    let flags = (prop::bool::weighted(0.2), prop::bool::weighted(0.3));
    let of_quota = (tenant(), cost(), priority(), flags).prop_map(
        |(tenant, tokens, priority, (is_charge, has_id))| {
            use_quota(
                Usage::new(tenant, Some(tokens)),
                priority,
                is_charge,
                has_id,
            )
        },
    );
    let operation = prop_oneof![
        3 => submit(limits).boxed(),
        6 => any::<u8>().prop_map(move |job| Operation::Started { job, attempt, from }),
        8 => completion(),
        3 => back_off(limits),
        6 => take.prop_map(Operation::Plain),
        2 => of_quota,
        2 => disturbance().boxed(),
    ];
    let charge = |tenant| use_quota(Usage::new(Some(tenant), Some(0)), 0, true, false);
    let operations = prop_oneof![
        25 => prop::collection::vec(operation, 1..6),
        1 => Just(Vec::from(TENANTS.map(charge))),
    ];
    let advance = prop_oneof![
        3 => select(vec![0_i64, 400_000, 1_000_000]).prop_map(Advance::Us),
        3 => Just(Advance::ToDeadline(0)),
    ];
    let leader = prop_oneof![80 => Just(Leader::Same), 1 => Just(Leader::New { zone: "UTC" })];
    (advance, leader, operations).prop_map(|(advance, leader, operations)| Step {
        advance,
        leader,
        operations,
    })
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let work = limits().prop_flat_map(|limits| {
        (
            weighted(0.7, (any::<usize>(), select(limits.buckets.clone()))),
            prop::collection::vec(submit(&limits).boxed(), 0..20),
            prop::collection::vec(step(&limits).boxed(), 1..ENTRIES_MAX),
        )
    });
    let workers = (put_worker(0), weighted(0.5, put_worker(1)));
    (workers, put_quota(), work).prop_map(|(workers, quota, (script, backlog, rest))| {
        let settings = Box::new(Settings {
            start_timeout_s: 86_400,
            ..Settings::default()
        });
        let if_revision = None;
        let mut setup = vec![
            Command::RaiseFormat { to: 3 },
            Command::PutSettings {
                settings,
                if_revision,
            },
        ];
        setup.extend(
            workers
                .1
                .into_iter()
                .chain([workers.0])
                .flat_map(with_worker),
        );
        let mut steps = vec![step_after(0, vec![quota])];
        steps.extend(
            script
                .iter()
                .flat_map(|(nth, bucket)| opening(*nth, bucket)),
        );
        steps.push(step_after(0, backlog));
        steps.extend(rest);
        Scenario {
            zone: "UTC",
            begins_us: 1_772_452_790_000_000,
            setup,
            steps,
        }
    })
}
