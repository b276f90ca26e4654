//! Plain data types, their validation, and the three rate window styles.

pub mod access;
pub mod attribute;
pub mod audit;
pub(crate) mod command;
pub(crate) mod definitions;
pub mod format;
pub mod id;
pub mod job;
pub mod job_spec;
pub(crate) mod legacy;
pub mod limits;
pub mod memory;
pub(crate) mod mismatch;
pub mod outcome;
pub mod queue;
pub(crate) mod queue_order;
pub mod quota;
pub(crate) mod rate;
pub mod scope;
pub mod server;
pub(crate) mod stats;
pub(crate) mod submission;
pub mod time;
pub mod trace;
pub(crate) mod validation;
pub mod window;
