//! One module per subcommand, plus the batching and pagination that they share.

pub(crate) mod apply;
pub(crate) mod audit;
pub(crate) mod backup;
mod batch;
pub(crate) mod category;
pub(crate) mod certs;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod demo;
pub(crate) mod dev;
pub(crate) mod event;
pub(crate) mod exec;
pub(crate) mod export;
pub(crate) mod inspect;
pub(crate) mod internal;
pub(crate) mod job;
pub(crate) mod key;
pub(crate) mod man;
pub(crate) mod overrides;
mod pagination;
pub(crate) mod pool;
pub(crate) mod restore;
pub(crate) mod serve;
pub(crate) mod server;
pub(crate) mod settings;
pub(crate) mod stats;
pub(crate) mod worker;
