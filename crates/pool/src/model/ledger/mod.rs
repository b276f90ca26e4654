//! The stored types of the ledger (S148–S155). They are stored since format 5, and every constant is
//! part of that format.

mod cells;
mod deferred;
mod requests;
mod reset;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::collections::prefixed::compare_rest;
use crate::model::calendar::Period;
use crate::model::date::{DAY_US, Date};
use crate::model::job::ScopeNumber;
use crate::model::time::{Instant, SECOND_US};

pub use cells::Cells;
pub(crate) use cells::{COLUMNS_MAX, Entries, Sums, column};
pub use deferred::DeferredUsage;
pub(crate) use deferred::{UsageKey, charged_usage_key, scoped_usage_key, usage_key};
pub use requests::{DENIALS_PER_COMMAND_MAX, Denials, QuotaCredit};
pub use reset::{MonthStarts, Reset};
pub(crate) use reset::{RateChange, ResetBudgets};

/// How long spending is kept by day before it is merged into months. It exceeds every period of a
/// budget.
pub const DAYS_KEPT_US: i64 = 40 * DAY_US;
/// How long totals are kept: the current month and the 13 before it.
pub(crate) const MONTHS_KEPT_US: i64 = 14 * 31 * DAY_US;
/// How many tenants of one quota are recorded in a calendar month.
pub const TENANTS_PER_MONTH_MAX: u32 = 50_000;
/// Maximum number of credits of the last 40 days in a cluster.
pub(crate) const CREDITS_MAX: usize = 100_000;
/// The same for one tenant, or for the shared budgets of one quota.
pub(crate) const CREDITS_PER_OWNER_MAX: usize = 1_000;

/// Lower sequence numbers belong to usage from before format 5, and are hours of Unix time.
pub(crate) const FIRST_SEQUENCE: u64 = 1 << 20;

/// What a quota has spent itself, without its descendants. It outlives the quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Book {
    pub(crate) quota: Arc<str>,
    /// The meaning of the columns after the fixed ones.
    pub(crate) columns: Vec<Column>,
    /// Increases with each segment and reset, which tells whether a cell was written before or
    /// after them.
    pub(crate) sequence: u64,
    /// The sequence number of the latest segment.
    pub(crate) segment: u64,
    /// When that segment stops taking charges.
    pub(crate) open_until: Instant,
    /// The latest segment's calendar month, and the sequence number with which it began.
    pub(crate) month: (i64, u64),
    /// The tenants that were recorded in that month.
    pub(crate) tenants: u32,
    pub(crate) denials: RecentDenials,
}

/// Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Column {
    /// What was spent of a unit.
    Unit(Box<str>),
    /// The difference between a budget's count and the spending; with `None`, for every shared
    /// budget. It comes from a reserved maximum cost, a restricted key's capped cost, a cost by
    /// window ID or the upgrade.
    Adjustment(Box<str>, Option<(Box<str>, Period)>),
}

/// A time in which a book's charges count alike for every budget: a local day, or part of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    /// The times of its first and last charge. It belongs to the period that contains the last.
    pub(crate) first: Instant,
    pub(crate) last: Instant,
    /// Its earliest and latest date in the time zones of `quotas`.
    pub(crate) dates: (Date, Date),
    /// The quotas for which it counts.
    pub(crate) quotas: Vec<Arc<str>>,
    /// For usage from before format 5, the ancestors that have their own copy of it.
    pub(crate) copied_to: Vec<Arc<str>>,
}

impl Segment {
    pub(crate) fn counts_for(&self, quota: &str) -> bool {
        self.quotas.iter().any(|name| **name == *quota)
    }

    /// Whether no month that begins on one of these days separates it from a later segment.
    pub(crate) fn can_merge(&self, later: &Segment, days: BillingDays) -> bool {
        self.quotas == later.quotas
            && days
                .iter()
                .all(|day| self.dates.0.month(day) == later.dates.1.month(day))
    }
}

/// When a segment began to count for a new ancestor, whose earlier reports must not change (S150). Stored
/// since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    pub(crate) ancestor: Arc<str>,
    pub(crate) at: Instant,
    /// When the ancestor's month of that time began.
    pub(crate) month_start: Instant,
}

/// A set of days on which months begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BillingDays(u32);

impl BillingDays {
    fn iter(self) -> impl Iterator<Item = u8> {
        (1..32).filter(move |day| self.0 & (1 << day) != 0)
    }

    pub(crate) fn union(self, other: BillingDays) -> BillingDays {
        BillingDays(self.0 | other.0)
    }
}

impl FromIterator<u8> for BillingDays {
    fn from_iter<I: IntoIterator<Item = u8>>(days: I) -> Self {
        BillingDays(days.into_iter().fold(0, |set, day| set | 1 << (day % 32)))
    }
}

/// Whose spending an account records. Each charge is in `Other` or `AllTenants`, whose sum is the
/// total.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum AccountKind {
    /// Work without a tenant, or with one that found the ledger full.
    Other,
    /// The sum of the tenants' accounts.
    AllTenants,
    /// One tenant.
    Tenant,
}

/// Identifies an account. The tenants of a book sort by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountKey {
    pub(crate) book: u32,
    pub(crate) kind: AccountKind,
    /// The first bytes of the name, which decide most comparisons. They fit in the struct's
    /// padding.
    prefix: [u8; 11],
    pub(crate) name: Arc<str>,
}

/// The order of the fields. A derived comparison would call `memcmp` for each prefix.
impl Ord for AccountKey {
    fn cmp(&self, other: &Self) -> Ordering {
        let head = |key: &Self| {
            let [start @ .., x, y, z] = key.prefix;
            (
                key.book,
                key.kind,
                u64::from_be_bytes(start),
                u32::from_be_bytes([0, x, y, z]),
            )
        };
        head(self)
            .cmp(&head(other))
            .then_with(|| compare_rest(&self.name, &other.name, self.prefix.len()))
    }
}

impl PartialOrd for AccountKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl AccountKey {
    pub(crate) fn of(book: u32, kind: AccountKind) -> Self {
        Self {
            book,
            kind,
            prefix: [0; 11],
            name: Arc::default(),
        }
    }

    pub(crate) fn tenant(book: u32, name: Arc<str>) -> Self {
        let mut key = Self::of(book, AccountKind::Tenant);
        let length = name.len().min(key.prefix.len());
        key.prefix[..length].copy_from_slice(&name.as_bytes()[..length]);
        Self { name, ..key }
    }
}

/// Where a charge was recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) book: u32,
    pub(crate) sequence: u64,
    /// Whether it is in its tenant's account.
    pub(crate) has_tenant: bool,
}

/// What a charge adds to its accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Amounts {
    /// For the total and the tenant alike.
    pub(crate) common: Entries,
    /// The adjustments of shared budgets.
    pub(crate) shared: Entries,
    /// The adjustments of the tenant's budgets.
    pub(crate) tenant: Entries,
}

/// What a running attempt was charged, so that a refund or settlement corrects exactly that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptCharge {
    pub(crate) position: Position,
    pub(crate) amounts: Amounts,
    /// The pools of the quota's ancestors at the start.
    pub(crate) ancestors: Vec<ScopeNumber>,
}

/// What the ledger knows about a quota or one of its tenants, besides spending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// Oldest first, as are the other lists.
    pub(crate) credits: Vec<Credit>,
    pub(crate) calendars: Vec<FormerCalendar>,
    pub(crate) gaps: Vec<(Gap, Range<Instant>)>,
}

/// An addition to a budget for the period that contains `at` (S151).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credit {
    pub(crate) at: Instant,
    pub(crate) unit: Box<str>,
    pub(crate) period: Period,
    /// 0 once it is withdrawn. It stays, so that a late repeat does not grant it again.
    pub(crate) amount: u64,
    /// The hashes of the request's id and of its content.
    pub(crate) request: Option<(u64, u64)>,
}

/// The calendar that a quota's or a tenant's months followed until it changed (S153).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerCalendar {
    /// When it was replaced.
    pub until: Instant,
    /// The zone. `None` for a tenant, which follows its quota's.
    pub time_zone: Option<Box<str>>,
    /// The day on which months began. `None` for a tenant that followed its quota's.
    pub starts_on: Option<u8>,
}

/// Why a report is incomplete. Stored by position: only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Gap {
    /// Part of the range is no longer kept.
    Expired,
    /// Some tenants were not recorded.
    Full,
    /// The range cuts a day, of which only the largest tenants are known by the hour.
    LargestOnly,
    /// More tenants are known than were requested.
    Limit,
}

/// The denials of the last minute, in steps of ten seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentDenials(Vec<(Instant, u64)>);

impl RecentDenials {
    const STEP_US: i64 = 10 * SECOND_US;

    fn is_recent(at: Instant, now: Instant) -> bool {
        at <= now && now.since_us(at) < 7 * Self::STEP_US
    }

    pub(crate) fn add(&mut self, count: u64, now: Instant) {
        self.0.retain(|(at, _)| Self::is_recent(*at, now));
        match self.0.last_mut() {
            Some((at, sum)) if now.since_us(*at) < Self::STEP_US => {
                *sum = sum.saturating_add(count);
            }
            _ => self.0.push((now, count)),
        }
    }

    pub(crate) fn count(&self, now: Instant) -> u64 {
        let recent = self.0.iter().filter(|(at, _)| Self::is_recent(*at, now));
        recent.map(|(_, count)| *count).fold(0, u64::saturating_add)
    }
}

/// The progress of the daily pass that merges old days into months.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compaction {
    /// When the pass began, or when the next one does.
    pub(crate) at: Instant,
    /// The last account that it visited, and the billing days of that book's accounts so far.
    pub(crate) reached: Option<(AccountKey, BillingDays)>,
}

/// The progress of moving the usage history of format 4 into the ledger (S155).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    pub(crate) raised_at: Instant,
    /// The book in progress.
    pub(crate) book: u32,
    pub(crate) step: MigrationStep,
}

/// Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MigrationStep {
    Hours,
    Tenants,
    /// The budgets of the tenants after this one are still to be compared with their windows.
    Budgets(Arc<str>),
}
