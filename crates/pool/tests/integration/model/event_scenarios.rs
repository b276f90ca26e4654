//! Adds events, their controls, dedup keys and promotions to the other generators' scenarios (S182–S188).
//!
//! The scenarios begin on format 5 or 6. What needs format 6 is left out until the state has it.

use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Event, Executor};
use fermata_pool::limits::{LimitKind, RetryLimit};
use fermata_pool::worker::EventFilters;
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::contention::{self, enabled};
use super::fair_openings::step_after;
use super::gates::gates_of;
use super::history::{Gate, Job, Model, Phase};
use super::named_quotas::is_tenant_backoff;
use super::scenarios::{JOBS_MAX, Operation, Scenario};
use super::strategies::id;
use super::{fair_scenarios, family_scenarios, named_quota_scenarios, quota_scenarios};

pub(super) const EVENTS: u8 = 3;
const ENTRIES_MAX: usize = 30;
/// The additions to submissions and completions repeat after this many.
const PATTERN_LENGTH: usize = 37;

/// What is added to a submission or a completion.
#[derive(Clone, Debug)]
pub(crate) struct Extras {
    /// For a submission that names none.
    event: Option<u8>,
    dedup_key: Option<u8>,
    replaces: bool,
    declines_retry: bool,
}

/// A number picks the n-th of the events, workers, jobs or scopes that fit.
#[derive(Clone, Debug)]
pub(crate) enum EventOperation {
    Extended(Box<Operation>, Extras),
    Max(u8, Option<u32>),
    Filter(u8, Vec<u8>),
    /// Pauses one of the scopes that concern a job.
    Pause {
        job: u8,
        scope: u8,
        for_s: Option<u64>,
        note: &'static str,
    },
    Resume(u8),
    Promote(u8, Option<i8>),
    /// Sends the submission of a job with a dedup key again.
    Repeat(u8),
    /// Submits another job with the same dedup key, which joins or replaces it.
    Duplicate(u8, bool),
}

fn nth<T>(mut items: Vec<T>, choice: u8) -> Option<T> {
    let place = usize::from(choice).checked_rem(items.len())?;
    Some(items.swap_remove(place))
}

fn job_where(model: &Model, choice: u8, fits: impl Fn(&Job<'_>) -> bool) -> Option<Job<'_>> {
    let mut jobs = model.jobs();
    jobs.retain(|job| !job.is_take() && fits(job));
    nth(jobs, choice)
}

fn is_keyed_retry(job: &Job<'_>) -> bool {
    has_dedup_key(job) && job.retries > 0 && matches!(job.phase, Phase::Delayed(_))
}

fn has_dedup_key(job: &Job<'_>) -> bool {
    let mut attributes = job.plan.attributes.iter();
    attributes.any(|it| matches!(it, Attribute::DedupKey(_)))
}

/// The job's event, tenant, pools and rates. Few jobs have a tenant in a quota, so it counts twice.
fn scopes_of(job: &Job<'_>) -> Vec<Box<str>> {
    let event = job.plan.event.iter().map(|it| format!("event:{it}").into());
    let tenants = gates_of(job).into_iter().filter(is_tenant_backoff);
    let gates = gates_of(job).into_iter().chain(tenants);
    let rates = gates.filter_map(|gate| match gate {
        Gate::Rate(scope) => Some(Box::from(&*scope)),
        _ => None,
    });
    event.chain(rates).collect()
}

/// The submission of a job, with another ID if it is a `duplicate` that does or does not replace it.
fn request_of(job: &Job<'_>, duplicate: Option<(usize, bool)>) -> Command {
    let (mut request, mut attributes) = (job.request.clone(), job.plan.attributes.clone());
    if let Some((next, replaces)) = duplicate {
        (request.id, request.delay_s) = (format!("j{next}").into(), None);
        attributes.retain(|it| !matches!(it, Attribute::Replace | Attribute::DelayMax(_)));
        attributes.extend(replaces.then_some(Attribute::Replace));
    }
    let options = job.plan.options.clone();
    attributes.extend((!options.costs.is_empty()).then_some(Attribute::Costs(options.costs)));
    attributes.extend(options.tenant.map(Attribute::Tenant));
    attributes.extend((options.drops_inherited_rates).then_some(Attribute::NoInheritedRates));
    Command::Submit(Box::new(request)).with(attributes)
}

/// Gives a replacement a delay, and a bound that is this much longer.
fn debounced(mut command: Command, slack_s: u64) -> Command {
    if let Command::With {
        command,
        attributes,
    } = &mut command
        && let Command::Submit(request) = &mut **command
    {
        request.delay_s = Some(3);
        attributes.push(Attribute::DelayMax(3 + slack_s));
    }
    command
}

impl Extras {
    fn apply(&self, command: Command, has_controls: bool) -> Command {
        let (mut inner, mut attributes) = match command.clone().for_format(5) {
            Command::With {
                command,
                attributes,
            } => (*command, attributes),
            plain => (plain, Vec::new()),
        };
        match &mut inner {
            Command::Submit(request) => {
                if request.event.is_none() && request.parent.is_none() {
                    request.event = self.event.map(|number| id("e", number));
                }
                let may_share = request.event.as_ref().is_some_and(|it| it.starts_with('e'))
                    && request.executor != Some(Executor::Caller);
                if let Some(key) = self.dedup_key.filter(|_| may_share) {
                    attributes.push(Attribute::DedupKey(id("d", key).into()));
                    let replaces = self.replaces && has_controls;
                    attributes.extend(replaces.then_some(Attribute::Replace));
                }
            }
            Command::Completed { .. } if self.declines_retry && has_controls => {
                attributes.push(Attribute::NoRetry);
            }
            _ => return command,
        }
        inner.with(attributes)
    }
}

impl EventOperation {
    /// Builds the command. `plain` builds that of another operation, and `next` numbers a new job.
    pub(crate) fn command(
        &self,
        model: &Model,
        next: usize,
        plain: impl Fn(&Operation) -> Option<Command>,
    ) -> Option<Command> {
        let (has_controls, if_revision) = (model.has_format(6), None);
        Some(match self {
            Self::Extended(operation, extras) => extras.apply(plain(operation)?, has_controls),
            _ if !has_controls => return None,
            Self::Max(number, max) => {
                let event = Box::new(model.event(&id("e", *number))?.0.clone());
                let max = Vec::from_iter(max.map(Attribute::Max));
                Command::PutEvent { event, if_revision }.with(max)
            }
            Self::Filter(choice, events) => {
                let worker = nth(model.workers(), *choice)?.definition.clone();
                let events = Vec::from_iter(events.iter().map(|number| id("e", *number)));
                let filter = match &events[..] {
                    [] => None,
                    _ if !model.has_format(8) => Some(Attribute::Events(events)),
                    [event, ..] if next.is_multiple_of(4) => {
                        let event = event.clone();
                        return Some(Command::ReleaseEvent { event });
                    }
                    _ => Some(Attribute::EventFilters(Box::new(EventFilters {
                        admin: Vec::new(),
                        worker: events,
                    }))),
                };
                let put = Command::PutWorker {
                    worker,
                    if_revision,
                };
                put.with(Vec::from_iter(filter))
            }
            Self::Pause {
                job,
                scope,
                for_s,
                note,
            } => {
                let job = job_where(model, *job, |job| job.in_queue)?;
                Command::Pause {
                    scope: nth(scopes_of(&job), *scope)?,
                    for_s: *for_s,
                    note: (*note).into(),
                }
            }
            Self::Resume(choice) => {
                let paused = model.pauses().into_iter().map(|it| it.0.into());
                let mut scopes = Vec::from_iter(paused);
                if scopes.is_empty() {
                    scopes = model.scopes();
                }
                let scope = Box::from(&*nth(scopes, *choice)?);
                Command::Resume { scope }
            }
            // A join during a backoff is rare. Earlier formats keep the logs whose digests are recorded.
            Self::Promote(choice, None) | Self::Duplicate(choice, _)
                if model.has_format(8)
                    && next < JOBS_MAX + 8
                    && job_where(model, *choice, is_keyed_retry).is_some() =>
            {
                request_of(
                    &job_where(model, *choice, is_keyed_retry)?,
                    Some((next, false)),
                )
            }
            Self::Promote(choice, priority) => {
                let waits = |job: &Job<'_>| !job.is_final() && !job.is_running();
                let job = job_where(model, *choice, |job| *choice < 16 || waits(job))?;
                Command::Promote {
                    job: job.id().into(),
                    priority: *priority,
                }
            }
            Self::Repeat(choice) => request_of(&job_where(model, *choice, has_dedup_key)?, None),
            Self::Duplicate(..) if next >= JOBS_MAX + 8 => return None,
            Self::Duplicate(choice, replaces) => {
                let fits = |job: &Job<'_>| has_dedup_key(job) && !job.is_final();
                let retried = job_where(model, *choice, |job| fits(job) && job.retries > 0);
                let job = retried.or_else(|| job_where(model, *choice, fits))?;
                let duplicate = request_of(&job, Some((next, *replaces)));
                if *replaces && choice % 3 == 0 && model.has_format(7) {
                    return Some(debounced(duplicate, u64::from(choice % 4)));
                }
                duplicate
            }
        })
    }
}

fn extras() -> impl Strategy<Value = Extras> {
    let request = (weighted(0.85, 0..EVENTS), weighted(0.4, 0_u8..2));
    (request, any::<bool>(), prop::bool::weighted(0.2)).prop_map(
        |((event, dedup_key), replaces, declines_retry)| Extras {
            event,
            dedup_key,
            replaces,
            declines_retry,
        },
    )
}

fn limit() -> impl Strategy<Value = EventOperation> {
    let max = (0..EVENTS, weighted(0.85, select(vec![1_u32, 1, 2, 3])));
    let filter = (any::<u8>(), subsequence(Vec::from_iter(0..EVENTS), 0..=2));
    prop_oneof![
        3 => max.prop_map(|(event, max)| EventOperation::Max(event, max)),
        2 => filter.prop_map(|(worker, events)| EventOperation::Filter(worker, events)),
    ]
}

fn control() -> impl Strategy<Value = EventOperation> {
    let choice = any::<u8>;
    let for_s = weighted(0.6, select(vec![1_u64, 2, 3, 5, 9, 0]));
    let pause = (choice(), choice(), for_s, select(vec!["", "a", "b"]));
    let priority = weighted(0.3, select(vec![0_i8, 1, 2]));
    prop_oneof![
        4 => limit(),
        5 => pause.prop_map(|(job, scope, for_s, note)| EventOperation::Pause { job, scope, for_s, note }),
        4 => choice().prop_map(EventOperation::Resume),
        7 => (choice(), priority).prop_map(|(job, priority)| EventOperation::Promote(job, priority)),
        1 => choice().prop_map(EventOperation::Repeat),
        4 => (choice(), any::<bool>()).prop_map(|(job, replaces)| EventOperation::Duplicate(job, replaces)),
    ]
}

/// An event that only retries, for the scenarios that define none.
fn put_event(number: u8) -> Command {
    let retry = RetryLimit {
        amount: number.into(),
        duration: 5,
        backoff: None,
    };
    let event = Event {
        id: id("e", number),
        enabled: true,
        limits: vec![enabled(LimitKind::Retry(retry))],
        ..Event::default()
    };
    Command::PutEvent {
        event: Box::new(event),
        if_revision: None,
    }
}

pub(crate) fn scenario() -> impl Strategy<Value = Scenario> {
    let with_keys = prop_oneof![
        5 => fair_scenarios::scenario().boxed(),
        2 => family_scenarios::scenario().boxed(),
        2 => contention::scenario().boxed(),
        2 => quota_scenarios::with_quotas(contention::scenario()).boxed(),
    ];
    // The model does not know how a lower `finished_max` evicts the rows of joins.
    let base = prop_oneof![
        9 => (with_keys.boxed(), Just(true)),
        1 => (named_quota_scenarios::scenario().boxed(), Just(false)),
    ];
    let additions = (
        prop::collection::vec(limit(), 0..5),
        prop::collection::vec(extras(), PATTERN_LENGTH),
        prop::collection::vec(prop::collection::vec(control(), 0..3), ENTRIES_MAX),
    );
    (base, additions).prop_map(
        |((mut scenario, has_keys), (limits, mut extras, controls))| {
            for extras in extras.iter_mut().filter(|_| !has_keys) {
                extras.dedup_key = None;
            }
            let first = (0..EVENTS).map(put_event);
            let first = [Command::RaiseFormat { to: 5 }].into_iter().chain(first);
            scenario.setup.splice(..0, first);
            scenario.steps.truncate(ENTRIES_MAX);
            let mut extras = extras.into_iter().cycle();
            for (step, controls) in scenario.steps.iter_mut().zip(controls) {
                let operations = step.operations.drain(..).zip(&mut extras);
                let extended =
                    operations.map(|(it, add)| EventOperation::Extended(Box::new(it), add));
                step.operations = extended.chain(controls).map(Operation::Events).collect();
            }
            let limits = limits.into_iter().map(Operation::Events).collect();
            scenario.steps.insert(0, step_after(0, limits));
            scenario
        },
    )
}
