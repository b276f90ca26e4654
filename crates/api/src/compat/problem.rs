//! The released form of an error, whose job lacks the fields that were added later.

use std::fmt;

use serde::{Deserialize, Serialize, Serializer};
use utoipa::ToSchema;

use super::boxed;
use super::jobs::JobView;
use crate::jobs::Job;
use crate::problem::{ErrorCode, ProblemDetails, RetryWith};

/// An error response (RFC 9457).
///
/// The JSON form also has `type` (`urn:fermata:problem:CODE`), `title` and `status`, which are
/// derived from the code.
///
/// Superseded by [`ProblemDetails`].
#[derive(Clone, Debug, PartialEq, Deserialize, ToSchema)]
pub struct Problem {
    /// The stable code.
    pub code: ErrorCode,
    /// A human-readable explanation of this occurrence.
    pub detail: String,
    /// The path of the offending field, such as `limits[0].amount`.
    #[serde(default)]
    pub field: Option<String>,
    /// The job, if its launch was aborted or a report about it was rejected.
    #[serde(default)]
    pub job: Option<Box<JobView>>,
    /// What must change before the launch is retried.
    #[serde(default)]
    pub retry_with: Option<RetryWith>,
    /// Milliseconds until a retry may succeed, if known. For an aborted launch, this assumes no
    /// other activity, and is absent if queued jobs would go first or time alone is not enough.
    /// `Retry-After` has the same value, rounded up to seconds.
    #[serde(default)]
    pub retry_after_ms: Option<u64>,
}

impl Problem {
    /// Creates a problem; see [`ProblemDetails::new`].
    #[must_use]
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Self {
        ProblemDetails::new(code, detail).into()
    }

    /// Sets the offending field.
    #[must_use]
    pub fn with_field(self, field: impl Into<String>) -> Self {
        ProblemDetails::from(self).with_field(field).into()
    }
}

impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ProblemDetails::from(self.clone()).serialize(serializer)
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&ProblemDetails::from(self.clone()), formatter)
    }
}

impl std::error::Error for Problem {}

impl From<Problem> for ProblemDetails {
    fn from(from: Problem) -> Self {
        Self {
            detail: from.detail,
            field: from.field,
            job: boxed(from.job),
            retry_with: from.retry_with,
            retry_after_ms: from.retry_after_ms,
            ..Self::new(from.code, "")
        }
    }
}

impl From<ProblemDetails> for Problem {
    fn from(from: ProblemDetails) -> Self {
        Self {
            code: from.code,
            detail: from.detail,
            field: from.field,
            job: boxed(from.job),
            retry_with: from.retry_with,
            retry_after_ms: from.retry_after_ms,
        }
    }
}

impl JobView {
    /// Converts the job to the result of its launch.
    ///
    /// # Errors
    /// See [`Job::launched`].
    pub fn launched(self) -> Result<Self, Box<Problem>> {
        match Job::from(self).launched() {
            Ok(job) => Ok(job.into()),
            Err(problem) => Err(Box::new((*problem).into())),
        }
    }
}
