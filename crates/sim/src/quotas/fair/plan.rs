//! Two quotas, and the tenants that compete for them.

use fermata_pool::limits::Style;
use fermata_pool::named_quota::{Length, Quota, QuotaRate};
use std::ops::RangeInclusive;

pub(super) const UNIT: &str = "tokens";
const WINDOW_S: u64 = 1;
/// The length of every rate.
pub(crate) const WINDOW_US: i64 = WINDOW_S as i64 * 1_000_000;
/// Edits alternate between these counts.
const COUNT_MIN: u64 = 100;
pub(crate) const COUNT_MAX: u64 = 110;

/// A quota with one rate.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) name: &'static str,
    pub(crate) max: Option<u64>,
    /// The seed picks one.
    pub(super) styles: &'static [Style],
    pub(crate) tenants: &'static [Tenant],
}

/// All requests of a tenant have one kind and priority, so it has one queue in submission order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Tenant {
    pub(crate) name: &'static str,
    pub(crate) priority: i8,
    /// Whether it submits jobs rather than takes.
    pub(crate) needs_slot: bool,
    pub(super) costs: RangeInclusive<u64>,
    /// Each client has one request at a time.
    pub(super) clients: u32,
}

/// An urgent job needs a slot and the rate. Each is kept exhausted by a tenant that does not need
/// the other (S93).
pub(super) static CONTENDED: Plan = Plan {
    name: "fair-contended",
    max: Some(2),
    styles: &[Style::Fixed, Style::Sliding, Style::TokenBucket],
    tenants: &[
        Tenant {
            name: "urgent",
            priority: 1,
            needs_slot: true,
            costs: 60..=90,
            clients: 1,
        },
        Tenant {
            name: "slots",
            priority: 0,
            needs_slot: true,
            costs: 0..=0,
            clients: 4,
        },
        Tenant {
            name: "tokens",
            priority: 0,
            needs_slot: false,
            costs: 35..=55,
            clients: 3,
        },
    ],
};

/// No two large takes fit one window, so only small ones can use the rest (S92, S95). An operator
/// edits this quota and backs it off.
pub(super) static MIXED: Plan = Plan {
    name: "fair-mixed",
    max: None,
    // Nothing passes a head that waits for a token bucket.
    styles: &[Style::Fixed, Style::Sliding],
    tenants: &[
        Tenant {
            name: "large",
            priority: 0,
            needs_slot: false,
            costs: 56..=70,
            clients: 2,
        },
        Tenant {
            name: "small",
            priority: 0,
            needs_slot: false,
            costs: 10..=25,
            clients: 2,
        },
    ],
};

impl Plan {
    /// The quota after `edit` edits. Its `queue` rises with each, which identifies a repeated request.
    pub(super) fn stored(&self, style: Style, edit: u64) -> Quota {
        let count = if edit.is_multiple_of(2) {
            COUNT_MIN
        } else {
            COUNT_MAX
        };
        let length = Length::Seconds {
            per_seconds: WINDOW_S,
            style,
            burst: None,
        };
        let mut quota = Quota::new(self.name);
        quota.queue += edit;
        quota.max = self.max;
        quota.rates = vec![QuotaRate::new(UNIT, count, length)];
        quota
    }
}
