//! The record of a job that failed, or of a scheduled run that did not happen.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::failure::error_line;
use crate::model::job::End;
use crate::model::outcome::Reason;
use crate::model::time::Instant;
use crate::model::validation::tail;

/// How many cases a schedule or a notification keeps. Older ones are only counted.
pub const CASES_MAX: usize = 10;

/// How much of the end of a failed job's output a case keeps. The error is its last line.
const OUTPUT_BYTES_MAX: usize = 1_024;

/// One failure, or one due time whose job did not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    /// The event.
    pub event: Arc<str>,
    /// When the case was recorded.
    pub at: Instant,
    /// The due time, if it concerns a scheduled run.
    pub scheduled_at: Option<Instant>,
    /// The job that failed or was aborted, or the unfinished one for which a run was skipped or missed.
    pub job: Option<Arc<str>>,
    /// What happened.
    pub cause: Cause,
}

/// What happened in a [`Case`]. Stored by position: only append variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// A job failed with no retry left.
    Failed {
        /// The exit code or abort reason.
        result: Result<i32, Reason>,
        /// The end of its output.
        output: Box<str>,
    },
    /// No leader submitted the run in time.
    Missed,
    /// The run was due between a backup and its restore, so the lost cluster may have run it.
    Restored,
    /// The previous scheduled job was unfinished.
    Skipped,
    /// The submission was rejected, or admission aborted the job. This is the stable code of the error.
    Rejected(Box<str>),
    /// Its job had not begun by the next due time, which took its place.
    Superseded,
    /// The schedule was changed before the leader had submitted the run.
    Edited,
}

impl Cause {
    pub(crate) fn failure(end: &End) -> Cause {
        Cause::Failed {
            result: end.result,
            output: tail(&end.description, OUTPUT_BYTES_MAX).into(),
        }
    }

    /// The name in the API and the metrics.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Cause::Failed { .. } => "failed",
            Cause::Missed | Cause::Restored | Cause::Superseded | Cause::Edited => "missed",
            Cause::Skipped => "skipped",
            Cause::Rejected(_) => "rejected",
        }
    }

    /// The error of a failure, as `job failures` shows it, or the code of a rejection.
    #[must_use]
    pub fn error(&self) -> Option<String> {
        match self {
            Cause::Failed { result, output } => Some(error_line(*result, output)),
            Cause::Rejected(code) => Some(String::from(&**code)),
            Cause::Missed
            | Cause::Restored
            | Cause::Skipped
            | Cause::Superseded
            | Cause::Edited => None,
        }
    }
}

/// Appends a case to a list that keeps the last [`CASES_MAX`].
pub(super) fn push_case(cases: &mut Vec<Case>, case: Case) {
    if cases.len() == CASES_MAX {
        cases.remove(0);
    }
    cases.push(case);
}
