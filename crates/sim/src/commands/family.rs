//! A parent quota with a budget, a reserve, a plan and a vendor, and its three children.

use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Period, Plan, Quota, QuotaRate};

pub(crate) const PARENT: &str = "org";
/// Has a `max` and a token bucket.
pub(crate) const CHAT: &str = "chat";
/// Has a `max` for each tenant, so a nested permit needs a slot that its lender may lack.
pub(super) const EMBED: &str = "embed";
/// Has no limits of its own.
pub(super) const TOOLS: &str = "tools";
pub(crate) const QUOTAS: [&str; 4] = [PARENT, CHAT, EMBED, TOOLS];
pub(crate) const TENANTS: [&str; 3] = ["a", "b", "c"];
pub(crate) const REQUESTS: &str = "requests";
pub(super) const TOKENS: &str = "tokens";
pub(super) const PLAN: &str = "gold";
pub(super) const ZONE: &str = "UTC";
pub(super) const WINDOW_S: u64 = 2;

/// An id suffix that exempts a nested permit from the slot check. The check cannot tell whose slot
/// it shares if it does not name the permit that encloses it.
pub(crate) const UNCHECKED_BORROWER: &str = "-unchecked";

pub(crate) fn is_under(quota: &str, ancestor: &str) -> bool {
    quota == ancestor || ancestor == PARENT
}

/// An id tells the invariants what was asked for, because a take may leave no job.
pub(super) fn id(quota: &str, tenant: Option<&str>, is_take: bool, unique: &str) -> String {
    let kind = if is_take { "take" } else { "permit" };
    format!("{quota}-{}-{kind}-{unique}", tenant.unwrap_or("none"))
}

/// The quota and tenant in an id, and whether it is a take's.
pub(crate) fn parse_id(id: &str) -> Option<(&'static str, Option<&'static str>, bool)> {
    let mut parts = id.split('-');
    let (quota, tenant, kind) = (parts.next()?, parts.next()?, parts.next()?);
    let quota = QUOTAS.into_iter().find(|it| *it == quota)?;
    let tenant = TENANTS.into_iter().find(|it| *it == tenant);
    Some((quota, tenant, kind == "take"))
}

/// The id of a tenant's backoff (S128).
pub(crate) fn tenant_scope(quota: &str, tenant: &str) -> String {
    format!("quota:{quota}/*/*/{tenant}")
}

pub(super) fn rate(unit: &str, count: u64, style: Style) -> QuotaRate {
    let length = Length::Seconds {
        per_seconds: WINDOW_S,
        style,
        burst: None,
    };
    QuotaRate::new(unit, count, length)
}

/// A rate of the parent that neither runs out nor renews during a run.
pub(crate) fn budget() -> QuotaRate {
    let month = Length::Period {
        period: Period::Month,
        time_zone: ZONE.into(),
    };
    QuotaRate::new(REQUESTS, 1_000_000, month)
}

/// One of the versions between which edits switch.
pub(super) fn definition(name: &str, version: u64) -> Quota {
    let mut quota = Quota::new(name);
    let extra = version % 2;
    if name != PARENT {
        quota.options.parents.push(PARENT.into());
    }
    match name {
        PARENT => {
            quota.max = Some(4 + extra);
            quota.queue = 12;
            quota.reserve_percent = 25;
            quota.rates = vec![
                rate(REQUESTS, 30 + 10 * extra, Style::Sliding),
                rate(TOKENS, 200, Style::Fixed),
                budget(),
            ];
            // The first rate is stored apart from the others.
            quota.rates.rotate_left((version % 3) as usize);
            quota.per_tenant.max = Some(2);
            quota.per_tenant.queue = Some(5);
            quota.per_tenant.rates = vec![rate(REQUESTS, 10, Style::Sliding)];
            let mut plan = Plan::default();
            (plan.name, plan.weight) = (PLAN.into(), 3);
            plan.limits.max = Some(3);
            plan.limits.rates = vec![rate(REQUESTS, 16 - 4 * extra, Style::Sliding)];
            quota.options.plans.push(plan);
            quota.options.follow_vendor = true;
        }
        CHAT => {
            quota.max = Some(3 - extra);
            quota.rates = vec![rate(TOKENS, 100, Style::TokenBucket)];
        }
        EMBED => quota.per_tenant.max = Some(1 + extra),
        _ => {}
    }
    quota
}
