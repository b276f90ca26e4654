//! The `jobs` topic: a filtered page of jobs, newest first.

use fermata_api::jobs::Job;
use fermata_pool::job::JobNumber;
use fermata_pool::query::JobSelector;
use fermata_replica::Replica;
use serde::Serialize;
use tokio::task::yield_now;

use crate::convert::to_api::{self, Detail};
use crate::convert::visibility::Visibility;

const JOBS_PER_STEP: usize = 1_000;
const STEPS_MAX: usize = 20;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct JobSelection {
    pub(super) filter: JobSelector,
    pub(super) before: Option<JobNumber>,
    pub(super) limit: usize,
}

#[derive(Serialize)]
pub(super) struct JobsEvent {
    items: Vec<Job>,
    /// The cursor for older jobs.
    before: Option<u64>,
}

pub(super) async fn read(
    replica: &Replica,
    selection: &JobSelection,
    visibility: &Visibility,
) -> JobsEvent {
    let mut filter = selection.filter.clone();
    visibility.select_visible(&mut filter);
    let mut items = Vec::new();
    let mut before = selection.before;
    for _ in 0..STEPS_MAX {
        let missing = selection.limit - items.len();
        before = replica.read(|state| {
            let page = state.select_jobs_before(&filter, before, missing, JOBS_PER_STEP);
            let jobs = page.jobs.iter();
            items.extend(jobs.map(|job| to_api::job(state, job, Detail::Brief)));
            page.next
        });
        if before.is_none() || items.len() == selection.limit {
            break;
        }
        yield_now().await;
    }
    JobsEvent {
        items,
        before: before.map(|number| number.0),
    }
}
