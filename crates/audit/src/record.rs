//! The records of a history, stored as JSON lines.
//!
//! Times are Unix microseconds.

use serde::{Deserialize, Serialize};

use crate::rate_model::{Operation, Ration};

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "record", rename_all = "snake_case")]
pub enum Record {
    /// A pool's limits. Recorded by the test setup.
    Expect(Expectation),
    /// A submission. Recorded by the client once it has the response or gives up.
    Launch(JobRequest),
    /// The start of an execution. Recorded by the worker before the command runs.
    Begin(Begin),
    /// The end of an execution. Recorded by the worker before it reports the result.
    End(End),
    /// The committed end of an attempt that its executor did not report. Recorded by a client.
    Lost(Lost),
    /// A job's final status. Recorded by a client.
    Ended(Ended),
    /// A worker that was paused, partitioned or killed. Recorded by the fault injector.
    Disturbed(Disturbed),
    /// A pool to check for linearizability. Recorded by the test setup.
    Ration(Ration),
    /// An operation on such a pool. Recorded by the client once it has the response or gives up.
    Operation(Operation),
}

impl Record {
    /// Encodes the record as one line, including the newline, so that it takes a single write.
    ///
    /// # Errors
    /// Serialization failed, which no record can cause.
    pub fn to_line(&self) -> Result<String, serde_json::Error> {
        let mut line = serde_json::to_string(self)?;
        line.push('\n');
        Ok(line)
    }
}

/// The limits that a pool must respect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expectation {
    /// The pool.
    pub pool: String,
    /// Maximum concurrent jobs. Not checked if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amount: Option<u64>,
    /// Maximum starts per window. Not checked if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<Rate>,
}

/// A rate limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rate {
    /// Maximum starts per window.
    pub count: u64,
    /// The windows.
    pub windows: Windows,
}

/// Where fixed windows begin and end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Windows {
    /// `[k·W, (k+1)·W)` in Unix time (S25). The length W is in seconds, at least 1.
    UtcS(u32),
    /// The boundaries of local windows (S24). They must increase strictly and cover every start of
    /// the pool.
    BoundariesUs(Vec<i64>),
}

/// The position of a start in the replicated log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LogPlace {
    /// Index of the log entry.
    pub index: u64,
    /// The start's position within that entry, from 0.
    pub ordinal: u32,
}

/// The position of a submission among all submissions. Its timestamp orders it relative to starts, because
/// timestamps increase with the log and are equal within an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SubmissionPlace {
    /// Its number, higher than that of every earlier submission.
    pub number: u64,
    /// Its committed timestamp from the response, which may be rounded up.
    pub at_us: i64,
}

/// A submission, as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobRequest {
    /// The job.
    pub job: String,
    /// The pool.
    pub pool: String,
    /// The priority, higher first.
    pub priority: i8,
    /// When the client first sent it.
    pub sent_us: i64,
    /// When the response arrived. Absent if the outcome is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answered_us: Option<i64>,
    /// Whether the response reported the job as aborted, in which case it must not run.
    #[serde(default)]
    pub was_aborted: bool,
    /// The position of the submission, if there was a response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<SubmissionPlace>,
    /// When a delayed job is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_us: Option<i64>,
    /// The number of retries allowed after a non-zero exit code (S49).
    #[serde(default)]
    pub retries: u64,
}

/// The start of an execution on a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Begin {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The pool.
    pub pool: String,
    /// The worker that executes it.
    pub worker: String,
    /// The worker's incarnation.
    pub incarnation: u64,
    /// The committed timestamp of the start, as sent to the worker.
    pub start_us: i64,
    /// The log position of the start, as sent to the worker.
    pub start_index: LogPlace,
    /// When the execution began, by the worker's clock.
    pub at_us: i64,
}

/// The end of an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct End {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// The worker that executed it.
    pub worker: String,
    /// The worker's incarnation.
    pub incarnation: u64,
    /// When the execution ended, by the worker's clock.
    pub at_us: i64,
    /// The exit code.
    pub code: i32,
}

/// The committed end of an attempt whose executor reported no result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lost {
    /// The job.
    pub job: String,
    /// The attempt.
    pub attempt: u32,
    /// Why it ended.
    pub reason: LostReason,
    /// The committed timestamp of its end.
    pub at_us: i64,
}

/// Why an attempt ended without its executor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LostReason {
    /// Its worker's lease expired, or the worker restarted (S42).
    ServerLost,
    /// Its caller's lease expired (S46).
    LeaseExpired,
    /// It was cancelled (S48), and its status does not show whether the executor reported. This
    /// counts only if the attempt has no end record.
    Stopped,
}

/// How a job ended, as read by a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ended {
    /// The job.
    pub job: String,
    /// Its last attempt, or 0 if it never started.
    pub attempt: u32,
    /// The exit code of a job that was completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// The reason of a job that was aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aborted: Option<String>,
}

/// A worker that was deliberately paused, partitioned or killed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Disturbed {
    /// The worker.
    pub worker: String,
    /// The worker's incarnation.
    pub incarnation: u64,
    /// When the worker and its commands were gone, if it was killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub killed_us: Option<i64>,
}
