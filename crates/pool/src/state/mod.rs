//! The replicated state: tables, the indexes derived from them, and snapshots.

pub(crate) mod applicant;
pub(crate) mod index;
mod lookup;
pub(crate) mod snapshot;
pub(crate) mod tables;

pub use crate::model::format::{FORMAT_FIRST, FORMAT_LATEST};
pub use tables::{Header, LastNumbers, Pool, StoredCategory, StoredEvent};
