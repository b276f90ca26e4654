//! The first state format that has each feature.

pub(crate) const NAMED_QUOTAS: u32 = 3;
/// Overrides, resets and backoffs by a quota's name, and plans.
pub(crate) const QUOTA_CONTROLS: u32 = 4;
/// Credits, billing days and months, and units without a rate.
pub(crate) const LEDGER: u32 = 5;
/// A separate override for each limit of a quota.
pub(crate) const LIMIT_OVERRIDES: u32 = 5;
/// Takes with `tenants` and `costs`.
pub(crate) const BATCHES: u32 = 5;
/// Pauses, promotions, event filters and results, and completions without a retry.
pub(crate) const EVENT_CONTROLS: u32 = 6;
/// Drains that requeue after a kill, and dedicated events.
pub(crate) const SAFE_DEFAULTS: u32 = 8;
