//! Converts the value of a job, and the children of a parent (S239–S243).

use fermata_api::children::{Child, ChildCounts, ChildFailures};
use fermata_api::jobs::{Job, JobState, Priority};
use fermata_api::params::Params;
use fermata_pool::ClusterState;
use fermata_pool::children::{ChildRequest, ChildState};
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::Reason;
use fermata_pool::query::{ChildView, JobError, JobView};
use fermata_pool::value::JobValue;

use super::costs::{costs, costs_by_window};
use super::rejections::reason;
use super::selector::group_id;
use super::summary::admitted_result;
use super::to_api::{self, Detail, time};
use super::visibility::Visibility;

const FAILURE_GROUPS_MAX: usize = 10;

/// The fields `value` and `value_error`.
pub(crate) fn value(stored: Option<&JobValue>) -> (Option<Params>, Option<String>) {
    match stored {
        None => (None, None),
        Some(JobValue::Json(json)) => (Params::from_json(json).ok(), None),
        Some(JobValue::Error(cause)) => (None, Some(cause.to_string())),
        Some(JobValue::NoRoom) => {
            let cause = "the memory budget had no room for it beside the other children's values";
            (None, Some(cause.to_owned()))
        }
    }
}

pub(crate) fn request(child: &Child, default_priority: i8) -> ChildRequest {
    ChildRequest {
        event: child.event.as_str().into(),
        params: child
            .params
            .as_ref()
            .map(|it| it.as_json().as_bytes().into()),
        priority: child.priority.map_or(default_priority, Priority::get),
        delay_s: child.delay_s.unwrap_or(0),
        targets: Vec::new(),
        tenant: child.tenant.as_deref().map(Into::into),
        costs: costs(child.cost.clone()),
    }
}

pub(crate) fn counts(state: &ClusterState, job: JobNumber) -> Option<ChildCounts> {
    let (stored, mut shown) = (state.child_counts(job)?, ChildCounts::default());
    (shown.total, shown.succeeded, shown.failed) = (stored.total, stored.succeeded, stored.failed);
    Some(shown)
}

pub(super) fn parent_id(state: &ClusterState, job: JobNumber) -> Option<String> {
    Some(
        state
            .job_by_number(state.parent_of(job)?)?
            .job
            .id
            .to_string(),
    )
}

/// Whether whoever sees its parent sees the child.
pub(crate) fn is_visible(view: &ChildView<'_>, visibility: &Visibility) -> bool {
    visibility.sees_jobs_of(view.child.request.tenant.as_deref())
}

pub(super) fn failures(
    state: &ClusterState,
    parent: JobNumber,
    visibility: &Visibility,
) -> Vec<ChildFailures> {
    let groups = state.child_failures(parent);
    let visible = groups.filter(|(_, first)| is_visible(first, visibility));
    let groups = visible.take(FAILURE_GROUPS_MAX);
    Vec::from_iter(groups.filter_map(|(jobs, first)| {
        let mut shown = ChildFailures::default();
        shown.error = first.child.end()?.error.as_deref()?.to_owned();
        (shown.example, shown.jobs) = (first.id, jobs);
        Some(shown)
    }))
}

/// A child as a list shows it.
pub(crate) fn brief(state: &ClusterState, parent: &JobView<'_>, view: &ChildView<'_>) -> Job {
    match &view.job {
        Some(job) => to_api::job(state, job, Detail::Brief),
        None => of_record(state, parent, view),
    }
}

/// A child with its params and its value.
pub(crate) fn whole(state: &ClusterState, parent: &JobView<'_>, view: &ChildView<'_>) -> Job {
    let mut shown = brief(state, parent, view);
    let params = view.child.request.params.as_deref();
    shown.params = params
        .or(view.job.and_then(|job| job.params))
        .and_then(to_api::params);
    // The record's comes first, so that it reads the same once the job has expired.
    (shown.value, shown.value_error) = value(view.child.end().and_then(|end| end.value.as_ref()));
    shown
}

/// A child that has no job yet, or no longer.
fn of_record(state: &ClusterState, parent: &JobView<'_>, view: &ChildView<'_>) -> Job {
    let (request, mut shown) = (&view.child.request, Job::default());
    (shown.id, shown.event) = (view.id.clone(), Some(request.event.to_string()));
    shown.parent = Some(parent.job.id.to_string());
    shown.owner = state.job_owner(parent.number).map(Into::into);
    shown.launched_at = time(parent.job.launched_at);
    shown.priority = to_api::priority(request.priority);
    shown.tenant = request.tenant.as_deref().map(Into::into);
    shown.cost = costs_by_window(&request.costs);
    match &view.child.state {
        ChildState::Pending { due: Some(due) } if *due > state.stamp().at => {
            (shown.state, shown.due_at) = (JobState::Delayed, Some(time(*due)));
        }
        ChildState::Spawned | ChildState::Pending { .. } | ChildState::Submitted => {}
        ChildState::Ended(end) => {
            (shown.code, shown.reason) = (end.result.ok(), end.result.err().map(reason));
            shown.state = (end.result).map_or(JobState::Aborted, |_| JobState::Complete);
            shown.result = Some(admitted_result(end.result));
            shown.ended_at = Some(time(end.at));
            let error = end
                .error
                .as_deref()
                .filter(|_| end.result != Err(Reason::Cancelled));
            shown.error_group = error.map(|line| group_id(JobError::group_of(end.result, line)));
            shown.error = error.map(Into::into);
        }
    }
    shown
}
