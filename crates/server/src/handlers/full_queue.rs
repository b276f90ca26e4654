//! Explains why a queue has no room for a launch or take (S16, S80, S84).

use fermata_pool::Pool;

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
    let of_tenant = tenant.and_then(|tenant| tenant_limit(pool, name, tenant));
    let field = of_tenant.is_some().then(|| "tenant".to_owned());
    let detail = of_tenant.unwrap_or_else(|| {
        let largest = largest_backlog(pool, name, visibility).unwrap_or_default();
        format!("the queue of {} is full{largest}", names::owner(pool, name))
    });
    Cause { detail, field }
}

fn tenant_limit(pool: &Pool, name: &str, tenant: &str) -> Option<String> {
    let quota = pool.quota_of_pool(name)?;
    let (quota, limit) = (&quota.name, pool.tenant_limits(quota, tenant).queue?);
    let usage = pool.quota_usage(quota, Some(tenant), pool.stamp().at)?;
    (usage.queued >= limit)
        .then(|| format!("tenant \"{tenant}\" is at per_tenant.queue {limit} of quota \"{quota}\""))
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
