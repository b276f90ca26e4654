//! Adds a job that has ended to the results of its event (S185).

use alloc::sync::Arc;

use super::Recorder;
use crate::model::event_results::EventResult;
use crate::model::job::{Job, JobNumber, State};
use crate::model::retention::JobResult;

impl Recorder<'_> {
    /// Returns whether the job is one of the results now.
    pub(crate) fn record_event_result(&mut self, number: JobNumber, event: &Arc<str>) -> bool {
        let features = self.header.features();
        if features.has_event_controls()
            && self.definitions.event(event).is_some()
            && let Some(job) = self.jobs.get(number)
            && let State::Ended(end) = &job.state
            // A debounce would otherwise push out the results of all jobs that ran.
            && !(job.attempt == 0 && self.jobs.is_replaced(number))
            && !(features.keeps_result_jobs() && was_dropped_before_running(job))
        {
            let result = EventResult {
                job: Arc::clone(&job.id),
                result: end.result,
                started_at: end.last.as_ref().and_then(|last| last.confirmed_at),
                ended_at: end.at,
                retries: job.retries,
            };
            self.usage.add_event_result(event, result);
            return true;
        }
        false
    }
}

/// A cancelled backlog or a full queue would likewise push out the jobs that ran.
fn was_dropped_before_running(job: &Job) -> bool {
    let result = JobResult::of(job);
    matches!(result, Some(JobResult::Cancelled | JobResult::Rejected)) && !job.has_run()
}
