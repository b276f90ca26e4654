//! Rejects submissions that name a resource which the sender does not see, as if it were absent
//! (S113).

use std::collections::HashSet;

use fermata_api::problem::ProblemDetails;
use fermata_pool::ClusterState;
use fermata_pool::command::JobRequest;
use fermata_pool::outcome::Refusal;

use crate::convert::submission::NewJob;
use crate::convert::visibility::Visibility;

/// The submissions that name an invisible event or workflow job, by position.
pub(super) fn hidden_items(
    state: &ClusterState,
    visibility: &Visibility,
    items: &[Result<NewJob, ProblemDetails>],
) -> Vec<(usize, Refusal)> {
    let (mut earlier, mut refusals) = (HashSet::new(), Vec::new());
    for (position, item) in items.iter().enumerate() {
        let Ok(job) = item else { continue };
        if let Some(refusal) = hidden_refusal(state, visibility, &job.request, &earlier) {
            refusals.push((position, refusal));
        } else if position + 1 < items.len() {
            earlier.insert(&*job.request.id);
        }
    }
    refusals
}

/// The refusal for a submission that names an invisible event or workflow job.
///
/// `earlier` has the ids of the batch's previous items, which may be workflow jobs.
pub(in crate::handlers::jobs) fn hidden_refusal(
    state: &ClusterState,
    visibility: &Visibility,
    request: &JobRequest,
    earlier: &HashSet<&str>,
) -> Option<Refusal> {
    if visibility.is_all() {
        return None;
    }
    // A retry must succeed even if its event has changed or its workflow has ended.
    if state.holder_of_id(&request.id).is_some() && visibility.sees_job_id(state, &request.id) {
        return None;
    }
    if let Some(parent) = &request.parent
        && !earlier.contains(&*parent.job)
        && !visibility.sees_job_id(state, &parent.job)
    {
        let job = parent.job.clone();
        return Some(Refusal::UnknownParent { job });
    }
    let event = request.event.as_deref();
    let event = event.filter(|event| !visibility.may_name_event(state, event))?;
    Some(Refusal::EventMissing {
        event: event.into(),
    })
}
