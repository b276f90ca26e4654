//! The progress of an event's schedule, and the command that advances it (S199, S200).

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::case::{CASES_MAX, Case, Cause, push_case};
use crate::model::job::JobNumber;
use crate::model::limits::InvalidField;
use crate::model::time::Instant;
use crate::model::time_change::Rewind;

/// How many due times a firing lists: one to run, and enough missed ones to fill the list of cases.
pub const DUE_TIMES_MAX: usize = CASES_MAX + 1;

/// After a larger step back, a schedule resumes from the new time. Debian's cron has the same bound.
const STEP_BACK_US_MAX: i64 = 3 * 3_600 * 1_000_000;

/// What became of due times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunCounts {
    /// Their jobs were admitted.
    pub submitted: u64,
    /// The cluster was down or was restored, or a later due time or an edit came first.
    pub missed: u64,
    /// The previous job was unfinished.
    pub skipped: u64,
    /// Their submissions were rejected, or their jobs aborted at admission.
    pub rejected: u64,
}

impl RunCounts {
    /// Counts due times that did not run for this cause, or else were submitted.
    pub(crate) fn add(&mut self, cause: Option<&Cause>, runs: u64) {
        let count = match cause {
            None | Some(Cause::Failed { .. }) => &mut self.submitted,
            Some(Cause::Missed | Cause::Restored | Cause::Superseded | Cause::Edited) => {
                &mut self.missed
            }
            Some(Cause::Skipped) => &mut self.skipped,
            Some(Cause::Rejected(_)) => &mut self.rejected,
        };
        *count = count.saturating_add(runs);
    }
}

/// What became of the due times of all schedules since the counters were reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunTotals {
    /// The counts.
    pub counts: RunCounts,
    /// When one was last recorded as not run. An alert on the counts would need samples from before an outage.
    pub not_run_at: Option<Instant>,
}

/// The progress of one event's schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScheduleState {
    /// Due times up to this instant have been dealt with, or precede the schedule.
    pub watermark: Instant,
    /// When the leader must look at it again: the next due time, or at once after an edit. `None` while the
    /// event is disabled.
    pub check_at: Option<Instant>,
    /// Set from the restore of a backup until the next firing.
    pub is_restored: bool,
    /// The due time and the number of the last scheduled job, while it is unfinished.
    pub job: Option<(Instant, JobNumber)>,
    /// What became of its due times.
    pub counts: RunCounts,
    /// The last due times that did not run, oldest first.
    pub not_run: Vec<Case>,
}

impl ScheduleState {
    /// The first due time that has passed without a firing.
    pub(crate) fn pending_due(&self, now: Instant) -> Option<Instant> {
        // An edit and a restore set `check_at` to their own time.
        (self.check_at).filter(|at| self.watermark < *at && *at <= now && !self.is_restored)
    }

    /// Forgets the due times up to `now`.
    pub(crate) fn restart(&mut self, now: Instant, is_enabled: bool) {
        // After a small step back in time, the watermark is ahead and prevents repeats.
        self.watermark = self.watermark.max(now);
        self.check_at = is_enabled.then_some(now);
        self.is_restored = false;
    }

    /// Counts `runs` due times that did not run, of which `case` is the last.
    pub(crate) fn record(&mut self, case: Case, runs: u64) {
        self.counts.add(Some(&case.cause), runs);
        push_case(&mut self.not_run, case);
    }

    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        if rewind.from.since_us(rewind.to) > STEP_BACK_US_MAX {
            self.watermark = self.watermark.min(rewind.to);
            self.check_at = self.check_at.map(|_| rewind.to);
        }
    }
}

/// The due times that the leader found after a schedule's watermark.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Firing {
    /// The event.
    pub event: Box<str>,
    /// The revision of the event from which the times were computed.
    pub revision: u64,
    /// The watermark from which they were computed.
    pub watermark: Instant,
    /// The last due times that have passed, oldest first. Empty if the command only sets `next`.
    pub due: Vec<Instant>,
    /// How many due times precede those.
    pub earlier: u64,
    /// The next due time.
    pub next: Option<Instant>,
    /// The ID for the job. `None` if the disks are too full for new work, which only the leader knows.
    pub job: Option<Box<str>>,
}

impl Firing {
    pub(crate) fn check(&self, now: Instant) -> Result<(), InvalidField> {
        let times = core::iter::once(&self.watermark).chain(&self.due);
        let is_valid = times.is_sorted_by(|earlier, later| earlier < later)
            && self.due.last().is_none_or(|last| *last <= now)
            && self.due.len() <= DUE_TIMES_MAX
            && (self.earlier == 0 || self.due.len() == DUE_TIMES_MAX);
        let allowed = "the last due times between the watermark and now, in order";
        is_valid
            .then_some(())
            .ok_or_else(|| InvalidField::new("due", "other times", allowed))
    }
}
