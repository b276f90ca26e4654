//! The attempts whose output the leader has asked for, and what a poll sends of it.
//!
//! The leader does the timing: each request gets one answer, in the next poll. A completion also has
//! the output since the last request, so that a reader gets the last lines.

use std::collections::HashMap;

use fermata_api::live::OutputChunk;
use fermata_api::servers::{AttemptRef, CompletedAttempt};

use super::log::JobLog;

/// The output in one poll. With its other parts, that stays within the 1 MiB that proxies commonly allow.
const POLL_BYTES_MAX: usize = 512 * 1024;

#[derive(Default)]
pub(super) struct Followed(HashMap<AttemptRef, Request>);

struct Request {
    offset: u64,
    is_due: bool,
    /// The log of an attempt that has ended. It is kept only if someone was reading.
    ended: Option<JobLog>,
}

impl Followed {
    pub(super) fn ask(&mut self, attempt: AttemptRef, offset: u64) {
        let ended = self.0.remove(&attempt).and_then(|it| it.ended);
        let request = Request {
            offset,
            is_due: true,
            ended,
        };
        self.0.insert(attempt, request);
    }

    pub(super) fn ended(&mut self, attempt: &AttemptRef, log: &JobLog, last_lines: Option<&str>) {
        if let Some(request) = self.0.get_mut(attempt) {
            last_lines.inspect(|lines| log.write_line(lines));
            request.ended = Some(log.clone());
        }
    }

    pub(super) fn retain(&mut self, is_held: impl Fn(&AttemptRef) -> bool) {
        self.0.retain(|attempt, _| is_held(attempt));
    }

    /// Returns the output for a poll that has `completed`. `running` finds the log of a running attempt.
    pub(super) fn take_output(
        &mut self,
        completed: &[CompletedAttempt],
        running: impl Fn(&AttemptRef) -> Option<JobLog>,
    ) -> Vec<OutputChunk> {
        let mut due = Vec::new();
        for (attempt, request) in &mut self.0 {
            let is_own =
                |it: &CompletedAttempt| it.job == attempt.job && it.attempt == attempt.attempt;
            let is_reported = request.ended.is_some() && completed.iter().any(is_own);
            if (request.is_due || is_reported)
                && let Some(log) = request.ended.clone().or_else(|| running(attempt))
            {
                request.is_due = false;
                due.push((log.len_from(request.offset), attempt, request.offset, log));
            }
        }
        // The quiet jobs go first, so that those that flood share only what is left.
        due.sort_by_key(|(bytes, ..)| *bytes);
        let mut room = POLL_BYTES_MAX;
        let remaining = (1..=due.len()).rev();
        let chunks = due.into_iter().zip(remaining);
        Vec::from_iter(chunks.map(|((_, attempt, offset, log), remaining)| {
            let (offset, text) = log.read(offset, room / remaining);
            room -= text.len();
            OutputChunk {
                job: attempt.job.clone(),
                attempt: attempt.attempt,
                offset,
                text,
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use fermata_api::bounds::LIVE_OUTPUT_BYTES_MAX;

    use super::*;

    fn attempt(job: &str) -> AttemptRef {
        let job = job.to_owned();
        AttemptRef { job, attempt: 1 }
    }

    #[test]
    fn floods_share_the_room_that_quiet_jobs_leave() {
        let (flood, quiet) = (JobLog::default(), JobLog::default());
        flood.write(&"x".repeat(LIVE_OUTPUT_BYTES_MAX));
        quiet.write("hello\n");
        let mut followed = Followed::default();
        for job in ["a", "b", "c", "quiet"] {
            followed.ask(attempt(job), 0);
        }
        let log = |it: &AttemptRef| Some(if it.job == "quiet" { &quiet } else { &flood }.clone());
        let chunks = followed.take_output(&[], log);
        assert_eq!((chunks[0].offset, &*chunks[0].text), (0, "hello\n"));
        for chunk in &chunks[1..] {
            assert!(chunk.text.len().abs_diff(POLL_BYTES_MAX / 3) < 4);
            let end = chunk.offset + chunk.text.len() as u64;
            assert_eq!(
                end, LIVE_OUTPUT_BYTES_MAX as u64,
                "the newest output is sent"
            );
        }
        assert!(followed.take_output(&[], log).is_empty());
    }

    #[test]
    fn each_repeat_of_a_completion_has_the_last_lines() {
        let (mut followed, log) = (Followed::default(), JobLog::default());
        log.write("one\ntwo");
        followed.ask(attempt("a"), 4);
        followed.ended(&attempt("a"), &log, Some("killed"));
        for _ in 0..2 {
            let chunks = followed.take_output(&[CompletedAttempt::new("a", 1, 1)], |_| None);
            assert_eq!((chunks[0].offset, &*chunks[0].text), (4, "two\nkilled\n"));
        }
    }
}
