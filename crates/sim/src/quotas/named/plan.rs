//! The quotas, as the cluster stores them and as the checker expects them.

use fermata_audit::quota::Span;
use fermata_audit::quota::named::{Definition, Limits, Rate, Window};
use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Period, Plan, Quota, QuotaRate};

use crate::clock::EPOCH_US;

/// Serves permits and waiting takes, and is edited all the time.
pub(super) const EDITED: &str = "named-edited";
/// Serves takes that do not wait, and runs out on both sides of a midnight.
pub(super) const DAILY: &str = "named-daily";

/// Like the edited one, with a plan, and used only through its children.
pub(super) const PARENT: &str = "named-parent";
pub(super) const CHILDREN: [&str; 2] = ["named-left", "named-right"];
pub(super) const PLAN: &str = "gold";
pub(super) const TOKENS: &str = "tokens";
const REQUESTS: &str = "requests";
const WINDOW_S: u32 = 2;
const TENANT_REQUESTS: u64 = 3;
const RESERVE_PERCENT: u64 = 25;
const DAILY_REQUESTS: u64 = 4;
/// No node is in this zone. Its summer time began the day before the run, and equals UTC.
const ZONE: &str = "Atlantic/Azores";
const MIDNIGHT_US: i64 = EPOCH_US + 20_000_000;
const DAY_US: i64 = 86_400_000_000;

/// The `max` and the tokens per window of an edit.
fn sizes(edit: u64) -> (u64, u64) {
    if edit.is_multiple_of(2) {
        (2, 12)
    } else {
        (1, 6)
    }
}

pub(super) fn parent_of(name: &str) -> Option<&str> {
    CHILDREN.contains(&name).then_some(PARENT)
}

pub(super) fn expected_plan() -> Limits {
    Limits {
        rates: vec![Rate::new(REQUESTS, 1, Window::Sliding(WINDOW_S))],
        ..Limits::default()
    }
}

/// The quota after `edit` edits. Its `queue` rises with each, which identifies a repeated request.
pub(super) fn stored(name: &str, edit: u64) -> Quota {
    let mut quota = Quota::new(name);
    quota.queue += edit;
    if name == DAILY {
        let day = Length::Period {
            period: Period::Day,
            time_zone: ZONE.into(),
        };
        quota.rates = vec![QuotaRate::new(REQUESTS, DAILY_REQUESTS, day)];
        return quota;
    }
    let length = |style| Length::Seconds {
        per_seconds: WINDOW_S.into(),
        style,
        burst: None,
    };
    let (max, tokens) = sizes(edit);
    quota.max = Some(max);
    quota.rates = vec![QuotaRate::new(TOKENS, tokens, length(Style::Fixed))];
    quota.per_tenant.max = Some(1);
    quota.per_tenant.rates = vec![QuotaRate::new(
        REQUESTS,
        TENANT_REQUESTS,
        length(Style::Sliding),
    )];
    quota.reserve_percent = RESERVE_PERCENT;
    quota
        .options
        .parents
        .extend(parent_of(name).map(Into::into));
    if name == PARENT {
        let mut plan = Plan::default();
        (plan.name, plan.weight) = (PLAN.into(), 3);
        plan.limits.rates = vec![QuotaRate::new(REQUESTS, 1, length(Style::Sliding))];
        quota.options.plans.push(plan);
    }
    quota
}

pub(super) fn expected(name: &str, edit: u64, when: Span) -> Definition {
    let mut definition = Definition::new(when);
    if name == DAILY {
        // Clock steps can move cluster time by days.
        let midnights = (-30..30).map(|day| MIDNIGHT_US + day * DAY_US).collect();
        definition.shared.rates = vec![Rate::new(
            REQUESTS,
            DAILY_REQUESTS,
            Window::Periods(midnights),
        )];
        return definition;
    }
    let (max, tokens) = sizes(edit);
    definition.shared.max = Some(max);
    definition.shared.rates = vec![Rate::new(TOKENS, tokens, Window::Fixed(WINDOW_S))];
    definition.per_tenant.max = Some(1);
    definition.per_tenant.rates = vec![Rate::new(
        REQUESTS,
        TENANT_REQUESTS,
        Window::Sliding(WINDOW_S),
    )];
    definition.reserve_percent = RESERVE_PERCENT;
    definition
}
