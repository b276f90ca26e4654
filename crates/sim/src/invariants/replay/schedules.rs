//! Each due time becomes one job or one record, and each case reaches a notification (S199–S203).

use std::collections::BTreeMap;

use fermata_audit::schedules::{ScheduleHistory, ScheduledJob};
use fermata_pool::ClusterState;
use fermata_pool::attribute::{Attribute, find_attribute};
use fermata_pool::command::Command;
use fermata_pool::outcome::{JobStatus, Reason};
use fermata_pool::time::Instant;

use super::readings::Step;
use crate::commands::schedules::{ALERT, MINUTELY, RAPID};

const MINUTE_US: i64 = 60_000_000;
/// How long after a due time some leader must have fired it, if the log goes on that long.
const FIRING_DELAY_US_MAX: i64 = 15_000_000;

#[derive(Debug, Default)]
pub(super) struct Schedules {
    /// By event, when it got its schedule, and its history.
    events: BTreeMap<Box<str>, (Instant, ScheduleHistory)>,
    failures: u64,
    notifications: u64,
    /// How far setting the time has moved it back, so that the history's times keep their order.
    set_back_us: i64,
    last: Instant,
}

impl Schedules {
    pub(super) fn add(&mut self, step: &Step, cluster_state: &ClusterState) {
        self.set_back_us += self.last.since_us(step.applied.at).max(0);
        self.last = step.applied.at;
        let at_us = self.last.us() + self.set_back_us;
        for id in MINUTELY.into_iter().chain([RAPID]) {
            if let Some(state) = cluster_state.schedule_state(id) {
                let new = || (state.watermark, ScheduleHistory::default());
                let (_, history) = self.events.entry(id.into()).or_insert_with(new);
                history.not_run =
                    state.counts.missed + state.counts.skipped + state.counts.rejected;
            }
        }
        for command in &step.commands {
            if let Command::Fire(firing) = command
                && let Some((_, history)) = self.events.get_mut(RAPID)
                && *firing.event == *RAPID
            {
                history.due_us.extend(firing.due.iter().map(|at| at.us()));
            }
        }
        for moved in &step.applied.moves {
            let Some(view) = cluster_state.job(&moved.job) else {
                continue;
            };
            let attributes = cluster_state.job_attributes(view.number);
            let is_confirmed = matches!(moved.status, JobStatus::Active { .. });
            self.notifications +=
                u64::from(is_confirmed && attributes.contains(&Attribute::Notification));
            let history = (view.spec.event.as_ref()).and_then(|event| self.events.get_mut(event));
            let (Some((_, history)), Some(due)) =
                (history, find_attribute!(attributes, ScheduledAt))
            else {
                continue;
            };
            if history.jobs.iter().all(|job| *job.id != *moved.job) {
                history.jobs.push(ScheduledJob {
                    id: moved.job.to_string(),
                    due_us: due.us(),
                    submitted_us: at_us,
                    ended_us: None,
                });
            }
            // Only the next due time cancels these jobs, and it records theirs as missed (S233).
            if matches!(
                moved.status,
                JobStatus::Aborted {
                    reason: Reason::Cancelled
                }
            ) {
                history.jobs.retain(|job| *job.id != *moved.job);
            }
            let job = history.jobs.iter_mut().find(|job| *job.id == *moved.job);
            if let Some(job) = job.filter(|_| moved.status.is_final()) {
                job.ended_us = Some(at_us);
                self.failures += u64::from(moved.status != JobStatus::Complete { code: 0 });
            }
        }
    }

    /// Returns the violations at the end of a run.
    pub(super) fn check(&self, cluster_state: &ClusterState) -> Vec<String> {
        let (mut violations, mut cases) = (Vec::new(), self.failures);
        for (event, (since, history)) in &self.events {
            let mut history = history.clone();
            if **event != *RAPID {
                let watermark = cluster_state
                    .schedule_state(event)
                    .map_or(*since, |it| it.watermark);
                let until_us = watermark.us().max(self.last.us() - FIRING_DELAY_US_MAX);
                let minutes = since.us() / MINUTE_US + 1..=until_us / MINUTE_US;
                history.due_us = minutes.map(|minute| minute * MINUTE_US).collect();
            }
            cases += history.not_run;
            violations.extend(history.check().iter().map(|it| format!("{event}: {it}")));
        }
        let collected = cluster_state
            .notification_state(ALERT)
            .map_or(0, |state| state.last);
        if collected != cases {
            violations.push(format!(
                "{ALERT} has collected {collected} of {cases} cases"
            ));
        }
        violations
    }

    /// The jobs that the leader's task submitted, and the notifications that ran.
    pub(super) fn counts(&self) -> (usize, u64) {
        let minutely = MINUTELY.iter().filter_map(|id| self.events.get(*id));
        let jobs = minutely.map(|(_, history)| history.jobs.len());
        (jobs.sum(), self.notifications)
    }
}
