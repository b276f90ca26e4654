//! Request handlers, one file per resource. Leader forwarding has already chosen the node.

pub(crate) mod attempts;
pub(crate) mod audit;
pub(crate) mod backoffs;
pub(crate) mod backup;
pub(crate) mod bulk_cancel;
pub(crate) mod cluster;
pub(crate) mod definitions;
pub(crate) mod dry_run;
pub(crate) mod impact;
pub(crate) mod jobs;
pub(crate) mod keys;
pub(crate) mod launch;
pub(crate) mod leader;
pub(crate) mod memory;
pub(crate) mod named_quotas;
pub(crate) mod ownership;
pub(crate) mod pagination;
pub(crate) mod poll;
pub(crate) mod pools;
pub(crate) mod quota_use;
pub(crate) mod rate_headers;
pub(crate) mod request_checks;
pub(crate) mod servers;
pub(crate) mod take;
pub(crate) mod upgrade;
pub(crate) mod why;
