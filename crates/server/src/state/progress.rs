//! The progress of running attempts, as their workers last reported it. Only the leader has it, and
//! a new leader learns it from the next heartbeats.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fermata_api::jobs::{Job, JobState};
use fermata_api::live::{Progress, ProgressReport};
use fermata_pool::ClusterState;
use fermata_pool::job::{JobNumber, State};
use fermata_pool::query::JobView;

/// The attempt and its progress, by job number. It has at most twice as many entries as jobs have run at once.
#[derive(Default)]
pub(crate) struct ProgressTable(Mutex<HashMap<u64, (u32, Progress)>>);

impl ProgressTable {
    /// Ignores the reports of attempts that `worker` does not run.
    pub(crate) fn record(&self, state: &ClusterState, worker: &str, reports: &[ProgressReport]) {
        let mut table = self.lock();
        for report in reports {
            let is_own = |it: &JobView<'_>| it.worker == Some(worker) && runs(it, report.attempt);
            let Some(view) = state.job(&report.job).filter(is_own) else {
                continue;
            };
            if table.len() == table.capacity() && !table.contains_key(&view.number.0) {
                table.retain(|number, (attempt, _)| {
                    let view = state.job_by_number(JobNumber(*number));
                    view.is_some_and(|it| runs(&it, *attempt))
                });
                // Room for as many again keeps these scans rare.
                let running = table.len();
                table.reserve(running);
            }
            let (done, total) = (report.done, report.total);
            table.insert(view.number.0, (report.attempt, Progress { done, total }));
        }
    }

    /// Adds the progress of those jobs that are running.
    pub(crate) fn show<'a>(&self, jobs: impl IntoIterator<Item = &'a mut Job>) {
        for job in jobs.into_iter().filter(|job| may_have_progress(job)) {
            let known = self.lock().get(&job.launch_number).copied();
            job.progress = known.and_then(|(attempt, it)| (attempt == job.attempt).then_some(it));
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, (u32, Progress)>> {
        // Each entry is written at once, so a poisoned lock is still consistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A parent is also `active` while it waits for its children, whose counts are then its progress.
pub(crate) fn may_have_progress(job: &Job) -> bool {
    job.state == JobState::Active && job.child_counts.is_none()
}

fn runs(view: &JobView<'_>, attempt: u32) -> bool {
    view.job.attempt == attempt && matches!(view.job.state, State::Active(_))
}
