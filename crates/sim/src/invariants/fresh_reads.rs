//! A read reflects every submission, start and end that any client saw before the read began (S38). A
//! partitioned leader therefore serves no stale state (F27).

use super::Observations;
use crate::clock::true_us;
use crate::protocol::{JobInfo, Request, Response};
use fermata_pool::command::Command;
use fermata_pool::outcome::{JobStatus, Outcome, Refusal};
use std::collections::{BTreeMap, VecDeque};

/// The number of recently changed jobs to remember.
const RECENT_MAX: usize = 8;

/// A job's progress. Later states compare greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Progress {
    is_final: bool,
    attempt: u32,
    is_confirmed: bool,
}

impl Progress {
    const SUBMITTED: Progress = Progress {
        is_final: false,
        attempt: 0,
        is_confirmed: false,
    };

    const ENDED: Progress = Progress {
        is_final: true,
        attempt: u32::MAX,
        is_confirmed: true,
    };

    fn started(attempt: u32, is_confirmed: bool) -> Progress {
        Progress {
            is_final: false,
            attempt,
            is_confirmed,
        }
    }

    fn of(status: &JobStatus) -> Progress {
        match status {
            JobStatus::Delayed | JobStatus::Queued => Progress::SUBMITTED,
            JobStatus::Starting { attempt, .. } => Progress::started(*attempt, false),
            JobStatus::Active { attempt, .. } => Progress::started(*attempt, true),
            JobStatus::Complete { .. } | JobStatus::Aborted { .. } => Progress::ENDED,
        }
    }

    /// A requeued job keeps its attempt number.
    fn of_job(info: &JobInfo) -> Progress {
        Progress::of(&info.status).max(Progress::started(info.attempt, false))
    }
}

/// The progress that clients have seen of each job, and when.
#[derive(Debug, Default)]
pub(super) struct ProgressLog {
    jobs: BTreeMap<String, Vec<(i64, Progress)>>,
    recent: VecDeque<String>,
}

impl ProgressLog {
    pub(super) fn recent(&self) -> Vec<String> {
        self.recent.iter().cloned().collect()
    }

    /// Records that a client has seen this progress.
    fn record(&mut self, job: &str, progress: Progress) {
        let history = self.jobs.entry(job.to_owned()).or_default();
        if history.last().is_none_or(|(_, last)| *last < progress) {
            history.push((true_us(), progress));
            self.recent.retain(|other| other != job);
            self.recent.push_back(job.to_owned());
            if self.recent.len() > RECENT_MAX {
                self.recent.pop_front();
            }
        }
    }

    /// The least progress that a read sent at `sent_us` must return.
    fn least(&self, job: &str, sent_us: i64) -> Option<Progress> {
        let history = self.jobs.get(job)?;
        let before = history.iter().rev().find(|(at_us, _)| *at_us < sent_us);
        before.map(|(_, progress)| *progress)
    }
}

pub(super) fn observe(
    observed: &mut Observations,
    sent_us: i64,
    request: &Request,
    response: &Response,
) {
    match (request, response) {
        (Request::Show(job) | Request::Heartbeat(job), Response::Job(info)) => {
            let mut progress = info.as_ref().map(Progress::of_job);
            // After a throttle or a retry, a job waits again although its attempt was confirmed.
            if let Some(JobInfo {
                status: JobStatus::Queued | JobStatus::Delayed,
                attempt,
                ..
            }) = info
            {
                let confirmed = Some(Progress::started(*attempt, true));
                if observed.progress.least(job, sent_us) == confirmed {
                    progress = confirmed;
                }
            }
            check_read(observed, sent_us, job, progress);
        }
        (Request::Heartbeat(job), Response::Refused(Refusal::UnknownJob)) => {
            check_read(observed, sent_us, job, None);
        }
        (Request::Heartbeat(job), Response::Refused(Refusal::Final)) => {
            check_read(observed, sent_us, job, Some(Progress::ENDED));
        }
        (Request::Poll(_), Response::Offers { offers, .. }) => {
            for offer in offers {
                let progress = Progress::started(offer.attempt, false);
                check_read(observed, sent_us, &offer.job, Some(progress));
            }
        }
        // A take that did not wait leaves no job to read.
        (Request::Propose(Command::UseQuota(_)), Response::Done(Outcome::Job(take)))
            if take.status.is_final() => {}
        (Request::Propose(_), Response::Done(Outcome::Job(job))) => {
            observed
                .progress
                .record(&job.job, Progress::of(&job.status));
        }
        (Request::Propose(Command::Cancel { job }), Response::Refused(Refusal::Final)) => {
            observed.progress.record(job, Progress::ENDED);
        }
        _ => {}
    }
}

/// Checks a read against earlier responses, and records it.
fn check_read(observed: &mut Observations, sent_us: i64, job: &str, actual: Option<Progress>) {
    let least = observed.progress.least(job, sent_us);
    if least.is_some() && actual < least {
        let message = format!("stale read of {job} at {sent_us}: got {actual:?} after {least:?}");
        observed.violate(message);
    }
    if let Some(actual) = actual {
        observed.progress.record(job, actual);
    }
}
