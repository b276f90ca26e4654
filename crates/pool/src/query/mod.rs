//! Read-only views of the state.
//!
//! Views borrow their rows. Lists are in key order and take a cursor, so a response never needs
//! more than one page.

mod access;
mod authorization;
mod children;
mod cluster;
mod controls;
mod cost_limits;
mod definitions;
mod events;
mod full_queues;
mod jobs;
mod ledger;
mod metrics;
pub(crate) mod pools;
mod quotas;
mod rates;
mod scopes;
mod selection;
mod series;
mod spending;
mod submissions;
mod tasks;
mod tenants;
mod triggers;
mod unsubmitted;
mod usage;
mod usage_scan;
mod view;
mod windows;
mod workflows;

pub use self::full_queues::QueueShares;
pub use crate::model::failure::JobError;
pub use crate::model::retention::{FAILED_RETENTION_S_DEFAULT, JobResult, RECENT_FAILURES_S};
pub use crate::model::stats::Stats;
pub use children::ChildView;
pub use cost_limits::{CostLimit, CostLimits};
pub use definitions::Stored;
pub use jobs::{JobCounts, JobView, JobsPage, LeaseView, StateKind};
pub use pools::{PoolView, WindowView};
pub use quotas::{QuotaUsage, QuotaUsers, RateUsage};
pub use rates::{JobRate, WindowUsage};
pub use scopes::ScopeView;
pub use selection::JobSelector;
pub use series::{Figures, HistoryOptions, Resolution, TenantFilter, UsageHistory};
pub use spending::Spending;
pub use tasks::{DueVersion, OnlineVersions};
pub use tenants::TenantView;
pub use unsubmitted::{ChildCursor, ChildrenPage};
pub use usage::UsageCursor;
pub use usage_scan::{TenantMonth, UsageScan};
pub(crate) use view::QueryView;
