//! The status of an event's schedule, and the params of a notification (S198–S203).

use std::fmt;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::bounds::{self, SCHEDULES_MAX};
use crate::time::Timestamp;

/// When a schedule is due, and what has become of its due times since it was added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ScheduleStatus {
    /// The next three due times, in RFC 3339 with the offset of the schedule's zone. Empty while the
    /// event is disabled.
    pub next_runs: Vec<String>,
    /// Runs whose job was admitted.
    pub submitted: u64,
    /// Runs that were due while the cluster was down, between a backup and its restore or just before an edit, and
    /// those that had not begun by the next due time.
    pub missed: u64,
    /// Runs that were due while the previous scheduled job had begun and was unfinished.
    pub skipped: u64,
    /// Runs that a limit or a full cluster turned away.
    pub rejected: u64,
    /// The last ten runs that were missed, skipped or rejected, newest first.
    pub not_run: Vec<Case>,
}

/// A job that failed, or a scheduled run that did not happen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Case {
    /// The event.
    pub event: String,
    /// `failed`, `missed`, `skipped` or `rejected`.
    pub kind: String,
    /// When it was recorded.
    pub at: Timestamp,
    /// The due time, if it concerns a scheduled run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// The job that failed or was aborted, or the unfinished one for which the run was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// The error of a failure, or the error code of a rejection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What happened, as a sentence.
    pub message: String,
}

/// The field `notification` in the params of a job that an event's `notify` caused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Notification {
    /// The number of cases since the last notification that succeeded.
    pub count: u64,
    /// One line that sums them up.
    pub message: String,
    /// The events that they concern, up to 100.
    pub events: Vec<String>,
    /// The last ten, newest first.
    pub cases: Vec<Case>,
}

/// Reads a field that may be null, which differs from leaving it out.
pub(crate) fn nullable<'de, D, T>(deserializer: D) -> Result<Option<Option<T>>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Some)
}

/// Reads one cron expression, a list of them, or null.
pub(crate) fn schedule<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Option<Vec<String>>>, D::Error> {
    struct Expressions;

    impl<'de> Visitor<'de> for Expressions {
        type Value = Option<Vec<String>>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(
                formatter,
                "a cron expression, a list of at most {SCHEDULES_MAX}, or null"
            )
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
            Ok(Some(vec![text.to_owned()]))
        }

        fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
            bounds::list::<_, _, SCHEDULES_MAX>(SeqAccessDeserializer::new(items)).map(Some)
        }
    }

    deserializer.deserialize_any(Expressions).map(Some)
}
