//! The prefixes of scope IDs, for range scans and text searches. To build or parse an ID, use
//! [`fermata_pool::id::ScopeId`].

pub(crate) const CAPACITY: &str = "cap:";
pub(crate) const EVENT: &str = "event:";
pub(crate) const JOB: &str = "job:";
pub(crate) const NODE: &str = "node:";
pub(crate) const RATE: &str = "rate:";

/// The ID without its prefix.
pub(crate) fn strip(id: &str) -> &str {
    id.split_once(':').map_or(id, |(_, rest)| rest)
}
