//! Explains why a queue has no room for a launch or take (S16, S80, S84).

use fermata_pool::Pool;
use fermata_pool::named_quota::{QUEUE_DEFAULT, Quota};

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
    let limited =
        |tenant| limiting_quotas(pool, name).find_map(|quota| tenant_limit(pool, quota, tenant));
    let of_tenant = tenant.and_then(limited);
    let field = of_tenant.is_some().then(|| "tenant".to_owned());
    let detail = of_tenant.unwrap_or_else(|| {
        if let Some(ancestor) = full_ancestor(pool, name) {
            return format!("the queue of quota \"{}\" is full", ancestor.name);
        }
        let largest = largest_backlog(pool, name, visibility).unwrap_or_default();
        format!("the queue of {} is full{largest}", names::owner(pool, name))
    });
    Cause { detail, field }
}

/// The quota of a pool, and the ancestors whose queue limits cover it (S145).
pub(crate) fn limiting_quotas<'a>(
    pool: &'a Pool,
    name: &str,
) -> impl Iterator<Item = &'a Quota> + use<'a> {
    let own = pool.quota_of_pool(name).into_iter();
    let levels = if pool.features().limits_queues_of_descendants() {
        usize::MAX
    } else {
        1
    };
    own.flat_map(|quota| pool.quota_lineage(&quota.name))
        .take(levels)
}

/// The ancestor whose queue has the least room, if that is less than the pool's own has. The work's
/// priority is not known here, so each counts without its reserve.
fn full_ancestor<'a>(pool: &'a Pool, name: &str) -> Option<&'a Quota> {
    let own = pool.quota_of_pool(name)?;
    let room = |quota: &&Quota| {
        let usage = pool.quota_usage(&quota.name, None, pool.stamp().at);
        let places = quota.queue - quota.reserve(quota.queue, -1);
        places.saturating_sub(usage.map_or(0, |usage| usage.queued))
    };
    let limiting =
        limiting_quotas(pool, name).filter(|it| it.name == own.name || it.queue != QUEUE_DEFAULT);
    limiting
        .min_by_key(room)
        .filter(|quota| quota.name != own.name)
}

fn tenant_limit(pool: &Pool, quota: &Quota, tenant: &str) -> Option<String> {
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
