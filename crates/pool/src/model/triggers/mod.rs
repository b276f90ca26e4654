//! What makes the cluster submit a job by itself: schedules and notifications (S198–S203). Stored since
//! format 7.
//!
//! `apply` keeps the records. A task on the leader reads them, and proposes a [`Firing`] or a
//! [`Notification`], which is accepted only while the record is as the task read it.

mod case;
mod definition;
mod notification;
mod schedule;

pub use case::{CASES_MAX, Case, Cause};
pub use definition::{EventTriggers, SCHEDULE_BYTES_MAX, SCHEDULES_MAX};
pub(crate) use definition::{is_triggered, with_kept_attributes};
pub(crate) use notification::NOTIFICATION_INTERVAL_S;
pub use notification::{Notification, NotificationState};
pub use schedule::{DUE_TIMES_MAX, Firing, RunCounts, RunTotals, ScheduleState};
