//! Adds output and progress to polls, and the end of the output to completions.

use std::time::Duration;

use fermata_api::bounds::{DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX};
use fermata_api::description::tail;
use fermata_api::live::{OutputRequest, ProgressReport};
use fermata_api::servers::{AttemptRef, WorkerPoll};
use tokio::time::Instant;

use super::EventLoop;
use crate::size::take_batch;
use crate::worker::log::JobLog;
use crate::worker::run::Ending;

/// A busy worker polls thousands of times a second.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Enough for several thousand attempts. The others show no progress.
const PROGRESS_BYTES_MAX: usize = 384 * 1024;

impl<F> EventLoop<F> {
    /// Returns whether the next poll has something to answer.
    pub(super) fn follow(&mut self, requests: Vec<OutputRequest>) -> bool {
        let is_asked = !requests.is_empty();
        for OutputRequest {
            job,
            attempt,
            offset,
        } in requests
        {
            self.followed.ask(AttemptRef { job, attempt }, offset);
        }
        self.followed.retain(|attempt| self.ledger.has(attempt));
        is_asked
    }

    pub(super) fn add_live(&mut self, poll: &mut WorkerPoll) {
        let running = |attempt: &_| Some(self.executors.get(attempt)?.log.clone());
        poll.output = self.followed.take_output(&poll.completed, running);
        let is_recent = Instant::now() < self.progress_due;
        if is_recent && poll.output.is_empty() && !self.has_new_progress {
            return;
        }
        (self.progress_due, self.has_new_progress) = (Instant::now() + PROGRESS_INTERVAL, false);
        let reports = self.executors.iter_mut().filter_map(|(attempt, executor)| {
            executor.sent_progress = executor.report.progress();
            let progress = executor.sent_progress?;
            Some(ProgressReport {
                job: attempt.job.clone(),
                attempt: attempt.attempt,
                done: progress.done,
                total: progress.total,
            })
        });
        // Those that do not fit count as sent too, or they would cause a poll each second.
        let mut reports = Vec::from_iter(reports).into_iter().peekable();
        poll.progress = take_batch(&mut reports, usize::MAX, PROGRESS_BYTES_MAX);
    }

    /// When to look for progress that the leader lacks, unless a poll takes it before.
    pub(super) fn next_progress_check(&self) -> Option<Instant> {
        let is_wanted = !self.executors.is_empty() && !self.has_new_progress;
        is_wanted.then(|| {
            self.progress_due
                .max(self.progress_checked + PROGRESS_INTERVAL)
        })
    }

    pub(super) fn check_progress(&mut self) {
        self.progress_checked = Instant::now();
        let mut executors = self.executors.values();
        self.has_new_progress = executors.any(|it| it.report.progress() != it.sent_progress);
    }

    /// Call this when a poll with progress has failed.
    pub(super) fn forget_sent_progress(&mut self) {
        for executor in self.executors.values_mut() {
            executor.sent_progress = None;
        }
    }

    /// Puts the end of an attempt's output before its description, and that after the output for its readers.
    pub(super) fn describe(&mut self, attempt: &AttemptRef, log: &JobLog, ending: &mut Ending) {
        let output = log.tail();
        self.followed
            .ended(attempt, log, ending.description.as_deref());
        let description = match ending.description.take() {
            own if output.is_empty() => own,
            Some(own) => Some(format!("{output}\n{own}")),
            None => Some(output),
        };
        let bytes_max = if ending.code != 0 {
            FAILED_DESCRIPTION_BYTES_MAX
        } else {
            DESCRIPTION_BYTES_MAX
        };
        ending.description = description.map(|text| tail(text, bytes_max));
    }
}
