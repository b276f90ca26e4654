//! Each due time of a schedule becomes one job or one record of why not.
//!
//! > S199: For each due time, the cluster submits at most one job. S200: A run is skipped while the previous
//! > scheduled job is unfinished.
//!
//! The due times come from the test, not from the cluster. Times are Unix microseconds.

use std::collections::BTreeSet;

/// A job that the cluster submitted for a schedule.
#[derive(Clone, Debug)]
pub struct ScheduledJob {
    /// The job.
    pub id: String,
    /// Its `scheduled_at`.
    pub due_us: i64,
    /// When it was submitted.
    pub submitted_us: i64,
    /// When it ended, if it has.
    pub ended_us: Option<i64>,
}

/// What one event's schedule has done.
#[derive(Clone, Debug, Default)]
pub struct ScheduleHistory {
    /// The due times that have passed.
    pub due_us: BTreeSet<i64>,
    /// The jobs that were admitted, in submission order.
    pub jobs: Vec<ScheduledJob>,
    /// The runs that the cluster counts as missed, skipped or rejected.
    pub not_run: u64,
}

impl ScheduleHistory {
    /// Describes each violation.
    #[must_use]
    pub fn check(&self) -> Vec<String> {
        let (mut violations, mut seen) = (Vec::new(), BTreeSet::new());
        for ScheduledJob {
            id,
            due_us,
            submitted_us,
            ..
        } in &self.jobs
        {
            if !self.due_us.contains(due_us) {
                violations.push(format!("{id} ran for {due_us}, which is no due time"));
            } else if submitted_us < due_us {
                violations.push(format!("{id} was submitted before it was due"));
            } else if !seen.insert(due_us) {
                violations.push(format!("{id} is a second job for {due_us}"));
            }
        }
        for (earlier, later) in self.jobs.iter().zip(self.jobs.iter().skip(1)) {
            if earlier.ended_us.is_none_or(|end| end > later.submitted_us) {
                let (earlier, later) = (&earlier.id, &later.id);
                violations.push(format!("{later} was submitted before {earlier} ended"));
            }
        }
        let (due, jobs, not_run) = (self.due_us.len(), self.jobs.len(), self.not_run);
        if due as u64 != jobs as u64 + not_run {
            violations.push(format!(
                "{due} due times became {jobs} jobs and {not_run} records"
            ));
        }
        violations
    }
}
