//! Rejects launches that name a resource which the sender does not see, as if it were absent
//! (S113).

use std::collections::HashSet;

use fermata_api::problem::ProblemDetails;
use fermata_pool::Pool;
use fermata_pool::command::Launch;
use fermata_pool::outcome::Refusal;

use crate::convert::submission::NewJob;
use crate::convert::visibility::Visibility;

/// The launches that name an invisible event or workflow job, by position.
pub(super) fn hidden_items(
    pool: &Pool,
    visibility: &Visibility,
    items: &[Result<NewJob, ProblemDetails>],
) -> Vec<(usize, Refusal)> {
    let (mut earlier, mut refusals) = (HashSet::new(), Vec::new());
    for (position, item) in items.iter().enumerate() {
        let Ok(job) = item else { continue };
        if let Some(refusal) = hidden_refusal(pool, visibility, &job.launch, &earlier) {
            refusals.push((position, refusal));
        } else if position + 1 < items.len() {
            earlier.insert(&*job.launch.id);
        }
    }
    refusals
}

/// The refusal for a launch that names an invisible event or workflow job.
///
/// `earlier` has the ids of the batch's previous items, which may be workflow jobs.
pub(in crate::handlers::jobs) fn hidden_refusal(
    pool: &Pool,
    visibility: &Visibility,
    launch: &Launch,
    earlier: &HashSet<&str>,
) -> Option<Refusal> {
    if visibility.is_all() {
        return None;
    }
    // A retry must succeed even if its event has changed or its workflow has ended.
    if pool.holder_of_id(&launch.id).is_some() && visibility.sees_job_id(pool, &launch.id) {
        return None;
    }
    if let Some(parent) = &launch.parent
        && !earlier.contains(&*parent.job)
        && !visibility.sees_job_id(pool, &parent.job)
    {
        let job = parent.job.clone();
        return Some(Refusal::UnknownParent { job });
    }
    let event = launch.event.as_deref();
    let event = event.filter(|event| !visibility.may_name_event(pool, event))?;
    Some(Refusal::EventMissing {
        event: event.into(),
    })
}
