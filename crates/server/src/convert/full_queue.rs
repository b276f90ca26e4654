//! Explains why there is no slot, or no room in a queue, for a launch or take (S16, S80, S84).

use fermata_pool::Pool;
use fermata_pool::condition::{LimitView, Measure};

use crate::convert::names;
use crate::convert::visibility::Visibility;

pub(crate) struct Cause {
    pub(crate) detail: String,
    /// The problem's `field`. It tells clients that the queue may have room for other tenants.
    pub(crate) field: Option<String>,
}

/// Names the limit that was reached and, in a quota, the tenant that has queued the most, if it is
/// visible.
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
        Some(limit) if limit.usage.window != name => (
            format!("the queue of quota \"{}\" is full", limit.quota.name),
            None,
        ),
        _ => {
            let largest = largest_backlog(pool, name, visibility).unwrap_or_default();
            (
                format!("the queue of {} is full{largest}", names::owner(pool, name)),
                None,
            )
        }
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

fn largest_backlog(pool: &Pool, name: &str, visibility: &Visibility) -> Option<String> {
    let quota = pool.quota_of_pool(name)?;
    let (tenant, own) = pool
        .largest_backlog(name)
        .filter(|(tenant, _)| visibility.sees_tenant(tenant))?;
    let all = pool.quota_usage(&quota.name, None, pool.stamp().at)?.queued;
    let verb = quota.per_tenant.queue.map_or("set", |_| "lower");
    Some(format!(
        ", and tenant \"{tenant}\" has {own} of the {all} queued; \
         {verb} per_tenant.queue to leave room for other tenants"
    ))
}
