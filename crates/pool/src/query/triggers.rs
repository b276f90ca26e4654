//! The schedules and notifications of events (S198–S203).

use crate::engine::ClusterState;
use crate::model::job::State;
use crate::model::time::Instant;
use crate::model::triggers::{EventTriggers, NotificationState, RunTotals, ScheduleState};

/// How long after its first contact with a leader a worker has reported the results that it kept.
const REPORT_DELAY_S: u64 = 3;

impl ClusterState {
    /// The schedule and notification target of an event.
    #[must_use]
    pub fn event_triggers(&self, event: &str) -> EventTriggers<'_> {
        self.definitions.event_triggers(event)
    }

    /// `None` unless the event has a schedule.
    #[must_use]
    pub fn schedule_state(&self, event: &str) -> Option<&ScheduleState> {
        self.triggers.schedule(event)
    }

    /// `None` unless an event notifies this one.
    #[must_use]
    pub fn notification_state(&self, event: &str) -> Option<&NotificationState> {
        self.triggers.notifications(event)
    }

    /// The events with an enabled schedule, by the time at which each needs a firing.
    pub fn schedules_by_time(&self) -> impl Iterator<Item = (Instant, &str)> {
        self.triggers.schedules_by_time()
    }

    /// Whether an event's scheduled job, or its last step, may have ended while its worker could not report it. That lasts
    /// until shortly after the worker has reached the current leader, or else until its lease ends.
    #[must_use]
    pub fn awaits_result_of_run(&self, event: &str, now: Instant) -> bool {
        let state = self.triggers.schedule(event).filter(|it| !it.is_restored);
        let Some((_, job)) = state.and_then(|state| state.job) else {
            return false;
        };
        let worker = |job| {
            let State::Active(attempt) = &self.jobs.get(job)?.state else {
                return None;
            };
            self.fleet.get(attempt.worker?)
        };
        self.jobs
            .with_unfinished_steps(job)
            .filter_map(worker)
            .any(|worker| {
                worker.seen_under < self.header.takeovers
                    || now < worker.heard_at.plus_s(REPORT_DELAY_S)
            })
    }

    /// The events that need a notification, by its earliest time.
    pub fn notifications_by_time(&self) -> impl Iterator<Item = (Instant, &str)> {
        self.triggers.notifications_by_time()
    }

    /// What became of all due times since the statistics were reset.
    #[must_use]
    pub fn scheduled_runs(&self) -> RunTotals {
        self.triggers.totals()
    }

    /// The earliest due time of a scheduled job that waits for its first attempt.
    #[must_use]
    pub fn oldest_waiting_run(&self) -> Option<Instant> {
        let mut runs = self.triggers.runs();
        runs.find_map(|(due, number)| self.jobs.is_yet_to_begin(number).then_some(due))
    }
}
