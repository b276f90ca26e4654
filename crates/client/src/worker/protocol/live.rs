//! Adds to a worker's polls the text of the output that someone reads, and the progress of its jobs.

use std::collections::HashMap;
use std::time::Duration;

use fermata_api::live::{OutputChunk, ProgressReport};
use fermata_api::servers::AttemptRef;

use super::Time;
use super::ledger::key_of;
use super::orders::Poll;
use crate::size::take_batch;
use crate::worker::execution::Execution;
use crate::worker::log::{JobLog, LoggedBytes};

const TEXT_BYTES_MAX: usize = 512 * 1024;
/// Of the text and the results together. Proxies commonly limit a body to 1 MiB.
const PAYLOAD_BYTES_MAX: usize = 768 * 1024;
/// A busy worker polls thousands of times a second.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Enough for several thousand attempts. The others show no progress.
const PROGRESS_BYTES_MAX: usize = 384 * 1024;

pub(super) type Running = HashMap<AttemptRef, Execution>;

#[derive(Default)]
pub(super) struct Live {
    /// The output of the attempts that have ended is kept until they are forgotten.
    pub(super) ended: HashMap<AttemptRef, JobLog>,
    pub(super) logged: LoggedBytes,
    pub(super) next_progress_check: Time,
    /// From when any poll lists the progress.
    progress_due: Time,
}

impl Live {
    /// Whether the leader lacks some progress. It looks only once in each interval.
    pub(super) fn has_new_progress(&mut self, time: Time, running: &Running) -> bool {
        if time < self.next_progress_check {
            return false;
        }
        self.next_progress_check = time + PROGRESS_INTERVAL;
        running.values().any(|it| it.progress() != it.sent_progress)
    }

    /// Adds what only the executors know.
    pub(super) fn complete(&mut self, time: Time, poll: &mut Poll, running: &mut Running) {
        let room = TEXT_BYTES_MAX.min(PAYLOAD_BYTES_MAX.saturating_sub(poll.result_bytes));
        share(&mut poll.body.output, room, |chunk| {
            let key = key_of(&chunk.job, chunk.attempt);
            let log = running.get(&key).map(|it| &it.log);
            // An attempt that has not begun has no output yet.
            log.or(self.ended.get(&key)).cloned().unwrap_or_default()
        });
        if poll.must_list_progress || time >= self.progress_due || !poll.body.output.is_empty() {
            self.progress_due = time + PROGRESS_INTERVAL;
            poll.body.progress = take_progress(running);
        }
    }
}

fn take_progress(running: &mut Running) -> Vec<ProgressReport> {
    let reports = running.iter_mut().filter_map(|(key, execution)| {
        execution.sent_progress = execution.progress();
        execution.sent_progress.map(|progress| ProgressReport {
            job: key.job.clone(),
            attempt: key.attempt,
            done: progress.done,
            total: progress.total,
        })
    });
    // Those that do not fit count as sent too, or they would cause a poll each second.
    let mut reports = Vec::from_iter(reports).into_iter().peekable();
    take_batch(&mut reports, usize::MAX, PROGRESS_BYTES_MAX)
}

/// Reads each output from its offset. The smallest go first, and leave their unused share to the rest.
fn share(chunks: &mut [OutputChunk], mut room: usize, log_of: impl Fn(&OutputChunk) -> JobLog) {
    chunks.sort_by_cached_key(|chunk| log_of(chunk).len_from(chunk.offset));
    let remaining = (1..=chunks.len()).rev();
    for (chunk, remaining) in chunks.iter_mut().zip(remaining) {
        (chunk.offset, chunk.text) = log_of(chunk).read(chunk.offset, room / remaining);
        room -= chunk.text.len();
    }
}

#[cfg(test)]
mod tests {
    use fermata_api::bounds::LIVE_OUTPUT_BYTES_MAX;

    use super::*;

    #[test]
    fn floods_share_the_room_that_quiet_jobs_leave() {
        let (flood, quiet) = (JobLog::default(), JobLog::default());
        flood.write(&"x".repeat(LIVE_OUTPUT_BYTES_MAX));
        quiet.write("hello\n");
        let mut chunks = ["a", "b", "c", "quiet"].map(|job| OutputChunk {
            job: job.to_owned(),
            attempt: 1,
            offset: 0,
            text: String::new(),
        });
        let log_of = |it: &OutputChunk| if it.job == "quiet" { &quiet } else { &flood }.clone();
        share(&mut chunks, TEXT_BYTES_MAX, log_of);
        assert_eq!((chunks[0].offset, &*chunks[0].text), (0, "hello\n"));
        for chunk in &chunks[1..] {
            assert!(chunk.text.len().abs_diff(TEXT_BYTES_MAX / 3) < 4);
            let end = chunk.offset + chunk.text.len() as u64;
            assert_eq!(end, LIVE_OUTPUT_BYTES_MAX as u64, "it has the newest");
        }
    }
}
