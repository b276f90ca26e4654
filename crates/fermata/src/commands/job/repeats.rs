//! Explains a submission that repeats the ID of a job that did not succeed, and so runs nothing (S40).

use fermata_api::jobs::{Executor, Job};
use fermata_api::problem::ProblemDetails;

use crate::error::CommandError;
use crate::text::job_status;

pub(super) fn check(job: &Job) -> Result<(), CommandError> {
    if !job.is_repeated_failure() {
        return Ok(());
    }
    Err(CommandError::RepeatedFailure {
        id: job.id.clone(),
        status: job_status(job),
        advice: advice(job),
    })
}

/// A repeat of a rejected submission is rejected again, as if its limit were still reached.
pub(super) fn explain_rejection(problem: &mut ProblemDetails) {
    if let Some(job) = problem.job.as_deref().filter(|job| job.repeated) {
        let (detail, advice) = (&problem.detail, advice(job));
        problem.detail = format!("{detail}; that was an earlier submission of this id; {advice}");
    }
}

fn advice(job: &Job) -> String {
    const NEW_ID: &str = "submit with a new --id";
    if let Some(rerun) = &job.retried_as {
        format!("it was already rerun, so see `fermata job show {rerun}`, or {NEW_ID}")
    } else if let Some(newer) = &job.replaced_by {
        format!("job {newer} replaced it, so see `fermata job show {newer}`, or {NEW_ID}")
    } else if job.executor == Executor::Caller {
        format!("a job that its caller executes cannot be rerun, so {NEW_ID}")
    } else if let Some(cause) = &job.rerun_error {
        format!("it cannot be rerun ({cause}), so {NEW_ID}")
    } else {
        format!(
            "run it again with `fermata job rerun {}`, or {NEW_ID}",
            job.id
        )
    }
}
