//! `fermata pool list`, `show`, `windows` and `tenants`.

use std::collections::BTreeSet;

use fermata_api::flow::PoolStatus;
use fermata_api::incidents::ImpactView;
use fermata_api::named_quotas::UNIT_DEFAULT;
use fermata_api::pools::{Gate, LimitsInForce, Pool, RateInForce, Window};
use fermata_api::query::PageQuery;
use fermata_api::quotas::TenantView;
use fermata_api::time::Timestamp;
use fermata_client::{Client, ClientError};
use fermata_ids as ids;
use fermata_ids::amount::plural;
use fermata_ids::amount::with_unit;

use super::{PoolOrder, TenantOrder};
use crate::commands::holds;
use crate::commands::impact::unless_refused;
use crate::commands::names::pool_or_bucket;
use crate::commands::pagination::{ListArgs, quoted, show_page};
use crate::config::time::after_s;
use crate::error::CommandError;
use crate::output::flow;
use crate::output::limits::{REQUESTS_COUNTED, counted, length};
use crate::output::pauses::{REASON_PAUSE, paused};
use crate::output::printer::{Format, Printer, Tone};
use crate::output::table::{Cell, cell, fields, maybe, of, table};
use crate::text::json_name;

/// The tenants that `pool show` lists.
const TENANTS_SHOWN: u32 = 5;

/// The quotas of a list whose blocking window is looked up, with one request each.
const WINDOWS_READ_MAX: usize = 20;

pub(super) async fn show_list(
    client: &Client,
    sort: Option<PoolOrder>,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let is_ranked = sort.map_or(list.is_ranked_by_default(printer), |it| {
        it == PoolOrder::Status
    });
    let fetch = async |query: PageQuery| {
        if is_ranked {
            client.list_pools_by_status(&query).await
        } else {
            client.list_pools(&query).await
        }
    };
    let mut page = list.fetch_unfiltered(fetch).await?;
    if printer.format == Format::Text {
        use_blocking_windows(client, &mut page.items).await?;
    }
    let paused = holds::paused_tenants(client, printer).await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(row).collect();
        let heading = [
            "POOL",
            "STATUS",
            "RUNNING",
            "WAITING",
            "DELAYED",
            "FAILED",
            "TENANTS",
            "COUNT",
            "IN",
            "OUT",
            "DRAINS IN",
            "WAITS FOR",
        ];
        table(printer, heading, &rows)
            + &paused
            + &unit_note(page.items.iter().flat_map(|it| &it.window))
    })
}

/// The line below a table that has a count of requests.
fn unit_note<'a>(mut windows: impl Iterator<Item = &'a Window>) -> String {
    if windows.any(|it| it.unit.as_deref() == Some(UNIT_DEFAULT)) {
        format!("requests are counted as {REQUESTS_COUNTED}\n")
    } else {
        String::new()
    }
}

/// Replaces the first window of a quota with the one that its head waits for.
async fn use_blocking_windows(client: &Client, pools: &mut [Pool]) -> Result<(), ClientError> {
    let blocked = pools.iter_mut().filter_map(|pool| match &pool.waits_for {
        Some(Gate::Rate { id }) if ids::prefix(id) == Some(ids::QUOTA_RATE) => {
            Some((id, &mut pool.window))
        }
        _ => None,
    });
    for (id, window) in blocked.take(WINDOWS_READ_MAX) {
        *window = unless_refused(client.get_window(id).await)?;
    }
    Ok(())
}

/// If `name` is an event that uses a capacity key, the error names that key's pool.
async fn find(client: &Client, id: &str, name: &str) -> Result<Pool, ClientError> {
    match client.get_pool(id).await {
        Err(error) if error.is_refused() && id != name && client.get_event(name).await.is_ok() => {
            client.get_pool(&ids::join(ids::EVENT, name)).await
        }
        response => response,
    }
}

pub(super) async fn show(
    client: &Client,
    name: &str,
    printer: Printer,
) -> Result<(), CommandError> {
    let id = pool_or_bucket(client, name).await?;
    if matches!(ids::prefix(&id), Some(ids::RATE | ids::QUOTA_RATE)) {
        return super::window::show(client, &id, printer).await;
    }
    let pool = find(client, &id, name).await?;
    let id = pool.id.as_str();
    let is_text = printer.format == Format::Text;
    let (mut tenants, mut impact) = (Vec::new(), None);
    if is_text && pool.tenants > 0 {
        let query = PageQuery {
            limit: Some(TENANTS_SHOWN),
            ..PageQuery::default()
        };
        let page = unless_refused(client.tenants_by_backlog(id, &query).await)?;
        tenants.extend(page.into_iter().flat_map(|page| page.items));
    }
    if is_text && ids::prefix(id) == Some(ids::CAPACITY) {
        impact = unless_refused(client.impact(id).await)?;
    }
    printer.show(&pool, |printer| {
        let details = details(&pool, impact.as_ref(), printer) + &unit_note(pool.window.iter());
        match tenants.is_empty() {
            true => details,
            false => format!("{details}\n{}", tenant_table(&tenants, printer)),
        }
    })
}

pub(super) async fn show_windows(
    client: &Client,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let page = list
        .fetch_unfiltered(async |query| client.list_windows(&query).await)
        .await?;
    show_page(printer, &page, |printer| {
        let rows: Vec<_> = page.items.iter().map(window_row).collect();
        let heading = [
            "ID",
            "STATUS",
            "COUNT",
            "WINDOW",
            "STYLE",
            "ENDS AT",
            "NEXT AT",
            "BACKOFF UNTIL",
            "OVERRIDE",
        ];
        table(printer, heading, &rows) + &unit_note(page.items.iter())
    })
}

pub(super) async fn show_tenants(
    client: &Client,
    id: &str,
    sort: Option<TenantOrder>,
    list: &ListArgs,
    printer: Printer,
) -> Result<(), CommandError> {
    let is_ranked = sort.map_or(list.is_ranked_by_default(printer), |it| {
        it == TenantOrder::Backlog
    });
    let fetch = async |query: PageQuery| {
        if is_ranked {
            match client.tenants_by_backlog(id, &query).await {
                Err(error) if error.is_refused() && sort.is_none() && query.after.is_none() => {}
                page => return page,
            }
        }
        client.tenants(id, &query).await
    };
    let page = list.fetch_unfiltered(fetch).await?;
    show_page(printer, &page, |printer| tenant_table(&page.items, printer))
}

fn tenant_table(tenants: &[TenantView], printer: Printer) -> String {
    let rows: Vec<_> = tenants.iter().map(tenant_row).collect();
    table(printer, ["TENANT", "WAITING", "HEAD", "WAITS FOR"], &rows)
}

fn tenant_row(queue: &TenantView) -> [Cell; 4] {
    let waits_for = match queue.pause {
        Some(_) => Some(paused()),
        None => gate(queue.waits_for.as_ref(), queue.waits_for_tenant_slot),
    };
    [
        cell(&queue.tenant),
        cell(queue.waiting),
        cell(&queue.head),
        waits_for.unwrap_or_default(),
    ]
}

/// Leaves out a time that says "now" while larger jobs wait, since it is for a cost of 1. The cluster's
/// "now" may be a little ahead of this machine's.
pub(super) fn next_at(window: &Window) -> Option<Timestamp> {
    let has_waiters = matches!(
        window.status,
        Some(PoolStatus::Throttled | PoolStatus::Blocked)
    );
    window
        .next_at
        .filter(|at| !has_waiters || at.unix_ms() > after_s(1).unix_ms())
}

fn window_row(window: &Window) -> [Cell; 9] {
    [
        cell(&window.id),
        flow::status(window.condition.as_ref()),
        cell(counted(window, "/", "starts")),
        cell(length(window.window_s, window.period)),
        cell(json_name(&window.style)),
        maybe(window.expires_at),
        maybe(next_at(window)),
        maybe(window.backoff_until),
        maybe(window.r#override.as_ref()),
    ]
}

fn row(pool: &Pool) -> [Cell; 12] {
    let LimitsInForce { amount, queue, .. } = pool.limits;
    let [arrivals, starts, drain] = flow::columns(pool.flow, after_s(0));
    [
        cell(&pool.id),
        flow::status(pool.condition.as_ref()),
        of(pool.running, amount),
        of(pool.waiting, queue),
        cell(pool.delayed),
        maybe(Some(pool.recent_failures).filter(|it| *it > 0)),
        tenants(pool).unwrap_or_default(),
        pool.window.as_ref().map_or_default(window_count),
        arrivals,
        starts,
        drain,
        waits_for(pool).unwrap_or_default(),
    ]
}

/// The events that have jobs in the pool, and those that are defined to use it.
fn events(pool: &Pool, impact: Option<&ImpactView>) -> Option<Cell> {
    let defined = impact.into_iter().flat_map(|it| &it.events);
    let events = BTreeSet::from_iter(pool.events.iter().chain(defined).map(String::as_str));
    let has_more = impact.map_or(pool.more_events, |it| it.more_events);
    let text = Vec::from_iter(events).join(", ");
    let more = if has_more { " and more" } else { "" };
    (!text.is_empty()).then(|| cell(format!("{text}{more}")))
}

fn failures(pool: &Pool) -> Option<Cell> {
    let jobs = plural(pool.recent_failures, "job");
    let id = quoted(&pool.id);
    let text = format!("{jobs}; see `fermata job list --failed --not-retried --pool {id}`");
    (pool.recent_failures > 0).then(|| cell(text))
}

fn tenants(pool: &Pool) -> Option<Cell> {
    (pool.tenants > 0).then(|| cell(pool.tenants))
}

fn window_count(window: &Window) -> Cell {
    match window.unit {
        Some(_) => cell(counted(window, "/", "starts")),
        None => of(window.count, Some(window.max)),
    }
}

fn waits_for(pool: &Pool) -> Option<Cell> {
    let reasons = || pool.condition.iter().flat_map(|it| &it.reasons);
    let of_head = reasons().find(|reason| reason.job == pool.head && !reason.targets.is_empty());
    let is_held_by = |code: &str| reasons().any(|it| it.code == code && it.tenant.is_none());
    match (&pool.waits_for, of_head) {
        (Some(Gate::Slot | Gate::Window | Gate::Rate { .. }), _) if is_held_by(REASON_PAUSE) => {
            Some(Cell::new(Tone::Busy, "the end of a pause"))
        }
        (Some(Gate::Slot), _) if is_held_by("event_max") => {
            Some(Cell::new(Tone::Busy, "a slot of its event"))
        }
        (Some(Gate::Server), Some(reason)) => Some(Cell::new(
            Tone::Busy,
            format!("a worker in {}", reason.targets.join(" or ")),
        )),
        (awaited, _) => gate(awaited.as_ref(), pool.waits_for_tenant_slot),
    }
}

fn gate(gate: Option<&Gate>, is_tenant_slot: bool) -> Option<Cell> {
    let text = match gate? {
        Gate::Slot if is_tenant_slot => "a slot of its tenant",
        Gate::Slot => "a slot",
        Gate::Window => "its rate",
        Gate::Rate { id } => id,
        Gate::Server => "a worker",
    };
    Some(Cell::new(Tone::Busy, text))
}

fn details(pool: &Pool, impact: Option<&ImpactView>, printer: Printer) -> String {
    let LimitsInForce {
        amount,
        queue,
        rate,
    } = pool.limits;
    let window = pool.window.as_ref();
    let set = pool.r#override.as_ref();
    let [arrivals, starts, drain] = flow::lines(pool.flow, after_s(0));
    let mut lines = vec![("pool", Some(cell(&pool.id)))];
    lines.extend(flow::status_lines(pool.condition.as_ref(), after_s(0)));
    // The window's own time is for a cost of 1, whatever the head waits for.
    let next_at = match (&pool.head, pool.status) {
        (Some(_), Some(_)) => pool.next_start_at,
        _ => window.and_then(|window| window.next_at),
    };
    lines.extend([
        ("quota", pool.quota.as_ref().map(cell)),
        ("events", events(pool, impact)),
        ("running", Some(of(pool.running, amount))),
        ("waiting", Some(of(pool.waiting, queue))),
        ("delayed", Some(cell(pool.delayed))),
        ("failed", failures(pool)),
        ("tenants", tenants(pool)),
        arrivals,
        starts,
        drain,
        ("rate", rate.map(|rate| cell(rate_in_force(&rate, pool)))),
        ("head", pool.head.as_ref().map(cell)),
        ("waits for", waits_for(pool)),
        ("override", set.map(cell)),
        ("backoff until", pool.backoff_until.map(cell)),
        (
            if pool.quota.is_some() {
                "count"
            } else {
                "starts"
            },
            window.map(window_count),
        ),
        (
            "expires at",
            window.and_then(|window| window.expires_at).map(cell),
        ),
        ("next at", next_at.map(cell)),
    ]);
    fields(printer, lines)
}

fn rate_in_force(rate: &RateInForce, pool: &Pool) -> String {
    let RateInForce {
        count, window_s, ..
    } = rate;
    let count = pool
        .unit
        .as_ref()
        .map_or_else(|| count.to_string(), |unit| with_unit(unit, *count));
    if let Some(period) = pool.period {
        return format!("{count} per {}", period.as_str());
    }
    let align = rate
        .align
        .as_ref()
        .map_or_else(String::new, |align| format!(", {}", json_name(align)));
    format!(
        "{count} per {window_s} s ({}{align})",
        json_name(&rate.style)
    )
}
