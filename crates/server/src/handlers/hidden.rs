//! Rejects requests that name a resource which the sender does not see, as if it were absent (S113).

use std::collections::HashSet;

use fermata_api::problem::ProblemDetails;
use fermata_pool::Pool;
use fermata_pool::command::Launch;
use fermata_pool::outcome::Refusal;

use super::launch::in_batch;
use super::ownership::Confirmation;
use crate::convert::rejections;
use crate::convert::submission::NewJob;
use crate::convert::visibility::Visibility;
use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

impl AppState {
    /// Fails if the launch names an invisible event or workflow job.
    pub(super) async fn reject_hidden_in_launch(
        &self,
        visibility: &Visibility,
        confirmation: &mut Confirmation,
        job: &NewJob,
    ) -> Result<(), ApiError> {
        let find = |pool: &Pool| hidden(pool, visibility, &job.launch, &HashSet::new());
        if visibility.is_all() || self.replica.read(find).is_none() {
            return Ok(());
        }
        // A new leader may not have applied the definition yet.
        confirmation.wait(self).await?;
        let refusal = self.replica.read(find);
        refusal.map_or(Ok(()), |it| Err(rejections::refusal(it).into()))
    }

    /// Like [`Self::reject_hidden_in_launch`]. As with a missing event, only those items fail.
    pub(super) async fn reject_hidden_in_batch(
        &self,
        visibility: &Visibility,
        deadline: Deadline,
        items: &mut [Result<NewJob, ProblemDetails>],
    ) -> Result<(), ApiError> {
        let find = |pool: &Pool| hidden_items(pool, visibility, items);
        if visibility.is_all() || self.replica.read(find).is_empty() {
            return Ok(());
        }
        Box::pin(self.confirm(deadline)).await?;
        let refusals = self.replica.read(find);
        for (place, refusal) in refusals {
            items[place] = Err(in_batch(rejections::refusal(refusal), place));
        }
        Ok(())
    }
}

fn hidden_items(
    pool: &Pool,
    visibility: &Visibility,
    items: &[Result<NewJob, ProblemDetails>],
) -> Vec<(usize, Refusal)> {
    let (mut earlier, mut refusals) = (HashSet::new(), Vec::new());
    for (place, item) in items.iter().enumerate() {
        let Ok(job) = item else { continue };
        match hidden(pool, visibility, &job.launch, &earlier) {
            Some(refusal) => refusals.push((place, refusal)),
            None => earlier.extend([&*job.launch.id]),
        }
    }
    refusals
}

/// `earlier` has the ids of the batch's previous items, which may be workflow jobs.
pub(super) fn hidden(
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
