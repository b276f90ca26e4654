//! The model's limit resolution (S7, S79) and mismatch warnings (S35, S80).

use super::history::{Job, Model, Number, Plan, Scope};
use super::named_quotas::{governed_rates, settings_of};
use fermata_pool::command::JobRequest;
use fermata_pool::limits::{Align, JobLimit, Limit, LimitKind, Mode, RateLimit, RetryLimit, Style};
use fermata_pool::named_quota::Quota;
use fermata_pool::quota::{Cost, Rate};

/// The first enabled limit of each type, for `rate` of each key, in the order of the lists.
pub(crate) fn first_of_each(lists: &[&[Limit]]) -> Vec<Limit> {
    let mut found: Vec<Limit> = Vec::new();
    for limit in lists.iter().copied().flatten().filter(|it| it.enabled) {
        if !found
            .iter()
            .any(|other| same_type(&other.kind, &limit.kind))
        {
            found.push(limit.clone());
        }
    }
    found
}

pub(crate) fn same_type(one: &LimitKind, two: &LimitKind) -> bool {
    match (one, two) {
        (LimitKind::Rate(one), LimitKind::Rate(two)) => one.key == two.key,
        (LimitKind::Job(_), LimitKind::Job(_))
        | (LimitKind::Queue(_), LimitKind::Queue(_))
        | (LimitKind::Quota(_), LimitKind::Quota(_))
        | (LimitKind::Time(_), LimitKind::Time(_))
        | (LimitKind::Retry(_), LimitKind::Retry(_)) => true,
        _ => false,
    }
}

fn to_u32(number: u64) -> u32 {
    number.try_into().expect("a limit within its bounds")
}

pub(crate) fn job_limit(limits: &[Limit]) -> Option<&JobLimit> {
    limits.iter().find_map(|limit| match &limit.kind {
        LimitKind::Job(job) => Some(job),
        _ => None,
    })
}

pub(crate) fn quota_name(limits: &[Limit]) -> Option<&str> {
    limits.iter().find_map(Limit::quota_name)
}

fn own_key(limits: &[Limit]) -> Option<&str> {
    let key = job_limit(limits).and_then(|job| job.cap_key.as_deref());
    key.filter(|key| !key.is_empty())
}

/// Whether a list names a quota and another capacity key (S79).
pub(crate) fn has_conflict(limits: &[Limit]) -> bool {
    let enabled = first_of_each(&[limits]);
    quota_name(&enabled)
        .zip(own_key(&enabled))
        .is_some_and(|(quota, key)| quota != key)
}

/// The quota of the job's pool (S80).
pub(crate) fn governing<'a>(quotas: &[&'a Quota], limits: Option<&[Limit]>) -> Option<&'a Quota> {
    let key = quota_name(limits?).or(own_key(limits?))?;
    quotas.iter().copied().find(|quota| *quota.name == *key)
}

/// The mode of the pool's own rates (S2, S80).
pub(crate) fn pool_mode(limits: &[Limit]) -> Option<Mode> {
    let own = job_limit(limits).and_then(|job| job.mode);
    own.filter(|_| quota_name(limits).is_none())
}

/// A job's concurrency limit, or 0 if it has none.
pub(crate) fn amount(limits: &[Limit]) -> u32 {
    job_limit(limits).map_or(0, |job| to_u32(job.amount))
}

pub(crate) fn weight(limits: &[Limit]) -> u32 {
    let weight = job_limit(limits).and_then(|job| job.weight);
    to_u32(weight.unwrap_or(1))
}

/// The rate of the job's pool, if it has one.
pub(crate) fn pool_rate(limits: &[Limit]) -> Option<Rate> {
    let job = job_limit(limits).filter(|job| job.rate > 0)?;
    Some(Rate {
        count: job.rate,
        window_s: to_u32(job.window.expect("a window with a rate")),
        style: job.style.unwrap_or(Style::Fixed),
        align: job.align.unwrap_or(Align::Local),
        burst: job.burst.unwrap_or(job.rate),
    })
}

pub(crate) fn bucket_rate(rate: &RateLimit) -> Rate {
    Rate {
        count: rate.count,
        window_s: to_u32(rate.per_seconds),
        style: rate.style.unwrap_or(Style::Fixed),
        align: Align::Utc,
        burst: rate.burst.unwrap_or(rate.count),
    }
}

/// A job's rates and their modes in S12 order. Without a mode, the queue limit decides.
pub(crate) fn rates(job: &Job<'_>) -> Vec<(Scope, Rate, Option<Mode>)> {
    let limits = job.limits.expect("resolved");
    let mut rates = Vec::new();
    if job.quota.is_some() {
        for (scope, rate) in governed_rates(job) {
            rates.push((scope, settings_of(rate), pool_mode(limits)));
        }
    } else if let Some(settings) = pool_rate(limits) {
        rates.push((pool_of(job), settings, pool_mode(limits)));
    }
    for limit in limits {
        if let LimitKind::Rate(rate) = &limit.kind {
            let mode = rate.mode.unwrap_or(Mode::Skip);
            let scope = format!("rate:{}", rate.key).into();
            rates.push((scope, bucket_rate(rate), Some(mode)));
        }
    }
    rates
}

pub(crate) fn capacity(rate: &Rate) -> u64 {
    match rate.style {
        Style::TokenBucket => rate.burst,
        Style::Fixed | Style::Sliding => rate.count,
    }
}

/// The amount that a list gives for one of the job's windows, by its ID or else its unit (S81).
pub(crate) fn amount_for(job: &Job<'_>, costs: &[Cost], scope: &str) -> Option<u64> {
    let named = |name: &str| costs.iter().find(|cost| *cost.window == *name);
    let by_unit = || {
        let rates = governed_rates(job);
        named(&rates.iter().find(|it| *it.0 == *scope)?.1.unit)
    };
    named(scope).or_else(by_unit).map(|cost| cost.amount)
}

pub(crate) fn cost(job: &Job<'_>, scope: &str) -> u64 {
    amount_for(job, &job.plan.options.costs, scope).unwrap_or(1)
}

/// What a start takes from each window. A cost of 0 takes nothing (S81).
pub(crate) fn charges(job: &Job<'_>) -> Vec<(Scope, Rate, u64)> {
    let with_cost = |(scope, rate, _): (Scope, Rate, _)| {
        let units = cost(job, &scope);
        (units > 0).then_some((scope, rate, units))
    };
    rates(job).into_iter().filter_map(with_cost).collect()
}

/// Whether each cost names a window of the job or a unit of its quota (S62, S81).
pub(crate) fn costs_are_known(job: &Job<'_>, model: &Model) -> bool {
    let is_unit = |name: &str| {
        let counts = |quota: &Quota| model.has_unit(&quota.name, name);
        job.levels
            .iter()
            .any(|it| name == "requests" || *pool_of(job) == *name || counts(it.quota))
    };
    let is_window = |name: &str| rates(job).iter().any(|it| *it.0 == *name);
    let mut costs = job.plan.options.costs.iter();
    costs.all(|cost| is_unit(&cost.window) || cost.amount > 0 && is_window(&cost.window))
}

/// The queue limit, if it applies (S4).
pub(crate) fn queue(limits: &[Limit]) -> Option<u32> {
    let names_a_gate = |limit: &Limit| matches!(limit.kind, LimitKind::Job(_) | LimitKind::Rate(_));
    if !limits.iter().any(names_a_gate) && quota_name(limits).is_none() {
        return None;
    }
    non_zero_queue(limits)
}

pub(crate) fn non_zero_queue(limits: &[Limit]) -> Option<u32> {
    limits.iter().find_map(|limit| match &limit.kind {
        LimitKind::Queue(queue) if queue.amount > 0 => Some(to_u32(queue.amount)),
        _ => None,
    })
}

pub(crate) fn time_limit_s(limits: &[Limit]) -> Option<u64> {
    limits.iter().find_map(|limit| match &limit.kind {
        LimitKind::Time(time) => Some(time.duration),
        _ => None,
    })
}

pub(crate) fn retry(limits: &[Limit]) -> Option<&RetryLimit> {
    limits.iter().find_map(|limit| match &limit.kind {
        LimitKind::Retry(retry) => Some(retry),
        _ => None,
    })
}

/// The name of a resolved job's pool (S9).
pub(crate) fn pool_of(job: &Job<'_>) -> Scope {
    let limits = job.limits.expect("resolved");
    let key = quota_name(limits).or(own_key(limits));
    let name = match (key, &job.request.parent, &job.plan.event) {
        (Some(key), _, _) => format!("cap:{key}"),
        (None, Some(parent), _) => format!("node:{}@{}", parent.node, parent.job),
        (None, None, Some(event)) => format!("event:{event}"),
        (None, None, None) => format!("job:{}", job.id()),
    };
    name.into()
}

/// What differs between the limits of two members of a pool (S35).
fn differences(ours: &[Limit], theirs: &[Limit]) -> Vec<&'static str> {
    let mut differ = Vec::new();
    if amount(ours) != amount(theirs) {
        differ.push("amount");
    }
    if pool_rate(ours) != pool_rate(theirs) {
        differ.push("rate");
    }
    if let (Some(ours), Some(theirs)) = (queue(ours), queue(theirs))
        && ours != theirs
    {
        differ.push("queue amount");
    }
    differ
}

/// The settings of a job's own limits that its quota does not have (S80).
fn differences_from(quota: &Quota, limits: &[Limit]) -> Vec<&'static str> {
    let has = |own: Rate| {
        let mut rates = quota.rates.iter().map(settings_of);
        rates.any(|it| {
            own == Rate {
                align: own.align,
                ..it
            }
        })
    };
    let amount = u64::from(amount(limits));
    let differ = [
        ("amount", amount > 0 && quota.max != Some(amount)),
        ("rate", pool_rate(limits).is_some_and(|own| !has(own))),
        (
            "queue amount",
            queue(limits).is_some_and(|own| u64::from(own) != quota.queue),
        ),
    ];
    differ.iter().filter(|it| it.1).map(|it| it.0).collect()
}

impl Model {
    /// Resolves a job's limits against the current definitions.
    pub(crate) fn resolve(&self, request: &JobRequest, plan: &Plan) -> Vec<Limit> {
        let event = plan.event.as_deref().and_then(|id| self.event(id));
        let category = event
            .and_then(|(event, _)| event.category.as_deref())
            .and_then(|id| self.category(id));
        let settings = self.settings();
        let universal = if plan.workflow {
            &settings.universal_workflow_limits
        } else {
            &settings.universal_event_limits
        };
        let mut lists = [
            request.limits.clone(),
            event.map_or(Vec::new(), |(event, _)| event.limits.clone()),
            plan.node_limits.clone(),
            category.map_or(Vec::new(), |(category, _)| category.limits.clone()),
            universal.clone(),
        ];
        let with_rates = match event {
            _ if plan.options.drops_inherited_rates => 1,
            Some((event, _)) if !self.inherits_rates(&event.id) => 2,
            _ => lists.len(),
        };
        for list in &mut lists[with_rates..] {
            list.retain(|limit| !matches!(limit.kind, LimitKind::Rate(_)));
        }
        for place in 1..lists.len() {
            let earlier: Vec<&[Limit]> = lists[..place].iter().map(Vec::as_slice).collect();
            if let Some(key) = own_key(&first_of_each(&earlier)) {
                lists[place].retain(|limit| limit.quota_name().is_none_or(|name| name == key));
            }
        }
        first_of_each(&lists.each_ref().map(Vec::as_slice))
    }

    /// Each mismatched setting, with the pool's unfinished jobs that differ in it.
    pub(crate) fn warnings_for(&self, number: Number) -> Vec<(&'static str, Vec<Number>)> {
        let jobs = self.jobs();
        let job = &jobs[number];
        let ours = job.limits.expect("resolved");
        if let Some(quota) = job.quota {
            let differ = differences_from(quota, ours).into_iter();
            return differ.map(|what| (what, Vec::new())).collect();
        }
        let others: Vec<&Job<'_>> = jobs
            .iter()
            .filter(|other| other.number != number && !other.is_final() && other.limits.is_some())
            .filter(|other| pool_of(other) == pool_of(job))
            .collect();
        ["amount", "rate", "queue amount"]
            .into_iter()
            .filter_map(|what| {
                let differing: Vec<Number> = others
                    .iter()
                    .filter(|other| differences(ours, other.limits.unwrap_or(&[])).contains(&what))
                    .map(|other| other.number)
                    .collect();
                Some((what, differing)).filter(|(_, differing)| !differing.is_empty())
            })
            .collect()
    }
}
