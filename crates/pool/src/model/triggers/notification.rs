//! The cases that an event's jobs have yet to report, and the command that submits such a job (S202, S203).

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::case::{Case, push_case};
use crate::model::job::JobNumber;
use crate::model::time::Instant;

/// The least time between two notifications of one target.
pub(crate) const NOTIFICATION_INTERVAL_S: u64 = 60;

/// How many events a notification names.
const EVENTS_MAX: usize = 100;

/// The cases of all events that notify one target. They are numbered from 1.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotificationState {
    /// How many events name the target.
    pub sources: u32,
    /// The number of the newest case.
    pub last: u64,
    /// The cases up to this number have been reported.
    pub reported: u64,
    /// The last unreported cases, oldest first.
    pub cases: Vec<Case>,
    /// The events with unreported cases, each with the number of its newest. One that fails often would
    /// otherwise hide the others.
    pub events: BTreeMap<Arc<str>, u64>,
    /// The unfinished job, and the number of the last case that it reports.
    pub job: Option<(JobNumber, u64)>,
    /// The earliest time for the next job.
    pub not_before: Instant,
}

impl NotificationState {
    /// The number of unreported cases.
    #[must_use]
    pub fn unreported(&self) -> u64 {
        self.last - self.reported
    }

    /// When the next job is due, if one is needed.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        (self.job.is_none() && self.unreported() > 0).then_some(self.not_before)
    }

    /// Adds `count` cases, of which `case` is the last.
    pub(crate) fn add(&mut self, case: Case, count: u64) {
        self.last = self.last.saturating_add(count);
        if self.events.len() < EVENTS_MAX || self.events.contains_key(&case.event) {
            self.events.insert(Arc::clone(&case.event), self.last);
        }
        push_case(&mut self.cases, case);
    }

    pub(crate) fn mark_reported(&mut self, up_to: u64) {
        self.reported = up_to;
        let unreported = usize::try_from(self.unreported()).unwrap_or(usize::MAX);
        let outdated = self.cases.len().saturating_sub(unreported);
        self.cases.drain(..outdated);
        self.events.retain(|_, newest| *newest > up_to);
    }
}

/// A job that reports the unreported cases of its event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notification {
    /// The event that other events notify.
    pub event: Box<str>,
    /// The number of the last case that `params` describe.
    pub last: u64,
    /// The ID for the job.
    pub job: Box<str>,
    /// The job's parameters as raw JSON, or `None` for the event's own.
    #[serde(with = "serde_bytes")]
    pub params: Option<Box<[u8]>>,
}
