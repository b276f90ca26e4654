//! Converts the explanation of why a job waits to an API response.

use fermata_api::jobs::AbortReason;
use fermata_api::why::{Explanation, GateDetail, GateStatus, ServerRoom};
use fermata_pool::Pool;
use fermata_pool::command::Submission;
use fermata_pool::outcome::Standing;
use fermata_pool::query::{JobRate, JobView};
use fermata_pool::quota::LaunchOptions;
use fermata_pool::scope::Gate;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::why::{self, What, Why};

use super::rates::{nested_window, overridden};
use super::rejections::reason;
use super::to_api::{mode, standing, time};

pub(crate) fn of_job(
    pool: &Pool,
    view: &JobView<'_>,
    why: &Why<'_>,
    seen: (Instant, Calendar<'_>),
) -> Explanation {
    let (options, rates) = (
        pool.launch_options(view.number),
        pool.job_rates(view, seen.0),
    );
    explain(pool, &view.job.id, options, &rates, why, seen)
}

pub(crate) fn of_dry_run(
    pool: &Pool,
    job: &Submission<'_>,
    why: &Why<'_>,
    seen: (Instant, Calendar<'_>),
) -> Explanation {
    let rates = pool.submission_rates(job, seen.0);
    explain(pool, &job.launch.id, job.options(), &rates, why, seen)
}

fn explain(
    pool: &Pool,
    id: &str,
    options: &LaunchOptions,
    rates: &[JobRate],
    why: &Why<'_>,
    seen: (Instant, Calendar<'_>),
) -> Explanation {
    let gates = why.gates.iter().map(|view| {
        let mut shown = gate(pool, why, view, seen);
        if let GateDetail::Rate { id, max, .. } = &mut shown.what {
            shown.cost = Some(options.cost_of(id)).filter(|cost| *cost != 1);
            shown.backoff_until = pool.backoff_until(id, seen.0).map(time);
            if let Some(rate) = rates.iter().find(|rate| rate.window == *id) {
                // The gate's own maximum saturates at 32 bits.
                *max = rate.rate.capacity();
                shown.reserved_by = rate.reserved_by.as_deref().map(Into::into);
            }
        }
        shown
    });
    let mut shown = outcome(id, why);
    shown.tenant = options.tenant.as_deref().map(Into::into);
    shown.gates = gates.collect();
    shown
}

/// Converts everything but the gates.
fn outcome(id: &str, why: &Why<'_>) -> Explanation {
    let mut shown = Explanation::default();
    shown.id = id.to_owned();
    shown.state = standing(&why.standing);
    shown.pool = why.pool.clone();
    shown.position = why.position;
    shown.behind = why.behind.map(str::to_owned);
    shown.earliest_at = why.earliest.map(time);
    shown.earliest_is_exact = why.earliest.map(|_| why.is_exact);
    shown.aborts_at = why.aborts.map(|(at, _)| time(at));
    match &why.standing {
        Standing::Delayed | Standing::Queued => {
            shown.reason = match why.aborts {
                Some((_, why)) => Some(reason(why)),
                None => why.event_is_missing.then_some(AbortReason::EventMissing),
            };
        }
        Standing::Starting { attempt, server } | Standing::Active { attempt, server } => {
            shown.attempt = Some(*attempt);
            shown.server = server.as_deref().map(str::to_owned);
        }
        Standing::Complete { code } => shown.code = Some(*code),
        Standing::Aborted { reason: why } => shown.reason = Some(reason(*why)),
    }
    shown
}

fn is_waited_for(pool: &Pool, waits_for: Option<Gate>, what: &What<'_>) -> bool {
    match (waits_for, what) {
        (Some(Gate::Slot), What::Slot { .. }) | (Some(Gate::Server), What::Server { .. }) => true,
        (Some(Gate::Rate(number)), What::Rate { name, .. }) => {
            pool.scope_name(number) == Some(name)
        }
        // A job that is due is not blocked by any gate.
        (Some(Gate::Due | Gate::Slot | Gate::Server | Gate::Rate(_)) | None, _) => false,
    }
}

fn gate(
    pool: &Pool,
    why: &Why<'_>,
    view: &why::GateView<'_>,
    seen: (Instant, Calendar<'_>),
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
            r#override: sizes.map(|sizes| overridden(pool, pool_name, sizes)),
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
                .map(|view| Box::new(nested_window(pool, view, seen))),
            r#override: sizes.map(|sizes| overridden(pool, name, sizes)),
            ahead: ahead.iter().map(ToString::to_string).collect(),
        },
        What::Server { weight, servers } => GateDetail::Server {
            weight: (*weight).into(),
            servers: servers.iter().map(room).collect(),
        },
    });
    shown.open = view.is_open;
    shown.waited_for = is_waited_for(pool, why.waits_for, &view.what);
    shown.opens_at = view.opens_at.map(time);
    shown
}

fn room(server: &why::ServerRoom<'_>) -> ServerRoom {
    ServerRoom {
        id: server.id.to_owned(),
        online: server.online,
        enabled: server.enabled,
        room: server.room.map(u64::from),
        missing: server.missing.into(),
    }
}
