//! Explains why there is no slot, or no room in a queue, for a launch or take (S16, S80, S84, S215).

use fermata_api::condition::{ConditionState, Reason, Severity};
use fermata_pool::Pool;
use fermata_pool::condition::{LimitView, Measure};
use fermata_pool::id::ScopeId;

use super::names;
use super::visibility::Visibility;

pub(super) const CODE: &str = "queue_full";

pub(crate) struct Cause {
    pub(crate) detail: String,
    /// The problem's `field`. It tells clients that the queue may have room for other tenants.
    pub(crate) field: Option<String>,
}

/// Names the limit that was reached, and who has filled the queue if the reader may see them.
pub(crate) fn cause(
    pool: &Pool,
    name: &str,
    tenant: Option<&str>,
    visibility: &Visibility,
) -> Cause {
    let (detail, field) = match fullest(pool, name, tenant, Measure::Queue) {
        Some(limit) if limit.tenant.is_some() => {
            (at_tenant_limit(&limit, "queue"), Some("tenant".to_owned()))
        }
        Some(limit) => (message(pool, &limit.usage.window, visibility), None),
        None => (message(pool, name, visibility), None),
    };
    Cause { detail, field }
}

pub(crate) fn no_slot(pool: &Pool, name: &str, tenant: Option<&str>) -> String {
    match fullest(pool, name, tenant, Measure::Max) {
        Some(limit) if limit.tenant.is_some() => at_tenant_limit(&limit, "max"),
        limit => {
            names::owner(pool, limit.as_ref().map_or(name, |it| &it.usage.window))
                + " has no free slot"
        }
    }
}

/// A tenant's limit that is reached, or else the shared one with the least room. The work's priority is
/// not known here, so each counts without its reserve.
fn fullest<'a>(
    pool: &'a Pool,
    name: &str,
    tenant: Option<&'a str>,
    measure: Measure<'_>,
) -> Option<LimitView<'a>> {
    let quota = &pool.quota_of_pool(name)?.name;
    let mut limits = pool.limits(quota, tenant, pool.stamp().at);
    limits.retain(|limit| {
        limit.measure == measure && (limit.tenant.is_none() || limit.usage.remaining == 0)
    });
    limits.retain(|limit| {
        pool.quota_lineage(quota)
            .any(|it| it.name == limit.quota.name)
    });
    limits.into_iter().min_by_key(|limit| {
        let reserve = limit.quota.reserve(limit.usage.limit, -1);
        (
            limit.tenant.is_none(),
            limit.usage.remaining.saturating_sub(reserve),
        )
    })
}

fn at_tenant_limit(view: &LimitView<'_>, field: &str) -> String {
    let (tenant, limit, quota) = (
        view.tenant.unwrap_or_default(),
        view.usage.limit,
        &view.quota.name,
    );
    format!("tenant \"{tenant}\" is at per_tenant.{field} {limit} of quota \"{quota}\"")
}

/// The reason for a pool whose queue is full, or whose ancestor's is.
pub(super) fn reason(pool: &Pool, name: &str, visibility: &Visibility) -> Option<Reason> {
    let full = pool.full_queue(name)?;
    let mut shown = Reason::default();
    (shown.code, shown.limit) = (CODE.to_owned(), Some("queue".to_owned()));
    (shown.state, shown.severity) = (ConditionState::AtLimit, Severity::Warning);
    shown.quota = pool.quota_of_pool(full).map(|quota| quota.name.to_string());
    shown.message = message(pool, full, visibility);
    visibility.sees_scope(pool, full).then_some(shown)
}

fn message(pool: &Pool, name: &str, visibility: &Visibility) -> String {
    let filler = filler(pool, name, visibility).map(|text| format!(", and {text}"));
    let owner = names::owner(pool, name);
    format!("the queue of {owner} is full{}", filler.unwrap_or_default())
}

/// Who has filled a shared queue, and the limit that would prevent it.
fn filler(pool: &Pool, name: &str, visibility: &Visibility) -> Option<String> {
    let (shares, quota) = (pool.queue_shares(name), pool.quota_of_pool(name));
    let all = shares.queued;
    let has_half = |(_, own): &(&str, u64)| *own > 0 && 2 * own >= all;
    let is_paused = |event| {
        let id = ScopeId::Event(event).name();
        pool.pause(&id, pool.stamp().at).is_some()
    };
    let of_tenant = |(tenant, own)| {
        let verb = quota?.per_tenant.queue.map_or("set", |_| "lower");
        visibility.sees_tenant(tenant).then(|| {
            format!(
                "tenant \"{tenant}\" has {own} of the {all} queued; \
                 {verb} per_tenant.queue to leave room for other tenants"
            )
        })
    };
    let of_event = |(event, own)| {
        let paused = if is_paused(event) { "the paused " } else { "" };
        let remedy = match quota {
            Some(_) => "give it a child quota with a shorter queue, or a queue timeout",
            None => "lower its queue limit",
        };
        let is_shared = matches!(ScopeId::parse(name), Some(ScopeId::Capacity(_)));
        (is_shared && visibility.sees_event(pool, event)).then(|| {
            format!(
                "{paused}event \"{event}\" has {own} of the {all} queued; \
                 to leave room for other events, {remedy}"
            )
        })
    };
    let of_descendant = |(child, own)| {
        visibility.sees_quota(pool, child).then(|| {
            format!(
                "quota \"{child}\" has {own} of the {all} queued; \
                 lower its queue to leave room for other quotas"
            )
        })
    };
    // One event often has the jobs of all tenants, so it comes first only if its pause is the cause.
    let event = shares.event.filter(has_half);
    (event.filter(|(id, _)| is_paused(id)).and_then(of_event))
        .or_else(|| shares.tenant.filter(has_half).and_then(of_tenant))
        .or_else(|| shares.descendant.filter(has_half).and_then(of_descendant))
        .or_else(|| event.and_then(of_event))
        .or_else(|| shares.tenant.and_then(of_tenant))
}
