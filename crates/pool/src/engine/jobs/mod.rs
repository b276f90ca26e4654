//! The commands of a job's life, from its launch to its end.

mod admission;
mod attempts;
mod completion;
mod creation;
mod dedup;
mod launch;
mod promotion;
mod queue_timeouts;
mod reached_limit;
mod refund;
mod release;
mod reports;
mod reruns;
mod scheduling;
mod start;

pub(super) use attempts::Completion;
