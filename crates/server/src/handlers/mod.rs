//! Request handlers, one directory per resource. Leader forwarding has already chosen the node.
//!
//! | Directory | Handles |
//! |---|---|
//! | `jobs` | Submitting, reading, ending and rerunning jobs |
//! | `definitions` | Events, categories and settings |
//! | `pools` | Pools and buckets, with their windows, overrides and backoffs |
//! | `workers` | Workers and their polls |
//! | `quotas` | Named quotas, their tenants, plans and credits |
//! | `takes` | Takes and charges, which use a rate without running a job |
//! | `usage` | Usage history and spending |
//! | `batch` | Several requests in one |
//! | `access` | API keys, ownership and the audit log |
//! | `cluster` | Membership, leadership, upgrades and backups |
//!
//! Limits on events need only the first four, which import nothing from `quotas` or `takes`.
//!
//! The files here serve several resources. Start with `operation`, which runs every submission, take,
//! heartbeat, completion and cancellation.

pub(crate) mod access;
pub(crate) mod batch;
pub(crate) mod cluster;
pub(crate) mod definitions;
mod idempotency_keys;
pub(crate) mod jobs;
mod operation;
mod pagination;
pub(crate) mod pauses;
pub(crate) mod pools;
pub(crate) mod quotas;
mod rate_headers;
mod revisions;
pub(crate) mod takes;
pub(crate) mod usage;
pub(crate) mod workers;
