//! The line that says why a job failed, and the groups of jobs that failed alike (S127).

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::job::{End, Job, State};
use super::outcome::Reason;
use super::quota::CODE_THROTTLED;
use super::retention::JobResult;
use super::validation::truncate;
use crate::collections::digest::hash_of;

pub(super) const LINE_BYTES_MAX: usize = 200;

/// What runtimes and libraries print after every error.
const TRAILERS: [&str; 5] = [
    "Node.js v",
    "note: run with `RUST_BACKTRACE",
    "(Background on this error",
    "For more information",
    "exit status ",
];

/// A number after one of these words tells errors apart. Other numbers identify the input.
const CODE_LABELS: [&str; 6] = ["code", "errno", "error", "http", "signal", "status"];

/// Why a job failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobError {
    /// The last line of its error, or else its exit code or abort reason.
    pub line: String,
    /// The same for jobs with one exit code whose lines differ only in their numbers and ids.
    pub group: u32,
}

impl JobError {
    /// `None` unless the job's result is `failed`.
    #[must_use]
    pub fn of(job: &Job) -> Option<Self> {
        let (State::Ended(end), Some(JobResult::Failed)) = (&job.state, JobResult::of(job)) else {
            return None;
        };
        let line = error_line(end.result, &end.description);
        Some(Self {
            group: Self::group_of(end.result, &line),
            line,
        })
    }

    /// Part of the format, because a parent stores the commonest error of its children.
    #[must_use]
    pub fn group_of(result: Result<i32, Reason>, line: &str) -> u32 {
        hash_of(&(result.ok(), group_of(line))) as u32
    }
}

impl End {
    /// Whether a permit ended without its work failing: it never started, its holder gave it up, or the
    /// vendor asked for a later attempt.
    pub(crate) fn is_unused_permit(&self) -> bool {
        self.last.is_none()
            || &*self.description == "withdrawn"
            || self.result == Ok(CODE_THROTTLED)
    }
}

/// Part of the format, because a run stores it for each step.
pub(crate) fn error_line(result: Result<i32, Reason>, output: &str) -> String {
    match result {
        // The output of a job that was stopped ends at an arbitrary line.
        Err(reason) => reason.code().into(),
        Ok(code) => last_line(output).map_or_else(|| format!("exit code {code}"), String::from),
    }
}

fn last_line(output: &str) -> Option<&str> {
    let mut lines = output
        .rsplit(['\n', '\r'])
        .filter(|line| line.contains(char::is_alphanumeric));
    let message = lines.clone().find(|line| is_message(line));
    let line = message.or_else(|| lines.next())?;
    Some(truncate(line.trim(), LINE_BYTES_MAX))
}

/// False for a stack frame, which is indented, and for a trailer.
pub(super) fn is_message(line: &str) -> bool {
    !line.starts_with(char::is_whitespace)
        && !TRAILERS.iter().any(|trailer| line.starts_with(trailer))
}

fn group_of(line: &str) -> u32 {
    let words = line.split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter));
    let (mut kept, mut previous) = (Vec::new(), "");
    for word in words.filter(|word| !word.is_empty()) {
        let is_code = || {
            word.len() <= 3
                && CODE_LABELS
                    .iter()
                    .any(|label| previous.to_lowercase().ends_with(label))
        };
        if !word.contains(char::is_numeric) || is_code() {
            kept.push(word);
        }
        previous = word;
    }
    hash_of(&kept) as u32
}

#[cfg(test)]
mod tests {
    use super::{group_of, last_line};

    #[test]
    fn last_line_skips_stack_frames_and_trailers() {
        for (output, line) in [
            (
                "Traceback:\n  File \"a.py\"\nKeyError: 'a'\n\n",
                Some("KeyError: 'a'"),
            ),
            (
                "Error: down\n    at f (a.js:1) {\n  code: 1\n}\n\nNode.js v22.1.0\n",
                Some("Error: down"),
            ),
            ("10%\r20%\rdisk full\r\n", Some("disk full")),
            ("  indented", Some("indented")),
            ("\n \n", None),
        ] {
            assert_eq!(last_line(output), line);
        }
    }

    #[test]
    fn groups_ignore_ids_but_not_codes() {
        assert_eq!(
            group_of("12:00:01 bad row 7 in cus_a1"),
            group_of("12:00:09 bad row 812 in cus_9z")
        );
        for (one, other) in [
            ("HTTP 500", "HTTP 404"),
            ("exit code 1", "exit code 2"),
            ("bad row", "bad file"),
        ] {
            assert_ne!(group_of(one), group_of(other));
        }
    }
}
