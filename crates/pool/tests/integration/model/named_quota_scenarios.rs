//! Generates scenarios with named quotas (S78–S89).
//!
//! The quotas have the names of the capacity keys in [`super::strategies`], so they also govern jobs
//! that carry their own numbers. Calendars are made up, with periods of a few seconds.

use super::definitions::is_pool;
use super::family_scenarios::resize;
use super::history::Model;
use super::named_quotas::{governed_rates, rates_of};
use super::override_scenarios::{Control, control};
use super::quota_scenarios::new_command;
use super::scenarios::{self, Advance, JOBS_MAX, Leader, Operation, Scenario, Sender, Step, ZONES};
use super::strategies::{id, job_limit, put_event, queue_limit, rate_limit, revision_guard, style};
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Executor, JobRequest, Override};
use fermata_pool::limits::{Limit, LimitKind, Style};
use fermata_pool::named_quota::{Length, Period, Quota, QuotaRate, QuotaUse, ZoneCalendar};
use fermata_pool::quota::{Cost, JobOptions, Report, Throttle};
use fermata_pool::time::Instant;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;

/// Maximum entries before and after the rise to format 3.
const ENTRIES_BEFORE_MAX: usize = 12;
const ENTRIES_MAX: usize = 60;

/// The seconds between the boundaries of a calendar, and their number.
type Rhythm = (u64, u64);

/// What a submission, take or completion adds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    tenant: Option<&'static str>,
    requests: Option<u64>,
    tokens: Option<u64>,
    /// A cost for the n-th of the job's windows in its quota.
    by_window: Option<(u8, u64)>,
    /// Keeps the cost of tokens even if the quota does not count them.
    is_careless: bool,
}

#[derive(Clone, Debug)]
pub(crate) enum QuotaOperation {
    Put(Box<Quota>, Option<u64>, Rhythm),
    /// Replaces one part of the stored quota with that of this one.
    Edit(Box<Quota>, u8, Rhythm),
    /// Replaces one of the stored quota's numbers with that of this one (S147).
    Resize(Box<Quota>, u8),
    Calendar(&'static str, Period, Rhythm),
    Submit(Box<Operation>, Usage, Vec<Attribute>),
    /// A completion with actual costs and a time to retry after.
    Report(Box<Operation>, Usage, Option<u64>),
    /// A take or charge, and whether it has an ID.
    Use(Box<QuotaUse>, Usage, bool),
    /// Repeats the n-th take or charge, with a timeout.
    Repeat(u8, u64),
    /// An operation on the n-th window of the quotas.
    OnWindow(u8, Box<Operation>),
    Control(Control),
}

fn calendar(zone: &str, period: Period, (step_s, count): Rhythm, now: Instant) -> ZoneCalendar {
    let step_us = step_s as i64 * 1_000_000;
    let last = Instant::from_us(now.us() / step_us * step_us);
    let boundaries = (0..=count).map(|nth| last.plus_s(nth * step_s));
    ZoneCalendar::new(zone, period, boundaries.collect())
}

fn put(quota: Quota, if_revision: Option<u64>, rhythm: Rhythm, now: Instant) -> Command {
    let mut periods: Vec<_> = quota.periods().collect();
    periods.sort_unstable();
    periods.dedup();
    let of_period = |(zone, period)| calendar(zone, period, rhythm, now);
    Command::PutQuota {
        calendars: periods.into_iter().map(of_period).collect(),
        quota: Box::new(quota),
        if_revision,
    }
}

fn edited(stored: &Quota, new: &Quota, part: u8) -> Quota {
    let mut quota = stored.clone();
    let all = quota.rates.iter_mut().chain(&mut quota.per_tenant.rates);
    match part {
        0 => (quota.max, quota.queue) = (new.max, new.queue),
        1 => quota.reserve_percent = new.reserve_percent,
        2 => quota.per_tenant = new.per_tenant.clone(),
        3 => quota.rates.reverse(),
        4 => quota.rates.truncate(1),
        5 => all.for_each(|rate| rate.count = rate.count / 2 + 1),
        6 => all.for_each(|rate| rate.count *= 2),
        7 => all
            .zip(new.all_rates())
            .for_each(|(it, new)| it.length = new.length.clone()),
        _ => all.for_each(|rate| match &mut rate.length {
            Length::Seconds { style, burst, .. } => {
                let styles = [Style::Fixed, Style::Sliding, Style::TokenBucket];
                (*style, *burst) = (styles[usize::from(part) % 3], None);
            }
            Length::Period { time_zone, .. } => *time_zone = "Other".into(),
        }),
    }
    quota
}

impl Usage {
    pub(crate) fn new(tenant: Option<&'static str>, tokens: Option<u64>) -> Usage {
        Usage {
            tenant,
            tokens,
            ..Usage::default()
        }
    }

    /// The costs for work under a quota, or under none.
    fn costs(&self, quota: Option<&Quota>) -> Vec<Cost> {
        let counts_tokens = |quota: &Quota| quota.all_rates().any(|it| &*it.unit == "tokens");
        let requests = self.requests.filter(|_| quota.is_some());
        let tokens = self
            .tokens
            .filter(|_| self.is_careless || quota.is_some_and(counts_tokens));
        let by_window = self.by_window.and_then(|(nth, amount)| {
            let mut rates = rates_of(quota?, None);
            if self.tenant.is_some() {
                rates.extend(rates_of(quota?, self.tenant));
            }
            let (scope, _) = rates.get(usize::from(nth))?;
            Some((Box::from(&**scope), amount))
        });
        let units = [("requests", requests), ("tokens", tokens)].into_iter();
        let units = units.filter_map(|(unit, amount)| Some((Box::from(unit), amount?)));
        let cost = |(window, amount)| Cost { window, amount };
        units.chain(by_window).map(cost).collect()
    }

    fn submit(&self, request: Box<JobRequest>, others: &[Attribute], model: &Model) -> Command {
        let plan = model.plan(&request, &JobOptions::NONE).ok();
        let limits = plan.map(|plan| model.resolve(&request, &plan));
        let costs = self.costs(super::job_spec::governing(
            &model.quotas(),
            limits.as_deref(),
        ));
        let mut attributes = Vec::from_iter((!costs.is_empty()).then_some(Attribute::Costs(costs)));
        attributes.extend(self.tenant.map(|it| Attribute::Tenant(it.into())));
        let may_confirm = request.executor == Some(Executor::Caller) || self.is_careless;
        let is_valid = |it: &&Attribute| may_confirm || **it != Attribute::Confirm;
        attributes.extend(others.iter().filter(is_valid).cloned());
        Command::Submit(request).with(attributes)
    }

    fn report(&self, completed: Command, retry_after_s: Option<u64>, model: &Model) -> Command {
        let Command::Completed { job, .. } = &completed else {
            return completed;
        };
        let job = model.job_named(job);
        let rates = job.as_ref().map_or_default(governed_rates);
        let named = rates.last().filter(|_| self.tenant == Some("b"));
        let report = Report {
            costs: self.costs(job.and_then(|job| job.quota)),
            throttle: retry_after_s.map(|retry_after_s| Throttle {
                retry_after_s,
                window: named.map(|(scope, _)| Box::from(&**scope)),
            }),
        };
        completed.with(report.into_attributes())
    }
}

/// Points an override, reset or backoff at the n-th window of the quotas.
fn on_window(mut command: Command, nth: u8, model: &Model) -> Option<Command> {
    // This one may belong to a first, another or a removed rate.
    let mut scopes: Vec<Box<str>> = vec!["quota:k1/requests/10s".into()];
    for quota in model.quotas() {
        scopes.push(Box::from(format!("cap:{}", quota.name)));
        let rates = [None, Some("a")].map(|tenant| rates_of(quota, tenant));
        scopes.extend(rates.concat().iter().map(|it| Box::from(&*it.0)));
    }
    let picked: Box<str> = scopes.get(usize::from(nth) % scopes.len())?.clone();
    match &mut command {
        Command::PutOverride { scope, sizes } => {
            sizes.amount = sizes.amount.filter(|_| is_pool(&picked));
            *scope = picked;
        }
        Command::DeleteOverride { scope }
        | Command::Reset { scope }
        | Command::BackOff { scope, .. }
        | Command::ClearBackoff { scope } => *scope = picked,
        _ => {}
    }
    Some(command)
}

impl QuotaOperation {
    /// Builds the command. `plain` builds that of another operation.
    pub(crate) fn command(
        &self,
        model: &Model,
        now: Instant,
        plain: impl Fn(&Operation) -> Option<Command>,
    ) -> Option<Command> {
        Some(match self {
            Self::Put(quota, if_revision, rhythm) => {
                put((**quota).clone(), *if_revision, *rhythm, now)
            }
            Self::Edit(new, part, rhythm) => {
                let (stored, _) = model.quota(&new.name)?;
                put(edited(stored, new, *part), None, *rhythm, now)
            }
            Self::Resize(new, part) => resize(model.quota(&new.name)?.0, new, *part),
            Self::Calendar(zone, period, rhythm) => {
                Command::SetCalendar(calendar(zone, *period, *rhythm, now))
            }
            Self::Submit(job_request, usage, attributes) => match plain(job_request)? {
                Command::Submit(job_request) => usage.submit(job_request, attributes, model),
                other => other,
            },
            Self::Report(completed, usage, retry_after_s) => {
                usage.report(plain(completed)?, *retry_after_s, model)
            }
            Self::Use(request, usage, has_id) => {
                let (mut request, jobs) = (request.clone(), model.jobs().len());
                request.costs = usage.costs(model.quota(&request.quota).map(|it| it.0));
                request.tenant = usage.tenant.map(Into::into);
                request.id = (*has_id && jobs < JOBS_MAX).then(|| format!("t{jobs}").into());
                request.timeout_s *= u64::from(request.id.is_some() && !request.is_charge);
                Command::UseQuota(request)
            }
            Self::Repeat(nth, timeout_s) => {
                let jobs = model.jobs();
                let takes: Vec<_> = jobs.iter().filter_map(|it| it.plan.take.as_ref()).collect();
                let mut request = (*takes.get(usize::from(*nth) % takes.len().max(1))?).clone();
                request.timeout_s = *timeout_s * u64::from(!request.is_charge);
                Command::UseQuota(Box::new(request))
            }
            Self::OnWindow(nth, operation) => on_window(plain(operation)?, *nth, model)?,
            Self::Control(control) => control.command(model, now)?,
        })
    }
}

fn name() -> impl Strategy<Value = &'static str> {
    prop_oneof![16 => Just("k1"), 3 => Just("k2"), 1 => Just("k1/%")]
}

fn period() -> impl Strategy<Value = (&'static str, Period)> {
    let period = select(vec![
        Period::Day,
        Period::Week,
        Period::Month,
        Period::Month,
    ]);
    (select(vec!["UTC", "UTC", "Other"]), period)
}

fn rhythm() -> impl Strategy<Value = Rhythm> {
    (
        select(vec![5_u64, 20, 20, 90_000]),
        select(vec![1_u64, 3, 100]),
    )
}

fn rate() -> impl Strategy<Value = QuotaRate> {
    let seconds = select(vec![1_u64, 10, 10, 60, 86_400]);
    let seconds = (seconds, style(), weighted(0.4, 1_u64..12));
    let length = prop_oneof![
        3 => seconds.prop_map(|(per_seconds, style, burst)| Length::Seconds {
            per_seconds,
            style,
            burst: burst.filter(|_| style == Style::TokenBucket),
        }),
        1 => period().prop_map(|(zone, period)| Length::Period {
            period,
            time_zone: zone.into(),
        }),
    ];
    let size = prop_oneof![
        (Just("requests"), 1_u64..6),
        (
            Just("tokens"),
            select(vec![4_u64, 6, 10, 10, 1_000_000_000])
        ),
    ];
    (size, length).prop_map(|((unit, count), length)| QuotaRate::new(unit, count, length))
}

fn quota() -> impl Strategy<Value = Box<Quota>> {
    let queue = || select(vec![0_u64, 1, 3, 20, 20, 20, 20]);
    let own = (
        weighted(0.6, 1_u64..5),
        queue(),
        prop::collection::vec(rate(), 0..4),
    );
    let per_tenant = (
        weighted(0.4, 1_u64..3),
        weighted(0.3, queue()),
        prop::collection::vec(rate(), 0..3),
    );
    let reserve = select(vec![0_u64, 0, 20, 50, 99]);
    (name(), own, per_tenant, reserve).prop_map(|(name, own, per_tenant, reserve)| {
        let mut quota = Box::new(Quota::new(name));
        (quota.max, quota.queue, quota.rates) = own;
        let limits = &mut quota.per_tenant;
        (limits.max, limits.queue, limits.rates) = per_tenant;
        quota.reserve_percent = reserve;
        quota
    })
}

fn usage() -> impl Strategy<Value = Usage> {
    (
        weighted(0.7, select(vec!["a", "a", "b", "c/d"])),
        weighted(0.1, 0_u64..3),
        weighted(0.6, select(vec![0_u64, 1, 2, 2, 3, 4, 7])),
        weighted(0.1, (0_u8..4, 1_u64..4)),
        prop::bool::weighted(0.02),
    )
        .prop_map(|(tenant, requests, tokens, by_window, is_careless)| Usage {
            tenant,
            requests,
            tokens,
            by_window,
            is_careless,
        })
}

fn priority() -> impl Strategy<Value = i8> {
    select(vec![0_i8, 0, 0, -1, -1, 1])
}

fn timeout_s() -> impl Strategy<Value = u64> {
    select(vec![0_u64, 1, 7, 30, 30, 100_000])
}

/// A submission that names a quota, or has its key and numbers of its own.
fn governed_submission() -> impl Strategy<Value = Operation> {
    let own = (weighted(0.4, job_limit()), weighted(0.7, queue_limit()));
    let bucket = weighted(0.2, rate_limit());
    let request = (
        priority(),
        weighted(0.05, 1_u64..10),
        prop::bool::weighted(0.7),
    );
    (name(), own, prop::bool::weighted(0.2), bucket, request).prop_map(
        |(name, (mut job, queue), names_both, bucket, (priority, delay_s, is_caller))| {
            if let Some(LimitKind::Job(job)) = &mut job {
                job.cap_key = Some(name.into());
            }
            let named = (job.is_none() || names_both).then(|| Limit::quota(name));
            let kinds = queue
                .filter(|_| job.is_some())
                .into_iter()
                .chain(job)
                .chain(bucket);
            let limits = kinds.map(|kind| Limit {
                enabled: true,
                kind,
            });
            let job_request = JobRequest {
                limits: limits.chain(named).collect(),
                priority: Some(priority),
                delay_s,
                executor: is_caller.then_some(Executor::Caller),
                ..JobRequest::default()
            };
            Operation::Submit(Box::new(job_request), None)
        },
    )
}

/// A submission with attributes. It may be one of an event or a workflow node.
fn submit() -> impl Strategy<Value = QuotaOperation> {
    let of_event =
        (scenarios::submit().boxed(), weighted(0.2, name())).prop_map(|(mut it, name)| {
            if let Operation::Submit(request, _) = &mut it {
                request.limits.extend(name.map(Limit::quota));
            }
            it
        });
    let request = prop_oneof![3 => governed_submission(), 1 => of_event];
    let confirm = weighted(0.5, Just(Attribute::Confirm));
    let timeout = weighted(0.3, timeout_s().prop_map(Attribute::QueueTimeout));
    (request, usage(), confirm, timeout).prop_map(|(request, usage, confirm, timeout)| {
        QuotaOperation::Submit(
            Box::new(request),
            usage,
            confirm.into_iter().chain(timeout).collect(),
        )
    })
}

fn take() -> impl Strategy<Value = QuotaOperation> {
    let flags = (prop::bool::weighted(0.15), prop::bool::weighted(0.7));
    (name(), usage(), priority(), timeout_s(), flags).prop_map(
        |(name, usage, priority, timeout_s, (is_charge, has_id))| {
            let mut request = Box::new(QuotaUse::new(name));
            (request.priority, request.timeout_s) = (priority, timeout_s);
            request.is_charge = is_charge;
            QuotaOperation::Use(request, usage, has_id)
        },
    )
}

/// An event or workflow that may name quotas and have a queue timeout.
fn event() -> impl Strategy<Value = Command> {
    let names = prop::collection::vec(weighted(0.5, name()), 3);
    let timeout = weighted(0.3, timeout_s().prop_map(Attribute::QueueTimeout));
    (put_event().boxed(), names, timeout).prop_map(|(mut put, names, timeout)| {
        if let Command::PutEvent { event, .. } = &mut put {
            let nodes = event.nodes.iter_mut().map(|node| &mut node.limits);
            for (limits, name) in nodes.chain([&mut event.limits]).zip(names) {
                limits.extend(name.map(Limit::quota));
            }
        }
        put.with(Vec::from_iter(timeout))
    })
}

pub(crate) fn window_operation() -> impl Strategy<Value = Operation> {
    let scope = || id("cap:k", 1);
    let sizes = (
        weighted(0.6, select(vec![0_u32, 1, 2, 8])),
        weighted(0.3, select(vec![1_u32, 7, 60, 86_400])),
        weighted(0.4, 0_u32..3),
        weighted(0.6, select(vec![1_000_i64, 10_000])),
    );
    let for_s = select(vec![1_u64, 2, 5, 5, 32 * 86_400, 32 * 86_400 + 1]);
    let plain = prop_oneof![
        Just(Command::DeleteOverride { scope: scope() }),
        Just(Command::Reset { scope: scope() }),
        Just(Command::ClearBackoff { scope: scope() }),
        for_s.prop_map(move |for_s| Command::BackOff {
            scope: scope(),
            for_s
        }),
    ];
    prop_oneof![
        2 => sizes.prop_map(move |(count, window_s, amount, ends_ms)| Operation::Override {
            scope: scope(),
            sizes: Override { count, window_s, amount, ..Override::default() },
            ends_ms,
        }),
        3 => plain.prop_map(Operation::Plain),
    ]
}

fn report() -> impl Strategy<Value = QuotaOperation> {
    let retry_after_s = weighted(0.15, select(vec![1_u64, 5, 200_000]));
    (any::<u8>(), usage(), retry_after_s).prop_map(|(job, usage, retry_after_s)| {
        let completed = Operation::Completed {
            job,
            attempt: 0,
            code: 0,
            from: Sender::Unnamed,
        };
        QuotaOperation::Report(Box::new(completed), usage, retry_after_s)
    })
}

fn operation() -> impl Strategy<Value = Operation> {
    let (attempt, from) = (0, Sender::Unnamed);
    let named = prop_oneof![
        30 => submit().boxed(),
        14 => take().boxed(),
        14 => report(),
        4 => (any::<u8>(), timeout_s()).prop_map(|(nth, it)| QuotaOperation::Repeat(nth, it)),
        3 => (quota().boxed(), revision_guard(), rhythm())
            .prop_map(|(quota, guard, rhythm)| QuotaOperation::Put(quota, guard, rhythm)),
        6 => (quota().boxed(), 0_u8..11, rhythm())
            .prop_map(|(quota, part, rhythm)| QuotaOperation::Edit(quota, part, rhythm)),
        2 => (period(), rhythm())
            .prop_map(|((zone, period), rhythm)| QuotaOperation::Calendar(zone, period, rhythm)),
        6 => (any::<u8>(), window_operation())
            .prop_map(|(nth, it)| QuotaOperation::OnWindow(nth, Box::new(it))),
    ];
    let delete = (name(), revision_guard()).prop_map(|(name, if_revision)| Command::DeleteQuota {
        quota: name.into(),
        if_revision,
    });
    prop_oneof![
        75 => named.prop_map(Operation::Named).boxed(),
        10 => control().boxed(),
        8 => any::<u8>().prop_map(move |job| Operation::Started { job, attempt, from }),
        2 => any::<u8>().prop_map(Operation::Cancel),
        8 => prop_oneof![2 => event().boxed(), 2 => delete, 4 => new_command()].prop_map(Operation::Plain),
        10 => scenarios::operation().boxed(),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let leader = prop_oneof![
        20 => Just(Leader::Same),
        1 => select(ZONES.to_vec()).prop_map(|zone| Leader::New { zone }),
    ];
    let operations = prop_oneof![
        5 => prop::collection::vec(operation().boxed(), 1..2),
        3 => prop::collection::vec(operation().boxed(), 0..5),
    ];
    (scenarios::advance(), leader, operations).prop_map(|(advance, leader, operations)| Step {
        advance,
        leader,
        operations,
    })
}

/// A step that builds up a backlog in the first quota, or lets one head through.
fn busy_step() -> impl Strategy<Value = Step> {
    let small = || {
        usage().prop_map(|mut usage| {
            usage.tokens = usage.tokens.map(|tokens| tokens.min(3));
            usage
        })
    };
    let job_request = (small(), priority()).prop_map(|(usage, priority)| {
        let job_request = Box::new(JobRequest {
            limits: vec![Limit::quota("k1")],
            priority: Some(priority),
            executor: Some(Executor::Caller),
            ..JobRequest::default()
        });
        let job_request = Box::new(Operation::Submit(job_request, None));
        QuotaOperation::Submit(job_request, usage, vec![Attribute::Confirm])
    });
    let take = (small(), priority()).prop_map(|(usage, priority)| {
        let mut request = Box::new(QuotaUse::new("k1"));
        (request.priority, request.timeout_s) = (priority, 1_000_000);
        QuotaOperation::Use(request, usage, true)
    });
    let operation = prop_oneof![
        4 => job_request.prop_map(Operation::Named),
        2 => take.prop_map(Operation::Named),
        3 => report().prop_map(Operation::Named),
        3 => operation().boxed(),
    ];
    let advance = select(vec![
        Advance::Us(0),
        Advance::Us(400_000),
        Advance::ToDeadline(0),
    ]);
    (advance, prop::collection::vec(operation, 0..3)).prop_map(|(advance, operations)| Step {
        advance,
        leader: Leader::Same,
        operations,
    })
}

/// The beginning of a general scenario, then the rise to format 3 and work under quotas.
pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let first = (
        quota().boxed(),
        rhythm(),
        prop::collection::vec(event(), 0..3),
    );
    let steps = prop_oneof![
        prop::collection::vec(step().boxed(), 1..ENTRIES_MAX),
        prop::collection::vec(busy_step().boxed(), 1..ENTRIES_MAX),
    ];
    (
        scenarios::scenario_of(ENTRIES_BEFORE_MAX).boxed(),
        first,
        steps,
    )
        .prop_map(|(mut scenario, (mut quota, rhythm, events), steps)| {
            quota.name = "k1".into();
            let mut operations = vec![
                Operation::Plain(Command::RaiseFormat { to: 3 }),
                Operation::Named(QuotaOperation::Put(quota, None, rhythm)),
            ];
            operations.extend(events.into_iter().map(Operation::Plain));
            scenario.steps.push(Step {
                advance: Advance::Us(0),
                leader: Leader::Same,
                operations,
            });
            scenario.steps.extend(steps);
            scenario
        })
}
