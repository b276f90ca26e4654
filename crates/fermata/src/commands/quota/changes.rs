//! Describes how an edit changed a quota.

use fermata_api::named_quotas::{Quota, QuotaRate};

use crate::config::quota_rate::{format_rate, is_same_rate};

pub(super) fn find<'a>(
    rates: impl IntoIterator<Item = &'a QuotaRate>,
    like: &QuotaRate,
) -> Option<&'a QuotaRate> {
    rates.into_iter().find(|rate| is_same_rate(rate, like))
}

/// One line for each difference, or for each limit of a new quota.
pub(super) fn changes(old: Option<&Quota>, new: &Quota) -> Vec<String> {
    let text = |number: Option<u64>| number.map_or_else(|| "none".to_owned(), |it| it.to_string());
    let mut lines = Vec::new();
    for (position, (name, after)) in numbers(new).into_iter().enumerate() {
        match old.map(|old| numbers(old)[position].1) {
            None => lines.extend(after.map(|after| format!("{name}: {after}"))),
            Some(before) if before == after => {}
            Some(before) => lines.push(format!("{name}: {} -> {}", text(before), text(after))),
        }
    }
    for (position, (name, after)) in rate_lists(new).into_iter().enumerate() {
        let changed = match old.map(|old| rate_lists(old)[position].1) {
            None => after.iter().map(format_rate).collect(),
            Some(before) if before == after => Vec::new(),
            Some(before) => rate_changes(before, after),
        };
        lines.extend(changed.iter().map(|line| format!("{name}: {line}")));
    }
    let listed = |quota: &Quota| {
        let units = quota.units.iter().map(|unit| ("unit", unit.clone()));
        Vec::from_iter(options(quota).into_iter().chain(units))
    };
    let (before, after) = (old.map_or_default(listed), listed(new));
    for (from, to, what) in [(&after, &before, "removed"), (&before, &after, "added")] {
        lines.extend(
            to.iter()
                .filter(|option| !from.contains(option))
                .map(|(name, value)| format!("{name}: {value} ({what})")),
        );
    }
    lines
}

/// A label and a value for each parent and plan, and for following the vendor.
pub(super) fn options(quota: &Quota) -> Vec<(&'static str, String)> {
    let parents = quota.parents.iter().map(|name| ("parent", name.clone()));
    let plans = quota.plans.iter().map(|(name, plan)| {
        let numbers = [
            ("weight", Some(plan.weight)),
            ("max", plan.max),
            ("queue", plan.queue),
        ];
        let numbers = numbers
            .into_iter()
            .filter_map(|(label, number)| Some(format!("{label} {}", number?)));
        let lifted = plan.none.iter().map(|limit| format!("{limit} none"));
        let limits = Vec::from_iter(
            numbers
                .chain(plan.rates.iter().map(format_rate))
                .chain(lifted),
        );
        ("plan", format!("{name}: {}", limits.join("; ")))
    });
    parents
        .chain(plans)
        .chain(
            quota
                .follow_vendor
                .then(|| ("follows vendor", "yes".to_owned())),
        )
        .collect()
}

/// Lists the kept rates too, for a user who expected a new rate to replace them.
fn rate_changes(before: &[QuotaRate], after: &[QuotaRate]) -> Vec<String> {
    let present = after.iter().map(|rate| match find(before, rate) {
        None => format!("{} (added)", format_rate(rate)),
        Some(old) if old == rate => format!("{} (kept)", format_rate(rate)),
        Some(old) => format!("{} -> {}", format_rate(old), format_rate(rate)),
    });
    let removed = before.iter().filter(|rate| find(after, rate).is_none());
    let removed = removed.map(|rate| format!("{} (removed)", format_rate(rate)));
    present.chain(removed).collect()
}

fn numbers(quota: &Quota) -> [(&'static str, Option<u64>); 5] {
    let each = quota.per_tenant.as_ref();
    let reserve = Some(quota.reserve_percent).filter(|percent| *percent > 0);
    [
        ("max", quota.max),
        ("queue", Some(quota.queue)),
        ("reserve percent", reserve),
        ("tenant max", each.and_then(|it| it.max)),
        ("tenant queue", each.and_then(|it| it.queue)),
    ]
}

fn rate_lists(quota: &Quota) -> [(&'static str, &[QuotaRate]); 2] {
    let of_tenants = quota.per_tenant.as_ref().map(|it| it.rates.as_slice());
    [
        ("rate", &quota.rates),
        ("tenant rate", of_tenants.unwrap_or_default()),
    ]
}
