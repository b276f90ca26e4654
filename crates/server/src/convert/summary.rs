//! Builds a job's summary, which costs a fraction of the whole job.

use fermata_api::batch::JobSummary;
use fermata_api::jobs::{JobResult, LogPlace};
use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::job::State;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::query::{JobError, JobView};
use fermata_pool::time::Instant;

use super::children;
use super::costs::costs_by_window;
use super::rejections::reason;
use super::selector::result_of;
use super::to_api::{job_status, state, text, time};

/// The caller has checked that the sender may see the job.
pub(crate) fn job(cluster_state: &ClusterState, view: &JobView<'_>) -> JobSummary {
    let job = view.job;
    let mut shown = JobSummary::default();
    shown.id = String::from(&*job.id);
    shown.state = state(&job.state);
    shown.attempt = job.attempt;
    let options = cluster_state.job_options(view.number);
    if !options.is_default() {
        shown.cost = costs_by_window(&options.costs);
        shown.tenant = options.tenant.as_deref().map(Into::into);
    }
    shown.parent = children::parent_id(cluster_state, view.number);
    shown.child_counts = children::counts(cluster_state, view.number);
    for attribute in cluster_state.job_attributes(view.number) {
        match attribute {
            Attribute::RetryOf(link) => shown.retry_of = Some(cluster_state.linked_id(link).into()),
            Attribute::ReplacedBy(link) => {
                shown.replaced_by = Some(cluster_state.linked_id(link).into());
            }
            Attribute::RetriedAs(link) => {
                shown.retried_as = Some(cluster_state.linked_id(link).into());
            }
            _ => {}
        }
    }
    let log_place = |index, ordinal| LogPlace { index, ordinal };
    match &job.state {
        State::Delayed { .. } | State::Queued => {}
        State::Starting(attempt) | State::Active(attempt) => {
            shown.start_index = Some(log_place(attempt.index, attempt.ordinal));
            shown.cancel = attempt.stop.is_some();
        }
        State::AwaitsChildren(end) => shown.cancel = end.result.is_err(),
        State::Ended(end) => {
            shown.ended_at = Some(time(end.at));
            shown.code = job.exit_code();
            shown.result = result_of(job);
            shown.reason = end.result.err().map(reason);
            shown.description = text(&end.description);
            shown.error_line = JobError::of(job).map(|error| error.line);
            (shown.value, shown.value_error) =
                children::value(cluster_state.job_value(view.number));
            shown.start_index = end.last.as_ref().map(|it| log_place(it.index, it.ordinal));
        }
    }
    shown
}

/// Summarizes an admitted job that is no longer retained, from its final status.
pub(crate) fn removed_job(id: &str, attempt: u32, end: &JobStatus, at: Instant) -> JobSummary {
    let mut shown = JobSummary::default();
    (shown.id, shown.state, shown.attempt) = (id.to_owned(), job_status(end), attempt);
    shown.ended_at = Some(time(at));
    let end = match end {
        JobStatus::Complete { code } => Ok(*code),
        JobStatus::Aborted { reason } => Err(*reason),
        _ => return shown,
    };
    (shown.code, shown.reason) = (end.ok(), end.err().map(reason));
    shown.result = Some(admitted_result(end));
    shown
}

/// The result of a job that was admitted, and so cannot have been rejected.
pub(super) fn admitted_result(end: Result<i32, Reason>) -> JobResult {
    match end {
        Ok(0) => JobResult::Succeeded,
        Err(Reason::Cancelled) => JobResult::Cancelled,
        Ok(_) | Err(_) => JobResult::Failed,
    }
}
