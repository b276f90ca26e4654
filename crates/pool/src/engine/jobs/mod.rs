//! The commands of a job's life, from its submission to its end.

mod admission;
mod at_most_once;
mod attempts;
mod completion;
mod creation;
mod dedup;
mod losses;
mod next_job;
mod parents;
mod promotion;
mod queue_timeouts;
mod reached_limit;
mod refund;
mod release;
mod reports;
mod reruns;
mod run_ahead;
mod scheduling;
mod start;
mod submit;
mod task_limits;
mod unsupported;

pub(super) use completion::Completion;
pub(super) use run_ahead::ExtraPlace;
