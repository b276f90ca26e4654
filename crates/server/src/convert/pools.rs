//! Converts pools and their windows, overrides, backoffs, tenants and statistics to API responses.

use fermata_api::pools::{self, Gate, LimitsInForce, Override, OverrideView, RateInForce, Window};
use fermata_api::quotas::{BackoffView, TenantView};
use fermata_api::stats::{JobCounts, RateOutcomes, Statistics, StatsView};
use fermata_pool::id::{QuotaWindow, ScopeId};
use fermata_pool::limits::Style;
use fermata_pool::outcome::Reason;
use fermata_pool::query::WindowUsage;
use fermata_pool::quota::Rate;
use fermata_pool::refund::RefundCause;
use fermata_pool::time::{Calendar, Instant};
use fermata_pool::{ClusterState, command, query, scope};

use super::rejections::reason;
use super::to_api::{align, millis_until, style, text, time};
use super::visibility::Visibility;
use super::window_labels::WindowLabel;
use super::{names, pauses, status};

/// A pool with its flow and next start, even if only its recent failures are left.
pub(crate) fn named_pool(
    state: &ClusterState,
    id: &str,
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) -> Option<pools::Pool> {
    let Some(view) = state.pool(id, at) else {
        return status::failed_pool(state, id, at);
    };
    let mut shown = pool(state, &view, visibility, at, calendar);
    shown.flow = status::flow(state, id, at, calendar);
    status::add_disagreement(state, at, &mut shown);
    shown.next_start_at = state.next_start(id, at, calendar).map(time);
    shown.head_without_tenant = state.head_without_tenant(id).map(str::to_owned);
    visibility.redact_job(state, shown.head_without_tenant.as_mut());
    Some(shown)
}

/// Converts a pool as of the given time, without estimates.
pub(crate) fn pool(
    state: &ClusterState,
    view: &query::PoolView<'_>,
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) -> pools::Pool {
    let name = view.name;
    let in_force = match view.rate.and_then(|_| state.pool_rate(name)) {
        Some(declared) => Some(state.rate_under_override(name, declared)),
        None => state.window_usage(name, at).map(|usage| usage.rate),
    };
    let mut shown = pools::Pool::default();
    shown.id = name.to_owned();
    shown.running = view.running.into();
    shown.waiting = view.waiting;
    shown.delayed = view.delayed;
    shown.limits = LimitsInForce {
        amount: view.amount.map(u64::from),
        queue: view.queue.map(u64::from),
        rate: in_force.map(rate),
    };
    shown.head = view.head.map(|(id, _)| id.to_owned());
    shown.waits_for = view.head.and_then(|(_, it)| gate(state, it, name));
    shown.r#override = view
        .sizes
        .map(|r#override| overridden(state, name, r#override));
    shown.window = view
        .window
        .as_ref()
        .map(|it| nested_window(state, it, at, calendar));
    shown.backoff_until = state.backoff_until(name, at).map(time);
    shown.pause = pauses::of_scope(state, name, visibility, at);
    // The pause of an event holds its jobs in every pool, such as that of its capacity key.
    if let Some(event) = shown.pause.as_ref().and_then(|pause| pause.event.as_ref()) {
        shown.running = state.event_running(event).into();
        shown.waiting = state.event_queued(event);
    }
    shown.tenants = state.tenant_count(name);
    shown.waits_for_tenant_slot = matches!(view.head, Some((_, scope::Gate::TenantSlot)));
    let label = WindowLabel::of(state, name);
    (shown.quota, shown.unit, shown.period) = (label.quota, label.unit, label.period);
    visibility.redact_job(state, shown.head.as_mut());
    visibility.redact_gate(state, &mut shown.waits_for);
    status::add_status(state, visibility, at, &mut shown);
    shown
}

/// Converts the gate that blocks the head of a queue.
fn gate(state: &ClusterState, gate: scope::Gate, pool: &str) -> Option<Gate> {
    match gate {
        scope::Gate::Due => None,
        // The API counts an event's `max` as a slot.
        scope::Gate::Slot
        | scope::Gate::Event
        | scope::Gate::TenantSlot
        | scope::Gate::ParentSlot(_)
        | scope::Gate::ParentTenantSlot(_) => Some(Gate::Slot),
        scope::Gate::Worker => Some(Gate::Server),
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

fn rate(in_force: Rate) -> RateInForce {
    RateInForce {
        count: in_force.count,
        window_s: in_force.window_s.into(),
        style: style(in_force.style),
        align: (in_force.style == Style::Fixed).then(|| align(in_force.align)),
        burst: (in_force.style == Style::TokenBucket).then_some(in_force.burst),
    }
}

/// The units counted by a window, or the tokens missing from a token bucket.
pub(crate) fn used(usage: &WindowUsage) -> u64 {
    match usage.rate.style {
        Style::Fixed | Style::Sliding => usage.count,
        Style::TokenBucket => usage.max.saturating_sub(usage.count),
    }
}

/// Converts a window and predicts when it next allows a start.
pub(crate) fn window(
    state: &ClusterState,
    view: &query::WindowView<'_>,
    visibility: &Visibility,
    at: Instant,
    calendar: Calendar<'_>,
) -> Window {
    let mut shown = nested_window(state, view, at, calendar);
    shown.backoff_until = state.backoff_until(view.name, at).map(time);
    (shown.status, _, shown.condition) = status::status(state, view.name, None, visibility, at);
    shown
}

/// Like [`window`], without the backoff and status, which the enclosing pool or gate shows.
pub(super) fn nested_window(
    state: &ClusterState,
    view: &query::WindowView<'_>,
    at: Instant,
    calendar: Calendar<'_>,
) -> Window {
    let name = view.name;
    // The view's own counts saturate at 32 bits.
    let usage = state.window_usage(name, at);
    let narrow = (view.count.into(), view.max.into());
    let (count, max) = usage.map_or(narrow, |it| (it.count, it.max));
    let mut shown = Window::default();
    shown.id = name.to_owned();
    shown.event = ScopeId::parse(name)
        .and_then(ScopeId::event)
        .map(str::to_owned);
    shown.count = count;
    shown.max = max;
    shown.window_s = view.settings.window_s.into();
    shown.style = style(view.settings.style);
    shown.expires_at = view.expires_at.map(time);
    shown.expires_in_ms = view.expires_at.map(|expires| millis_until(expires, at));
    shown.next_at = state.rate_opens_at(name, at, calendar).map(time);
    shown.r#override = view
        .sizes
        .map(|r#override| overridden(state, name, r#override));
    shown.settings_differ = view.settings_differ;
    let label = WindowLabel::of(state, name);
    (shown.quota, shown.unit) = (label.quota, label.unit);
    (shown.period, shown.tenant) = (label.period, label.tenant);
    shown
}

pub(crate) fn named_override(
    state: &ClusterState,
    name: &str,
    r#override: &command::Override,
) -> OverrideView {
    OverrideView {
        id: name.to_owned(),
        r#override: overridden(state, name, r#override),
    }
}

pub(crate) fn overridden(
    state: &ClusterState,
    name: &str,
    r#override: &command::Override,
) -> Override {
    Override {
        count: r#override.count.and(state.override_count(name)),
        window_s: r#override.window_s.map(Into::into),
        amount: r#override.amount.map(Into::into),
        expires_at: r#override.expires_at.map(time),
        note: text(&r#override.note),
    }
}

/// A pool's `max` and its rate may be overridden until different times (S141).
fn overrides_of(state: &ClusterState, name: &str) -> Vec<Override> {
    let limits = [state.override_of_max(name), state.override_of_rate(name)];
    let limits = limits.into_iter().flatten();
    let mut overrides = Vec::from_iter(limits.map(|it| overridden(state, name, it)));
    overrides.dedup();
    overrides
}

/// What overrides a pool, by the names of its fields.
pub(crate) fn describe_overrides(state: &ClusterState, name: &str) -> Option<String> {
    let texts = Vec::from_iter(overrides_of(state, name).iter().map(Override::to_string));
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// The same as a sentence, for a caller whose work was refused.
pub(crate) fn explain_overrides(state: &ClusterState, name: &str) -> Option<String> {
    let explain = |it: &Override| {
        let limits = [
            it.amount.map(|amount| format!("a max of {amount}")),
            it.count.map(|count| format!("a rate of {count}")),
            it.window_s
                .map(|seconds| format!("a window of {seconds} s")),
        ];
        let limits = Vec::from_iter(limits.into_iter().flatten()).join(" and ");
        let owner = names::owner(state, name);
        format!("an override gives {owner} {limits} {}", it.standing())
    };
    let texts = Vec::from_iter(overrides_of(state, name).iter().map(explain));
    (!texts.is_empty()).then(|| texts.join("; "))
}

pub(crate) fn stats(state: &ClusterState) -> Statistics {
    let refunded = refunds(state).map(|(cause, count)| (cause.to_owned(), count));
    Statistics::new(totals(state), refunded.collect())
}

/// The refunded starts by cause.
pub(crate) fn refunds(state: &ClusterState) -> impl Iterator<Item = (&'static str, u64)> {
    RefundCause::ALL
        .iter()
        .map(|cause| (cause.code(), state.refunds(*cause)))
}

fn totals(state: &ClusterState) -> StatsView {
    let stats = state.stats();
    let jobs = state.job_counts();
    StatsView {
        since: time(stats.since),
        jobs: JobCounts {
            delayed: jobs.delayed,
            queued: jobs.queued,
            starting: jobs.starting,
            active: jobs.active,
            finished: jobs.finished,
        },
        launched: stats.submitted,
        started: stats.started,
        succeeded: stats.succeeded,
        failed: stats.failed,
        aborted: Reason::ALL
            .into_iter()
            .zip(stats.aborted)
            .filter(|(_, count)| *count > 0)
            .map(|(why, count)| (reason(why), count))
            .collect(),
        put_back: stats.requeued,
        queued_by_rate: stats.queued_by_rate,
        rates: RateOutcomes {
            acquired: stats.acquired,
            skipped: stats.skipped,
            throttled: stats.throttled,
        },
    }
}

pub(crate) fn backoff(state: &ClusterState, id: &str, until: Instant, at: Instant) -> BackoffView {
    let mut view = BackoffView::new(id.to_owned(), time(until), millis_until(until, at));
    let label = WindowLabel::of(state, id);
    (view.quota, view.tenant) = (label.quota, label.tenant);
    view.key = state.backoff_key(id).map(str::to_owned);
    view
}

pub(crate) fn tenant(state: &ClusterState, pool: &str, view: &query::TenantView<'_>) -> TenantView {
    let (tenant, head) = (view.tenant.to_owned(), view.head.to_owned());
    let mut shown = TenantView::new(tenant, view.waiting, head, gate(state, view.gate, pool));
    shown.waits_for_tenant_slot = matches!(
        view.gate,
        scope::Gate::TenantSlot | scope::Gate::ParentTenantSlot(_)
    );
    shown.pause = state.quota_of_pool(pool).and_then(|quota| {
        let id = QuotaWindow::whole_tenant(&quota.name, view.tenant);
        pauses::of_scope(state, &id, &Visibility::ALL, state.stamp().at)
    });
    shown
}
