//! The last results of an event, which outlive its jobs (S185).

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::job::JobNumber;
use crate::model::outcome::Reason;
use crate::model::time::Instant;
use crate::model::time_change::Rewind;

/// How many results each event keeps, besides its last success.
const RESULTS_MAX: usize = 20;

/// How one job of an event ended. Stored since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventResult {
    /// The job's ID. The job may have been evicted since.
    pub job: Arc<str>,
    /// The exit code or abort reason.
    pub result: Result<i32, Reason>,
    /// When its last attempt was confirmed, if it ended during one.
    pub started_at: Option<Instant>,
    /// When it ended.
    pub ended_at: Instant,
    /// The retries that it used.
    pub retries: u32,
}

/// The results that an event keeps. Stored since format 6.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventResults {
    /// The last 20, oldest first.
    pub recent: Vec<EventResult>,
    /// The last job that exited with 0, however long ago.
    pub last_success: Option<EventResult>,
}

/// The jobs of an event's results, whose IDs later jobs may take. It lacks those that ended before format 7,
/// from which it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultJobs {
    /// Those at the end of [`EventResults::recent`].
    pub recent: Vec<JobNumber>,
    /// That of [`EventResults::last_success`].
    pub last_success: Option<JobNumber>,
}

impl ResultJobs {
    /// Returns the jobs whose places the new one takes.
    pub(crate) fn push(&mut self, job: JobNumber, has_succeeded: bool) -> [Option<JobNumber>; 2] {
        let oldest = (self.recent.len() == RESULTS_MAX).then(|| self.recent.remove(0));
        self.recent.push(job);
        let success = has_succeeded.then(|| self.last_success.replace(job));
        [oldest, success.flatten()]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = JobNumber> {
        self.recent.iter().copied().chain(self.last_success)
    }
}

impl EventResults {
    pub(crate) fn push(&mut self, result: EventResult) {
        if result.result == Ok(0) {
            self.last_success = Some(result.clone());
        }
        if self.recent.len() == RESULTS_MAX {
            self.recent.remove(0);
        }
        self.recent.push(result);
    }

    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        for result in self.recent.iter_mut().chain(&mut self.last_success) {
            rewind.shift(&mut result.started_at);
            rewind.shift([&mut result.ended_at]);
        }
    }
}
