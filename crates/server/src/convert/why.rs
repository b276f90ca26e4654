//! Converts the explanation of why a job waits to an API response.

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_api::jobs::AbortReason;
use fermata_api::why::{Explanation, GateDetail, GateStatus, ServerRoom, Turn};
use fermata_pool::ClusterState;
use fermata_pool::command::Submission;
use fermata_pool::named_quota::pool_of;
use fermata_pool::outcome::JobStatus;
use fermata_pool::outlook::JobOutlook;
use fermata_pool::query::{JobRate, JobView};
use fermata_pool::quota::JobOptions;
use fermata_pool::scope::Gate;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::why::{self, What, Why};

use super::meta_log::{AVOIDS_SUSPECTS, AWAITS_OTHER_CODE, AWAITS_OTHER_WORKER};
use super::pools::{nested_window, overridden};
use super::rejections::reason;
use super::status::whole_second;
use super::to_api::{job_status, mode, queue_timeout_s, time};
use super::visibility::Visibility;
use super::window_labels::WindowLabel;
use super::{event_status, holdups, pauses, reasons, steps};

/// What an explanation needs from a job or a submission.
struct Subject<'a> {
    id: &'a str,
    event: Option<&'a str>,
    options: &'a JobOptions,
    rates: Vec<JobRate>,
    priority: i8,
    times_out_at: Option<Instant>,
    /// Set for a queued job.
    outlook: Option<JobOutlook<'a>>,
}

pub(crate) fn of_job(
    state: &ClusterState,
    view: &JobView<'_>,
    why: &Why<'_>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Explanation {
    let subject = Subject {
        id: &view.job.id,
        event: view.spec.event.as_deref(),
        options: state.job_options(view.number),
        rates: state.job_rates(view, at),
        priority: view.job.priority,
        times_out_at: state.queue_deadline(view.number),
        outlook: why
            .position
            .and_then(|_| state.job_outlook(&view.job.id, at, calendar)),
    };
    let mut shown = explain(state, &subject, why, at, calendar);
    if let Some(position) = &mut shown.position
        && let Some((count, first)) = state.ahead_in_other_events(view.number)
    {
        *position += count;
        shown.behind.get_or_insert_with(|| first.to_owned());
    }
    if let Some(holdup) = state.holdup(&view.job.id, at) {
        holdups::add(state, &holdup, &mut shown);
    }
    shown.run = steps::runner(view);
    shown.child_counts = super::children::counts(state, view.number);
    let waits = matches!(why.status, JobStatus::Delayed | JobStatus::Queued);
    let step = state.step_id(view.number).filter(|_| waits);
    if let Some(cause) = step.and_then(|step| pauses::of_workflow(state, step.run)) {
        (shown.earliest_at, shown.earliest_is_exact) = (cause.at, cause.at.map(|_| false));
        (shown.cause, shown.estimated_at) = (Some(cause), None);
    }
    shown
}

pub(crate) fn of_dry_run(
    state: &ClusterState,
    job: &Submission<'_>,
    why: &Why<'_>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Explanation {
    let request = job.request;
    let original = state.duplicate_of(job);
    let repeated = || state.holder_of_id(&request.id).map(|_| &*request.id);
    if let Some(known) = original.or_else(repeated).and_then(|id| state.job(id)) {
        let mut view = of_job(state, &known, why, at, calendar);
        view.deduplicated = original.is_some();
        return view;
    }
    let event = request
        .event
        .as_deref()
        .and_then(|id| state.event(id))
        .map(|it| it.definition);
    let timeout_s = queue_timeout_s(job.attributes)
        .or_else(|| queue_timeout_s(state.event_attributes(&event?.id)));
    let subject = Subject {
        id: &request.id,
        event: request.event.as_deref(),
        options: job.options(),
        rates: state.submission_rates(job, at),
        outlook: why
            .position
            .and_then(|_| state.submission_outlook(job, at, calendar)),
        priority: request
            .priority
            .or(event.map(|it| it.priority))
            .unwrap_or(0),
        times_out_at: timeout_s.and_then(|timeout_s| {
            let seconds = i64::try_from(request.delay_s.unwrap_or(0) + timeout_s).ok()?;
            Some(at.plus_us(seconds * 1_000_000))
        }),
    };
    let mut shown = explain(state, &subject, why, at, calendar);
    shown.run = event.and_then(|it| steps::runner_of_event(state, it));
    shown
}

fn explain(
    state: &ClusterState,
    subject: &Subject<'_>,
    why: &Why<'_>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Explanation {
    let quota = why
        .pool
        .as_deref()
        .and_then(|name| state.quota_of_pool(name));
    let lineage = || {
        quota
            .into_iter()
            .flat_map(|quota| state.quota_lineage(&quota.name))
            .enumerate()
    };
    // The quota and each of its ancestors has one slot gate, in this order.
    let mut owners = lineage();
    let gates = why.gates.iter().map(|view| {
        let mut shown = gate(state, why, view, at, calendar);
        if let GateDetail::Slot { amount, .. } = shown.what
            && let Some((depth, quota)) = owners.next()
        {
            shown.reserve = amount
                .map(|amount| quota.reserve(amount, subject.priority))
                .filter(|it| *it > 0);
            if depth > 0 {
                shown.name = Some(format!("slot of quota \"{}\"", quota.name));
                shown.waited_for = match why.waits_for {
                    Some(Gate::ParentSlot(scope)) => state.is_gate_of(scope, &pool_of(&quota.name)),
                    _ => false,
                };
            }
        }
        add_rate(state, subject, at, &mut shown);
        shown
    });
    let tenant = subject.options.tenant.as_deref();
    let tenant_slots = lineage()
        .filter_map(|(depth, quota)| tenant_slot(state, why, (depth, &quota.name), tenant?));
    let is_waiting = matches!(why.status, JobStatus::Delayed | JobStatus::Queued);
    let mut shown = outcome(subject.id, why);
    shown.tenant = tenant.map(Into::into);
    shown.quota = quota.map(|it| it.name.to_string());
    shown.times_out_at = subject.times_out_at.filter(|_| is_waiting).map(time);
    let event = subject
        .event
        .filter(|_| is_waiting || !why.gates.is_empty());
    let of_event = event.and_then(|event| {
        let mut gate = event_status::gate(state, event, at)?;
        gate.waited_for = why.waits_for == Some(Gate::Event);
        Some(gate)
    });
    shown.gates = of_event
        .into_iter()
        .chain(tenant_slots)
        .chain(gates)
        .collect();
    if let Some(outlook) = &subject.outlook {
        add_outlook(why, outlook, &mut shown);
        let whose = (why.pool.as_deref().unwrap_or_default(), tenant);
        let is_held = shown
            .gates
            .iter()
            .any(|gate| !gate.open && matches!(gate.what, GateDetail::Rate { .. }));
        let cause = state
            .denial(&subject.rates, whose, at, calendar)
            .filter(|_| is_held);
        let cause = cause.or_else(|| state.worker_reason(outlook.lacks_worker?));
        // The cause names the job's own limits, or a job that `redact_why` checks.
        shown.cause = cause.map(|reason| reasons::convert(state, &reason, &Visibility::ALL).1);
    }
    if why.status == JobStatus::Queued
        && let Some(cause) = pause_or_event_max(state, &shown.gates, at)
    {
        shown.cause = Some(cause);
    }
    if let Some(until) = state.awaits_other_worker_until(subject.id) {
        let message = if state.was_unsupported(subject.id) {
            AWAITS_OTHER_CODE
        } else if state.waits_as_suspect(subject.id) {
            AVOIDS_SUSPECTS
        } else {
            AWAITS_OTHER_WORKER
        };
        (shown.cause, shown.estimated_at) = (Some(other_worker_reason(message, until)), None);
    }
    shown
}

fn other_worker_reason(message: &str, until: Instant) -> Reason {
    let mut shown = Reason::default();
    (shown.code, shown.at) = ("servers".to_owned(), Some(time(until)));
    (shown.state, shown.severity) = (ConditionState::Waiting, Severity::Info);
    shown.message = message.to_owned();
    shown
}

/// A pause comes before every other cause, because no other change starts the job.
fn pause_or_event_max(state: &ClusterState, gates: &[GateStatus], at: Instant) -> Option<Reason> {
    let paused = gates.iter().find_map(|gate| {
        let id = &gate.pause.as_ref()?.id;
        // The gate has the author, from where it can be redacted.
        Some(pauses::reason(state, id, state.pause(id, at)?, false))
    });
    paused.or_else(|| event_status::max_reason(state, gates.first()?.event.as_deref()?))
}

/// Adds the estimate, whose turn it is, and whether the job is too heavy (S105).
fn add_outlook(why: &Why<'_>, outlook: &JobOutlook<'_>, shown: &mut Explanation) {
    let will_end = why.aborts.is_some() || why.event_is_missing;
    shown.estimated_at = match outlook.starts_at {
        _ if why.is_exact => shown.earliest_at,
        Some(at) if !will_end => Some(whole_second(at.max(why.earliest.unwrap_or(at)))),
        _ => None,
    };
    shown.turn = outlook.turn.map(|(job, tenant)| {
        let mut turn = Turn::default();
        (turn.job, turn.tenant) = (job.to_owned(), tenant.map(str::to_owned));
        turn
    });
    for gate in &mut shown.gates {
        gate.oversized |= outlook.is_too_heavy && matches!(gate.what, GateDetail::Server { .. });
    }
}

/// Adds what the job needs from a rate gate.
fn add_rate(state: &ClusterState, subject: &Subject<'_>, at: Instant, shown: &mut GateStatus) {
    let GateDetail::Rate { id, max, .. } = &mut shown.what else {
        return;
    };
    shown.name = super::names::quota_rate(state, id);
    let label = WindowLabel::of(state, id);
    (shown.unit, shown.period, shown.tenant) = (label.unit, label.period, label.tenant);
    shown.backoff_until = state.backoff_until(id, at).map(time);
    shown.pause = pauses::of_scope(state, id, &Visibility::ALL, at);
    let rate = subject.rates.iter().find(|rate| rate.window == *id);
    let cost = rate.map_or_else(|| subject.options.cost_of(id), |rate| rate.cost);
    shown.cost = Some(cost).filter(|cost| *cost != 1);
    if let Some(rate) = rate {
        // The gate's own maximum saturates at 32 bits.
        *max = rate.rate.capacity();
        shown.reserved_by = rate.reserved_by.as_deref().map(Into::into);
        shown.paced_until = rate.paced_until.map(time);
        shown.reserve = Some(rate.reserve).filter(|reserve| *reserve > 0);
        // A capacity of 0 is a deliberate pause, and does not make the job oversized.
        shown.oversized = *max > 0 && cost + rate.reserve > *max;
        shown.awaits_settlement = !shown.open
            && shown.backoff_until.is_none()
            && shown.pause.is_none()
            && (rate.paced_until.is_none() || shown.paced_until < shown.opens_at)
            && state.may_open_on_settlement(id, cost + rate.reserve, at);
    }
}

/// The first gate of a job whose quota has a per-tenant `max` (S80).
fn tenant_slot(
    state: &ClusterState,
    why: &Why<'_>,
    (depth, quota): (usize, &str),
    tenant: &str,
) -> Option<GateStatus> {
    let id = pool_of(quota);
    let (running, max) = state
        .tenant_slots(&id, tenant)
        .filter(|_| !why.gates.is_empty())?;
    let mut shown = GateStatus::new(GateDetail::Slot {
        running,
        amount: Some(max),
        holders: Vec::new(),
        r#override: None,
    });
    shown.tenant = Some(tenant.to_owned());
    shown.open = running < max;
    shown.name = (depth > 0).then(|| format!("slot of tenant \"{tenant}\" of quota \"{quota}\""));
    shown.waited_for = match why.waits_for {
        Some(Gate::ParentTenantSlot(scope)) => state.is_gate_of(scope, &id),
        gate => depth == 0 && gate == Some(Gate::TenantSlot),
    };
    Some(shown)
}

/// Converts everything but the gates.
fn outcome(id: &str, why: &Why<'_>) -> Explanation {
    let mut shown = Explanation::default();
    shown.id = id.to_owned();
    shown.state = job_status(&why.status);
    shown.pool = why.pool.clone();
    shown.position = why.position;
    shown.behind = why.behind.map(str::to_owned);
    shown.earliest_at = why.earliest.map(time);
    shown.earliest_is_exact = why.earliest.map(|_| why.is_exact);
    shown.aborts_at = why.aborts.map(|(at, _)| time(at));
    match &why.status {
        JobStatus::Delayed | JobStatus::Queued => {
            shown.reason = match why.aborts {
                Some((_, why)) => Some(reason(why)),
                None => why.event_is_missing.then_some(AbortReason::EventMissing),
            };
        }
        JobStatus::Starting { attempt, worker } | JobStatus::Active { attempt, worker } => {
            shown.attempt = Some(*attempt);
            shown.server = worker.as_deref().map(str::to_owned);
        }
        JobStatus::Complete { code } => shown.code = Some(*code),
        JobStatus::Aborted { reason: why } => shown.reason = Some(reason(*why)),
    }
    shown
}

fn is_waited_for(state: &ClusterState, waits_for: Option<Gate>, what: &What<'_>) -> bool {
    match (waits_for, what) {
        (Some(Gate::Slot), What::Slot { .. }) | (Some(Gate::Worker), What::Worker { .. }) => true,
        (Some(Gate::Rate(number)), What::Rate { name, .. }) => state.is_gate_of(number, name),
        // A job that is due is not blocked by any gate.
        (
            Some(
                Gate::Due
                | Gate::Event
                | Gate::Slot
                | Gate::TenantSlot
                | Gate::ParentSlot(_)
                | Gate::ParentTenantSlot(_)
                | Gate::Worker
                | Gate::Rate(_),
            )
            | None,
            _,
        ) => false,
    }
}

fn gate(
    state: &ClusterState,
    why: &Why<'_>,
    view: &why::GateView<'_>,
    at: Instant,
    calendar: Calendar<'_>,
) -> GateStatus {
    let pool_name = why.pool.as_deref().unwrap_or_default();
    let mut shown = GateStatus::new(match &view.what {
        What::Slot {
            running,
            amount,
            holders,
            sizes,
        } => GateDetail::Slot {
            running: (*running).into(),
            amount: amount.map(u64::from),
            holders: holders.iter().map(ToString::to_string).collect(),
            r#override: sizes.map(|sizes| overridden(state, pool_name, sizes)),
        },
        What::Rate {
            name,
            mode: shut,
            window: open,
            max,
            sizes,
            ahead,
        } => GateDetail::Rate {
            id: name.clone(),
            mode: shut.map(mode),
            max: (*max).into(),
            window: open
                .as_deref()
                .map(|view| Box::new(nested_window(state, view, at, calendar))),
            r#override: sizes.map(|sizes| overridden(state, name, sizes)),
            ahead: ahead.iter().map(ToString::to_string).collect(),
        },
        What::Worker { weight, workers } => GateDetail::Server {
            weight: (*weight).into(),
            servers: workers.iter().map(room).collect(),
        },
    });
    shown.open = view.is_open;
    shown.waited_for = is_waited_for(state, why.waits_for, &view.what);
    shown.opens_at = view.opens_at.map(time);
    shown
}

fn room(worker: &why::WorkerRoom<'_>) -> ServerRoom {
    ServerRoom {
        id: worker.id.to_owned(),
        online: worker.online,
        enabled: worker.enabled,
        draining: worker.is_draining,
        busy: worker.is_busy,
        room: worker.room.map(u64::from),
        missing: worker.missing.into(),
    }
}
