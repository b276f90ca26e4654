//! Converts pools, windows, overrides and statistics to API responses.

use fermata_api::pools::{
    Gate, LimitsInForce, Override, OverrideView, PoolView, RateInForce, WindowView,
};
use fermata_api::stats::{JobCounts, RateOutcomes, StatsView};
use fermata_pool::limits::Style;
use fermata_pool::outcome::Reason;
use fermata_pool::terms::RateSettings;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::{Pool, command, query, scope};

use super::rejections::reason;
use super::to_api::{align, style, text, time};

/// Converts a pool as of the given time.
pub(crate) fn pool(
    state: &Pool,
    view: &query::PoolView<'_>,
    seen: (Instant, Calendar<'_>),
) -> PoolView {
    let open = view.window.as_ref();
    let settings = view.rate.or_else(|| open.map(|window| window.settings));
    PoolView {
        id: view.name.to_owned(),
        running: view.running.into(),
        waiting: view.waiting,
        delayed: view.delayed,
        limits: LimitsInForce {
            amount: view.amount.map(u64::from),
            queue: view.queue.map(u64::from),
            rate: settings.map(|settings| rate(&settings, view.sizes)),
        },
        head: view.head.map(|(id, _)| id.to_owned()),
        waits_for: view.head.and_then(|(_, it)| gate(state, it, view.name)),
        r#override: view.sizes.map(overridden),
        window: view.window.as_ref().map(|shown| window(state, shown, seen)),
    }
}

/// Converts the gate that blocks the head of the queue.
fn gate(state: &Pool, gate: scope::Gate, pool: &str) -> Option<Gate> {
    match gate {
        scope::Gate::Due => None,
        scope::Gate::Slot => Some(Gate::Slot),
        scope::Gate::Server => Some(Gate::Server),
        scope::Gate::Rate(number) => {
            let name = state.scope_name(number)?;
            Some(if name == pool {
                Gate::Window
            } else {
                Gate::Rate {
                    id: name.to_owned(),
                }
            })
        }
    }
}

fn rate(settings: &RateSettings, sizes: Option<&command::Override>) -> RateInForce {
    let in_force = settings.under(sizes);
    RateInForce {
        count: in_force.rate.into(),
        window_s: in_force.window_s.into(),
        style: style(in_force.style),
        align: (in_force.style == Style::Fixed).then(|| align(in_force.align)),
        burst: (in_force.style == Style::TokenBucket).then(|| in_force.burst.into()),
    }
}

/// Converts a window and predicts when it next allows a start.
pub(crate) fn window(
    pool: &Pool,
    view: &query::WindowView<'_>,
    (at, calendar): (Instant, Calendar<'_>),
) -> WindowView {
    let in_force = rate(&view.settings, view.sizes);
    WindowView {
        id: view.name.to_owned(),
        event: view.name.strip_prefix("event:").map(str::to_owned),
        count: view.count.into(),
        max: view.max.into(),
        window_s: in_force.window_s,
        style: in_force.style,
        expires_at: view.expires_at.map(time),
        expires_in_ms: view.expires_at.map(|expires| {
            let left_us = u64::try_from(expires.since_us(at)).unwrap_or(0);
            left_us.div_ceil(1_000)
        }),
        next_at: pool.rate_opens_at(view.name, at, calendar).map(time),
        r#override: view.sizes.map(overridden),
        settings_differ: view.settings_differ,
    }
}

pub(crate) fn named_override(name: &str, sizes: &command::Override) -> OverrideView {
    OverrideView {
        id: name.to_owned(),
        r#override: overridden(sizes),
    }
}

pub(crate) fn overridden(sizes: &command::Override) -> Override {
    Override {
        count: sizes.count.map(Into::into),
        window_s: sizes.window_s.map(Into::into),
        amount: sizes.amount.map(Into::into),
        expires_at: sizes.expires_at.map(time),
        note: text(&sizes.note),
    }
}

pub(crate) fn stats(pool: &Pool) -> StatsView {
    let stats = pool.stats();
    let jobs = pool.job_counts();
    StatsView {
        since: time(stats.since),
        jobs: JobCounts {
            delayed: jobs.delayed,
            queued: jobs.queued,
            starting: jobs.starting,
            active: jobs.active,
            finished: jobs.finished,
        },
        launched: stats.launched,
        started: stats.started,
        succeeded: stats.succeeded,
        failed: stats.failed,
        aborted: Reason::ALL
            .into_iter()
            .zip(stats.aborted)
            .filter(|(_, count)| *count > 0)
            .map(|(why, count)| (reason(why), count))
            .collect(),
        put_back: stats.put_back,
        queued_by_rate: stats.queued_by_rate,
        rates: RateOutcomes {
            acquired: stats.acquired,
            skipped: stats.skipped,
            throttled: stats.throttled,
        },
    }
}
