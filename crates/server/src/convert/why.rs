//! Converts the explanation of why a job waits to an API response.

use fermata_api::jobs::AbortReason;
use fermata_api::why::{GateKind, GateView, ServerRoom, WhyView};
use fermata_pool::Pool;
use fermata_pool::outcome::Standing;
use fermata_pool::scope::Gate;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::why::{self, What, Why};

use super::rates::{overridden, window};
use super::rejections::reason;
use super::to_api::{mode, standing, time};

/// Converts the explanation of an existing job or a dry run.
pub(crate) fn why(pool: &Pool, id: &str, why: &Why<'_>, seen: (Instant, Calendar<'_>)) -> WhyView {
    let mut shown = WhyView {
        id: id.to_owned(),
        state: standing(&why.standing),
        reason: None,
        code: None,
        attempt: None,
        server: None,
        pool: why.pool.clone(),
        position: why.position,
        behind: why.behind.map(str::to_owned),
        gates: why
            .gates
            .iter()
            .map(|view| {
                gate(
                    pool,
                    view,
                    is_waited_for(pool, why.waits_for, &view.what),
                    seen,
                )
            })
            .collect(),
        earliest_at: why.earliest.map(time),
        earliest_is_exact: why.earliest.map(|_| why.is_exact),
        aborts_at: why.aborts.map(|(at, _)| time(at)),
    };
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
    view: &why::GateView<'_>,
    waited_for: bool,
    seen: (Instant, Calendar<'_>),
) -> GateView {
    GateView {
        what: match &view.what {
            What::Slot {
                running,
                amount,
                holders,
                sizes,
            } => GateKind::Slot {
                running: (*running).into(),
                amount: amount.map(u64::from),
                holders: holders.iter().map(ToString::to_string).collect(),
                r#override: sizes.map(overridden),
            },
            What::Rate {
                name,
                mode: shut,
                window: open,
                max,
                sizes,
                ahead,
            } => GateKind::Rate {
                id: name.clone(),
                mode: shut.map(mode),
                max: (*max).into(),
                window: open
                    .as_deref()
                    .map(|view| Box::new(window(pool, view, seen))),
                r#override: sizes.map(overridden),
                ahead: ahead.iter().map(ToString::to_string).collect(),
            },
            What::Server { weight, servers } => GateKind::Server {
                weight: (*weight).into(),
                servers: servers.iter().map(room).collect(),
            },
        },
        open: view.is_open,
        waited_for,
        opens_at: view.opens_at.map(time),
    }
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
