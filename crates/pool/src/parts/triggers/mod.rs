//! The records against which the cluster submits jobs by itself: the progress of each schedule, and the
//! cases that wait for a notification.
//!
//! Both are indexed by time, so the leader's task reads only those that are due.

mod tables;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::collections::sorted::SortedSet;
use crate::model::job::JobNumber;
use crate::model::time::Instant;
use crate::model::triggers::{Case, NotificationState, RunTotals, ScheduleState};
use crate::parts::triggers::tables::TriggersTables;

/// Invariants:
/// - An event has a [`ScheduleState`] exactly while it has a schedule.
/// - An ID has a [`NotificationState`] exactly while an event's `notify` names it.
/// - The job in either is unfinished.
#[derive(Debug, Default)]
pub(crate) struct Triggers {
    tables: TriggersTables,
    index: Index,
}

#[derive(Debug, Default)]
struct Index {
    schedules: SortedSet<(Instant, Arc<str>)>,
    notifications: SortedSet<(Instant, Arc<str>)>,
    /// The unfinished scheduled jobs, by due time.
    runs: SortedSet<(Instant, JobNumber)>,
}

impl Index {
    fn of(tables: &TriggersTables) -> Index {
        let mut index = Index::default();
        for (event, state) in tables.schedules.iter() {
            index.toggle_schedule(event, state, true);
        }
        for (event, state) in tables.notifications.iter() {
            index.toggle_notifications(event, state, true);
        }
        index
    }

    fn toggle_schedule(&mut self, event: &Arc<str>, state: &ScheduleState, is_listed: bool) {
        if let Some(at) = state.check_at {
            self.schedules.toggle((at, Arc::clone(event)), is_listed);
        }
        if let Some(run) = state.job {
            self.runs.toggle(run, is_listed);
        }
    }

    fn toggle_notifications(
        &mut self,
        event: &Arc<str>,
        state: &NotificationState,
        is_listed: bool,
    ) {
        if let Some(at) = state.due_at() {
            self.notifications
                .toggle((at, Arc::clone(event)), is_listed);
        }
    }
}

impl Triggers {
    pub(crate) fn schedule(&self, event: &str) -> Option<&ScheduleState> {
        self.tables.schedules.find(event)
    }

    pub(crate) fn notifications(&self, event: &str) -> Option<&NotificationState> {
        self.tables.notifications.find(event)
    }

    /// The enabled schedules, by the time at which the leader must look at them.
    pub(crate) fn schedules_by_time(&self) -> impl Iterator<Item = (Instant, &str)> {
        self.index.schedules.iter().map(|(at, id)| (*at, &**id))
    }

    /// The events that need a notification job, by its earliest time.
    pub(crate) fn notifications_by_time(&self) -> impl Iterator<Item = (Instant, &str)> {
        self.index.notifications.iter().map(|(at, id)| (*at, &**id))
    }

    /// The unfinished scheduled jobs, by due time.
    pub(crate) fn runs(&self) -> impl Iterator<Item = (Instant, JobNumber)> {
        self.index.runs.iter().copied()
    }

    pub(crate) fn totals(&self) -> RunTotals {
        self.tables.totals.get(&()).copied().unwrap_or_default()
    }

    pub(crate) fn add_to_totals(&mut self, not_run: Option<&Case>, runs: u64) {
        let mut totals = self.totals();
        totals.counts.add(not_run.map(|case| &case.cause), runs);
        totals.not_run_at = not_run.map(|case| case.at).or(totals.not_run_at);
        self.tables.totals.insert((), totals);
    }

    pub(crate) fn reset_totals(&mut self) {
        self.tables.totals.remove(&());
    }

    /// Changes the state of a schedule, and creates it if it is new.
    pub(crate) fn change_schedule(&mut self, event: &str, change: impl FnOnce(&mut ScheduleState)) {
        let event = Arc::from(event);
        let mut state = self.remove_schedule(&event).unwrap_or_default();
        change(&mut state);
        self.index.toggle_schedule(&event, &state, true);
        self.tables.schedules.insert(event, state);
    }

    pub(crate) fn remove_schedule(&mut self, event: &Arc<str>) -> Option<ScheduleState> {
        let state = self.tables.schedules.remove(event)?;
        self.index.toggle_schedule(event, &state, false);
        Some(state)
    }

    /// Changes the state of a notification target, which is stored while it has sources.
    pub(crate) fn change_notifications(
        &mut self,
        event: &str,
        change: impl FnOnce(&mut NotificationState),
    ) {
        let event = Arc::from(event);
        let mut state = self.tables.notifications.remove(&event).unwrap_or_default();
        self.index.toggle_notifications(&event, &state, false);
        change(&mut state);
        if state.sources > 0 {
            self.index.toggle_notifications(&event, &state, true);
            self.tables.notifications.insert(event, state);
        }
    }

    /// Makes the next firing of every enabled schedule record its due times instead of running one.
    pub(crate) fn mark_restored(&mut self, now: Instant) {
        let enabled = self.index.schedules.iter().map(|(_, id)| Arc::clone(id));
        for event in Vec::from_iter(enabled) {
            self.change_schedule(&event, |state| {
                (state.is_restored, state.check_at) = (true, Some(now));
            });
        }
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        self.index = Index::of(&self.tables);
    }

    pub(crate) fn check_invariants(
        &self,
        is_unfinished: impl Fn(JobNumber) -> bool,
    ) -> Result<(), String> {
        let (own, derived) = (&self.index, Index::of(&self.tables));
        if !own.schedules.iter().eq(derived.schedules.iter())
            || !own.notifications.iter().eq(derived.notifications.iter())
            || !own.runs.iter().eq(derived.runs.iter())
        {
            return Err("the triggers are indexed wrongly".into());
        }
        let notifications = self.tables.notifications.iter();
        let notifying = notifications.filter_map(|(_, state)| Some(state.job?.0));
        let mut jobs = self.runs().map(|(_, job)| job).chain(notifying);
        if !jobs.all(is_unfinished) {
            return Err("a trigger waits for a job that has ended".into());
        }
        Ok(())
    }
}
