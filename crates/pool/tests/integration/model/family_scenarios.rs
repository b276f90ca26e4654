//! Generates work in related quotas, with changes of parents, plans and leaders (S131, S132).

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::Limit;
use fermata_pool::named_quota::{
    Assignment, Length, Plan, Quota, QuotaRate, QuotaUse, TenantLimits,
};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::fair_openings::step_after;
use super::fair_scenarios::{completion, priority};
use super::families::QUEUE_DEFAULT;
use super::named_quota_scenarios::{QuotaOperation, Usage, window_operation};
use super::override_scenarios::control;
use super::scenarios::{Advance, Leader, Operation, Scenario, Sender, Step};
use super::strategies::style;

const ENTRIES_MAX: usize = 35;
/// In the order of their creation.
const NAMES: [&str; 4] = ["org", "db", "k1", "k2"];
/// The model has no paces, which only longer queues start (S135).
const QUEUE: u64 = 6;

fn rate(unit: &'static str, counts: std::ops::Range<u64>) -> impl Strategy<Value = QuotaRate> {
    (counts, select(vec![2_u64, 5, 7]), style()).prop_map(move |(count, per_seconds, style)| {
        QuotaRate::new(
            unit,
            count,
            Length::Seconds {
                per_seconds,
                style,
                burst: None,
            },
        )
    })
}

fn tenant_limits() -> impl Strategy<Value = TenantLimits> {
    (
        weighted(0.25, 1_u64..3),
        weighted(0.1, 1_u64..3),
        weighted(0.35, rate("tokens", 3..9)),
    )
        .prop_map(|(max, queue, rate)| {
            let mut limits = TenantLimits::default();
            (limits.max, limits.queue, limits.rates) = (max, queue, Vec::from_iter(rate));
            limits
        })
}

fn quota(name: &'static str, parents: &[&'static str]) -> BoxedStrategy<Quota> {
    let parents = subsequence(parents.to_vec(), 0..=parents.len().min(2)).prop_shuffle();
    let rates = (
        weighted(0.4, rate("requests", 2..6)),
        weighted(0.7, rate("tokens", 4..12)),
    );
    // The first two quotas get too little work of their own for a long queue.
    let longest = if NAMES[..2].contains(&name) {
        QUEUE_DEFAULT
    } else {
        QUEUE
    };
    let queue = prop_oneof![20 => Just(longest), 9 => Just(QUEUE), 1 => Just(0)];
    let own = (weighted(0.5, 1_u64..5), queue, select(vec![0_u64, 0, 25]));
    let tenants = (tenant_limits(), tenant_limits(), 1_u64..4);
    let quota = (parents, rates, own, tenants).prop_map(move |(parents, rates, own, tenants)| {
        let (mut quota, mut plan) = (Quota::new(name), Plan::default());
        (quota.max, quota.queue, quota.reserve_percent) = own;
        (quota.per_tenant, plan.limits, plan.weight) = tenants;
        plan.name = "gold".into();
        quota.rates = rates.0.into_iter().chain(rates.1).collect();
        quota.options.parents = parents.into_iter().map(Box::from).collect();
        quota.options.plans = vec![plan];
        quota
    });
    quota.boxed()
}

fn put(quota: Quota) -> Command {
    Command::put_quota(quota, None, Vec::new(), Vec::new())
}

fn put_quota(name: &'static str, parents: &[&'static str]) -> BoxedStrategy<Operation> {
    quota(name, parents)
        .prop_map(|quota| Operation::Plain(put(quota)))
        .boxed()
}

/// An edit that keeps the quota's shape (S147). It may change nothing.
pub(crate) fn resize(stored: &Quota, new: &Quota, part: u8) -> Command {
    let mut quota = stored.clone();
    let rates = quota.rates.iter_mut();
    match part {
        0 | 1 => quota.max = new.max,
        2 => (quota.queue, quota.per_tenant.queue) = (new.queue, new.per_tenant.queue),
        3 => quota.reserve_percent = 25 - quota.reserve_percent,
        4 => rates.for_each(|rate| rate.count = rate.count.div_ceil(2)),
        5 => rates.for_each(|rate| rate.count *= 2),
        6 => quota.options.plans[0].weight = new.options.plans[0].weight,
        _ => quota.options.parents.reverse(),
    }
    put(quota)
}

fn name() -> impl Strategy<Value = &'static str> {
    prop_oneof![select(&NAMES[..]), select(&NAMES[2..])]
}

fn tenant() -> impl Strategy<Value = &'static str> {
    select(vec!["a", "a", "b", "c"])
}

fn assignment() -> impl Strategy<Value = Operation> {
    let plan = weighted(0.7, prop_oneof![9 => Just("gold"), 1 => Just("unknown")]);
    (select(&NAMES[..]), tenant(), plan).prop_map(|(quota, tenant, plan)| {
        let mut assignment = Box::<Assignment>::default();
        (assignment.quota, assignment.tenant) = (quota.into(), tenant.into());
        assignment.plan = plan.map(Box::from);
        Operation::Plain(Command::AssignPlan(assignment))
    })
}

/// A permit, take or charge. A new leader refunds the permits that are not confirmed.
fn work() -> impl Strategy<Value = Operation> {
    let usage = (weighted(0.75, tenant()), select(vec![1_u64, 1, 2, 3, 4]));
    (name(), usage, priority(), 0..10).prop_map(|(name, (tenant, tokens), priority, kind)| {
        let usage = Usage::new(tenant, Some(tokens));
        if kind < 3 {
            let mut request = Box::new(QuotaUse::new(name));
            (request.priority, request.timeout_s) = (priority, 1_000);
            request.is_charge = kind == 0;
            return Operation::Named(QuotaOperation::Use(request, usage, kind == 2));
        }
        let job_request = Box::new(JobRequest {
            limits: vec![Limit::quota(name)],
            priority: Some(priority),
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        });
        let attributes = Vec::from_iter((kind > 4).then_some(Attribute::Confirm));
        Operation::Named(QuotaOperation::Submit(
            Box::new(Operation::Submit(job_request, None)),
            usage,
            attributes,
        ))
    })
}

fn step() -> impl Strategy<Value = Step> {
    let (attempt, from) = (0, Sender::Unnamed);
    let on_window = (any::<u8>(), window_operation())
        .prop_map(|(nth, it)| Operation::Named(QuotaOperation::OnWindow(nth, Box::new(it))));
    let operation = prop_oneof![
        12 => work(),
        10 => completion(),
        2 => any::<u8>().prop_map(move |job| Operation::Started { job, attempt, from }),
        2 => assignment(),
        2 => name().prop_flat_map(|name| put_quota(name, &NAMES[..3])),
        3 => (select(&NAMES[..]).prop_flat_map(|name| quota(name, &[])), 0_u8..8)
            .prop_map(|(new, part)| Operation::Named(QuotaOperation::Resize(Box::new(new), part))),
        3 => on_window.boxed(),
        3 => control().boxed(),
        1 => any::<u8>().prop_map(Operation::Cancel),
        1 => any::<u8>().prop_map(Operation::CallerSeen),
        1 => any::<u8>().prop_map(Operation::LeaseExpired),
        3 => (any::<u8>(), 1_u64..4).prop_map(move |(job, retry_after_s)| {
            let completed = Box::new(Operation::Completed { job, attempt, code: 1, from });
            Operation::Named(QuotaOperation::Report(completed, Usage::default(), Some(retry_after_s)))
        }),
    ];
    let advance = select(vec![
        Advance::Us(0),
        Advance::Us(400_000),
        Advance::ToDeadline(0),
    ]);
    let leader = prop_oneof![12 => Just(Leader::Same), 1 => Just(Leader::New { zone: "UTC" })];
    (
        advance,
        leader,
        prop::collection::vec(operation.boxed(), 1..5),
    )
        .prop_map(|(advance, leader, operations)| Step {
            advance,
            leader,
            operations,
        })
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let quotas = Vec::from_iter((0..NAMES.len()).map(|at| put_quota(NAMES[at], &NAMES[..at])));
    let opening = (
        quotas,
        prop::collection::vec(assignment(), 0..5),
        prop::collection::vec(work(), 0..16),
    );
    (
        opening,
        prop::collection::vec(step().boxed(), 1..ENTRIES_MAX),
    )
        .prop_map(|(opening, rest)| {
            let opening = <[_; 3]>::from(opening).map(|operations| step_after(0, operations));
            Scenario {
                zone: "UTC",
                begins_us: 1_772_452_790_000_000,
                setup: vec![Command::RaiseFormat { to: 4 }],
                steps: opening.into_iter().chain(rest).collect(),
            }
        })
}
