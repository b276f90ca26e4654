//! How fast a backlog drains, and when its jobs are likely to start.

use crate::engine::ClusterState;
use crate::explain::estimate::Estimator;
use crate::explain::outlook::{Flow, JobOutlook};
use crate::model::submission::Submission;
use crate::model::time::{Calendar, Instant};

impl ClusterState {
    /// The flow of a pool, or of a bucket while jobs wait for it.
    #[must_use]
    pub fn flow(&self, name: &str, at: Instant, calendar: Calendar<'_>) -> Option<Flow> {
        Estimator::new(self.query_view()).flow(name, at, calendar)
    }

    /// Whether a pool's backlog has no estimate because its jobs, or those of other pools at its
    /// buckets, disagree on their limits.
    #[must_use]
    pub fn backlog_has_mixed_limits(&self, pool: &str) -> bool {
        Estimator::new(self.query_view()).backlog_has_mixed_limits(pool)
    }

    /// When time alone lets the first head of a pool start, at the earliest.
    #[must_use]
    pub fn next_start(&self, pool: &str, at: Instant, calendar: Calendar<'_>) -> Option<Instant> {
        Estimator::new(self.query_view()).next_start(pool, at, calendar)
    }

    /// The outlook of a queued job.
    #[must_use]
    pub fn job_outlook(
        &self,
        id: &str,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobOutlook<'_>> {
        Estimator::new(self.query_view()).job_outlook(id, at, calendar)
    }

    /// The outlook of the job that a submission would queue.
    #[must_use]
    pub fn submission_outlook(
        &self,
        submission: &Submission<'_>,
        at: Instant,
        calendar: Calendar<'_>,
    ) -> Option<JobOutlook<'_>> {
        Estimator::new(self.query_view()).submission_outlook(
            self.resolver(),
            submission,
            at,
            calendar,
        )
    }
}
