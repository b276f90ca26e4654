//! Callers that hold permits in a loop, in virtual time. The fairness benchmark uses this too.

use std::collections::BTreeMap;

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest};
use fermata_pool::limits::{Limit, Style};
use fermata_pool::named_quota::{Assignment, Length, Plan, Quota, QuotaRate};
use fermata_pool::time::Instant;

use super::harness::{BEGIN, Cluster, costs};

pub(crate) const WINDOW_MS: i64 = 5_000;

pub(crate) fn tokens(count: u64, style: Style) -> Vec<QuotaRate> {
    vec![QuotaRate::new(
        "tokens",
        count,
        Length::Seconds {
            per_seconds: 5,
            style,
            burst: None,
        },
    )]
}

pub(crate) fn gold(weight: u64, rates: Vec<QuotaRate>) -> Vec<Plan> {
    let mut plan = Plan::default();
    (plan.name, plan.weight, plan.limits.rates) = ("gold".into(), weight, rates);
    vec![plan]
}

pub(crate) fn put(quota: &Quota) -> Command {
    Command::put_quota(quota.clone(), None, Vec::new(), Vec::new())
}

pub(crate) fn assign(quota: &str, tenant: &str, plan: Option<&str>) -> Command {
    let mut assignment = Box::<Assignment>::default();
    (assignment.quota, assignment.tenant, assignment.plan) =
        (quota.into(), tenant.into(), plan.map(Into::into));
    Command::AssignPlan(assignment)
}

/// The empty tenant means none.
pub(crate) fn permit(id: &str, (quota, tenant): (&str, &str), cost: u64, priority: i8) -> Command {
    let request = JobRequest {
        id: id.into(),
        limits: vec![Limit::quota(quota)],
        executor: Some(Executor::Caller),
        priority: Some(priority),
        ..JobRequest::default()
    };
    let mut attributes = vec![Attribute::Confirm];
    attributes.extend((cost != 1).then(|| Attribute::Costs(costs("tokens", cost))));
    attributes.extend((!tenant.is_empty()).then(|| Attribute::Tenant(tenant.into())));
    Command::Submit(Box::new(request)).with(attributes)
}

pub(crate) fn completion(cluster: &Cluster, id: &str) -> Command {
    Command::Completed {
        job: id.into(),
        attempt: cluster.state.job(id).expect("a job").job.attempt,
        code: 0,
        description: "".into(),
        from: None,
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Callers {
    pub(crate) quota: &'static str,
    pub(crate) tenant: &'static str,
    pub(crate) count: usize,
    pub(crate) run_ms: i64,
    pub(crate) pause_ms: i64,
    pub(crate) cost: u64,
    pub(crate) priority: i8,
}

pub(crate) const BACKLOG: Callers = Callers {
    quota: "q",
    tenant: "a",
    count: 120,
    run_ms: 10,
    pause_ms: 0,
    cost: 1,
    priority: 0,
};

/// Returns each group's starts per window, after the first `warm_up` windows. `respond` gets the
/// millisecond of a start, and returns the attributes of its completion.
pub(crate) fn run(
    cluster: &mut Cluster,
    groups: &[Callers],
    (warm_up, windows): (i64, i64),
    mut respond: impl FnMut(i64) -> Vec<Attribute>,
) -> Vec<f64> {
    let (mut events, mut group_of) = (BTreeMap::<Instant, Vec<Command>>::new(), Vec::new());
    let submit = |group: usize, group_of: &mut Vec<usize>| {
        group_of.push(group);
        permit(
            &(group_of.len() - 1).to_string(),
            (groups[group].quota, groups[group].tenant),
            groups[group].cost,
            groups[group].priority,
        )
    };
    for (group, callers) in groups.iter().enumerate() {
        events
            .entry(BEGIN)
            .or_default()
            .extend((0..callers.count).map(|_| submit(group, &mut group_of)));
    }
    let mut starts = vec![0.0; groups.len()];
    while let Some(now) = events
        .keys()
        .next()
        .copied()
        .into_iter()
        .chain(cluster.state.next_deadline())
        .min()
    {
        let now_ms = (now.us() - BEGIN.us()) / 1_000;
        if now_ms >= (warm_up + windows) * WINDOW_MS {
            break;
        }
        cluster.now = now;
        cluster.apply_all(events.remove(&now).unwrap_or_default());
        for id in std::mem::take(&mut cluster.starts) {
            let (group, report) = (
                group_of[id.parse::<usize>().expect("a number")],
                respond(now_ms),
            );
            let is_requeued = report
                .iter()
                .any(|attribute| matches!(attribute, Attribute::Throttle(_)));
            let ends_at = now.plus_us(groups[group].run_ms * 1_000);
            events
                .entry(ends_at)
                .or_default()
                .push(completion(cluster, &id).with(report));
            if !is_requeued {
                events
                    .entry(ends_at.plus_us(groups[group].pause_ms * 1_000))
                    .or_default()
                    .push(submit(group, &mut group_of));
                starts[group] += f64::from(now_ms >= warm_up * WINDOW_MS) / windows as f64;
            }
        }
    }
    starts
}
