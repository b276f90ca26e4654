//! One watched job, and when to report it.
//!
//! A report normally comes from the replicated state. A job can be removed as soon as it ends
//! (S47), and a take that is reported as unknown would be charged again, so the entry also keeps
//! the job's final status.

use std::sync::Arc;

use fermata_api::batch::JobSummary;
use fermata_api::jobs::{Job, Wait};
use fermata_pool::ClusterState;
use fermata_pool::job::JobNumber;
use fermata_pool::outcome::{Applied, JobStatus, Move};
use fermata_pool::time::Instant;

use crate::convert::to_api::Detail;
use crate::convert::visibility::Visibility;
use crate::convert::{summary, to_api};
use crate::state::budget::Share;

pub(super) struct Entry {
    pub(super) wait: Wait,
    /// Whether it must be checked.
    pub(super) is_pending: bool,
    /// `None` until the first check.
    tracked: Option<Tracked>,
    _share: Share,
}

/// A job that was unfinished at its last check.
struct Tracked {
    /// Differs from the watched id if that submission was deduplicated into this job (S101).
    id: Arc<str>,
    /// Distinguishes the job from a later one with the same id, which may be another owner's.
    number: JobNumber,
    attempt: u32,
    is_leased_take: bool,
    /// The log index of the check. `None` if status changes were missed since, so that the next one
    /// may belong to a later job with the same id.
    checked_at: Option<u64>,
    end: Option<(JobStatus, Instant)>,
}

/// The state as one sender sees it.
pub(super) struct Reader<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) visibility: &'a Visibility,
    /// A log index that `pool` has applied.
    pub(super) index: u64,
    pub(super) wants_full_jobs: bool,
}

pub(super) enum Report {
    Summary(Box<JobSummary>),
    Full(Box<Job>),
    Unknown,
}

impl Entry {
    pub(super) fn new(wait: Wait, share: Share) -> Self {
        Self {
            wait,
            is_pending: true,
            tracked: None,
            _share: share,
        }
    }

    /// The id under which the job's status changes arrive.
    pub(super) fn job(&self) -> Option<&Arc<str>> {
        self.tracked.as_ref().map(|it| &it.id)
    }

    pub(super) fn is_leased_take(&self) -> bool {
        self.tracked.as_ref().is_some_and(|it| it.is_leased_take)
    }

    /// Returns whether the job may have reached its state.
    pub(super) fn observe(&mut self, moved: &Move, applied: &Applied) -> bool {
        if let Some(tracked) = &mut self.tracked
            && tracked.end.is_none()
            && tracked.checked_at.is_some_and(|at| at < applied.index)
        {
            match &moved.status {
                JobStatus::Delayed | JobStatus::Queued => {}
                JobStatus::Starting { attempt, .. } | JobStatus::Active { attempt, .. } => {
                    tracked.attempt = *attempt;
                }
                end @ (JobStatus::Complete { .. } | JobStatus::Aborted { .. }) => {
                    tracked.end = Some((end.clone(), applied.at));
                }
            }
        }
        to_api::job_status(&moved.status).has_come(self.wait)
    }

    pub(super) fn miss_moves(&mut self) {
        if let Some(tracked) = &mut self.tracked {
            tracked.checked_at = None;
        }
    }

    /// Returns `None` if the job must be watched further.
    pub(super) fn check(&mut self, id: &str, reader: &Reader<'_>) -> Option<Report> {
        let state = reader.state;
        let view = match &self.tracked {
            None => state.job(id),
            Some(tracked) => match state.job(&tracked.id) {
                Some(view) if view.number == tracked.number => Some(view),
                _ => return tracked.report_removed(),
            },
        };
        let Some(view) = view.filter(|it| reader.visibility.sees_job(state, it)) else {
            return Some(Report::Unknown);
        };
        if to_api::state(&view.job.state).has_come(self.wait) {
            let detail = Detail::Full(reader.visibility);
            return Some(match reader.wants_full_jobs {
                true => Report::Full(Box::new(to_api::job(state, &view, detail))),
                false => Report::Summary(Box::new(summary::job(state, &view))),
            });
        }
        self.tracked = Some(Tracked {
            id: Arc::clone(&view.job.id),
            number: view.number,
            attempt: view.job.attempt,
            is_leased_take: view.job.lease.is_some() && state.is_take(&view),
            checked_at: Some(reader.index),
            end: None,
        });
        None
    }
}

impl Tracked {
    fn report_removed(&self) -> Option<Report> {
        match (&self.end, self.checked_at) {
            (Some((end, at)), _) => {
                let job = summary::removed_job(&self.id, self.attempt, end, *at);
                Some(Report::Summary(Box::new(job)))
            }
            // The job was removed, but the notification with its final status has yet to arrive.
            (None, Some(_)) => None,
            (None, None) => Some(Report::Unknown),
        }
    }
}
