//! The replicated state: tables, the indexes derived from them, and snapshots.

pub(crate) mod applicant;
mod attributes;
mod declare;
pub(crate) mod header;
pub(crate) mod index;
mod lookup;
pub(crate) mod quotas;
pub(crate) mod snapshot;
pub(crate) mod tables;

pub use crate::model::format::{FORMAT_FIRST, FORMAT_LATEST};
pub use header::{Header, LastNumbers, StoredCategory, StoredEvent};
pub use quotas::StoredQuota;
pub use tables::Pool;
