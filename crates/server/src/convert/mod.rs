//! Converts between stored types (`fermata-pool`) and HTTP types (`fermata-api`).
//!
//! The two sets evolve independently and meet only here. Matches are exhaustive, so a new variant
//! on either side does not compile until it is converted.

pub(crate) mod audit;
pub(crate) mod children;
pub(crate) mod costs;
pub(crate) mod credits;
pub(crate) mod declarations;
pub(crate) mod estimates;
pub(crate) mod event_condition;
pub(crate) mod event_status;
pub(crate) mod from_api;
pub(crate) mod full_queue;
mod holdups;
pub(crate) mod keys;
pub(crate) mod limits;
pub(crate) mod meta_log;
pub(crate) mod named_quotas;
pub(crate) mod names;
pub(crate) mod normalize;
pub(crate) mod pauses;
mod plans;
pub(crate) mod pools;
pub(crate) mod quota_controls;
pub(crate) mod reasons;
mod redact;
pub(crate) mod rejections;
pub(crate) mod repairs;
pub(crate) mod reports;
pub(crate) mod schedules;
pub(crate) mod selector;
pub(crate) mod status;
pub(crate) mod steps;
pub(crate) mod submission;
pub(crate) mod summary;
pub(crate) mod takes;
pub(crate) mod task_versions;
pub(crate) mod tasks;
pub(crate) mod to_api;
pub(crate) mod triggers;
pub(crate) mod usage;
pub(crate) mod visibility;
pub(crate) mod waits;
pub(crate) mod why;
pub(crate) mod window_labels;
pub(crate) mod workflows;

#[cfg(test)]
mod tests;
