//! Adds output and progress to polls, and the end of the output to completions.

use std::time::Duration;

use fermata_api::bounds::{DESCRIPTION_BYTES_MAX, FAILED_DESCRIPTION_BYTES_MAX};
use fermata_api::live::{OutputRequest, ProgressReport};
use fermata_api::servers::{AttemptRef, WorkerPoll};
use tokio::time::Instant;

use super::EventLoop;
use crate::description::tail;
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
        let is_recent = self
            .progress_sent
            .is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL);
        if is_recent && poll.output.is_empty() {
            return;
        }
        self.progress_sent = Some(Instant::now());
        let reports = self.executors.iter().filter_map(|(attempt, executor)| {
            let progress = executor.report.progress()?;
            Some(ProgressReport {
                job: attempt.job.clone(),
                attempt: attempt.attempt,
                done: progress.done,
                total: progress.total,
            })
        });
        poll.progress = take_batch(&mut reports.peekable(), usize::MAX, PROGRESS_BYTES_MAX);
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
