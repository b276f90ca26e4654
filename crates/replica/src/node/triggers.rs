//! The task with which the leader submits scheduled jobs, notifications and the steps of workflows
//! (S199, S203, S207).
//!
//! It keeps no state. Each round reads the records that are due and proposes a command for each, which
//! `apply` accepts only if the record is unchanged. An unknown outcome or a failover therefore needs no
//! recovery: the next round, on whichever node leads, reads what is left.

use std::time::Duration;

use fermata_pool::Pool;
use fermata_pool::command::Command;
use fermata_pool::outcome::Outcome;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{Firing, Notification};
use fermata_pool::workflow::{StepId, StepLaunch};

use super::replica::Replica;
use super::schedules::add_due_times;
use crate::model::status::Leadership;
use crate::platform::time::from_us;

/// How soon the task notices an edit, a new case or a step of the clock.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a round in which nothing was applied.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// One round is in flight at a time, so these bound the task's share of an entry.
const FIRINGS_PER_ROUND_MAX: usize = 200;
const NOTIFICATIONS_PER_ROUND_MAX: usize = 10;
const STEPS_PER_ROUND_MAX: usize = 200;
/// A round takes no further step once it has merged this many bytes of params, under the state's lock.
const PARAMS_BYTES_PER_ROUND_MAX: usize = 1 << 20;
/// A round ends early once it has counted this many missed runs.
const MISSED_PER_ROUND_MAX: u64 = 100_000;
/// When a postponed schedule is tried again.
const POSTPONEMENT_S: u64 = 2;
/// When a schedule is tried again if this node cannot open its zone.
const UNKNOWN_ZONE_RETRY_S: u64 = 60;

/// Supplies the parts of a job that belong to the API.
#[derive(Clone, Copy, Debug)]
pub struct JobTemplates {
    /// Draws the ID of a job.
    pub new_id: fn() -> Box<str>,
    /// Describes the unreported cases of an event in the params of its next job.
    pub notification_params: fn(&Pool, &str) -> Option<Box<[u8]>>,
    /// Merges the params of a step's event, workflow and node.
    pub step_params: fn(&Pool, StepId) -> Option<Box<[u8]>>,
}

/// What the task needs to know of a schedule, so that it can search without the state's lock.
struct DueSchedule {
    firing: Firing,
    expressions: Vec<Box<str>>,
    time_zone: Option<Box<str>>,
    /// Firing now could skip the run because of a job that ended during an outage.
    is_postponed: bool,
}

impl DueSchedule {
    fn read(pool: &Pool, event: &str, now: Instant) -> Option<DueSchedule> {
        let (triggers, mut firing) = (pool.event_triggers(event), Firing::default());
        firing.event = event.into();
        firing.revision = pool.event(event)?.revision;
        firing.watermark = pool.schedule_state(event)?.watermark;
        Some(DueSchedule {
            firing,
            expressions: triggers.schedule.to_vec(),
            time_zone: triggers.time_zone.map(Box::from),
            is_postponed: pool.awaits_result_of_run(event, now),
        })
    }
}

/// The event and watermark of a firing.
fn fired_event(command: &Command) -> Option<(Box<str>, Instant)> {
    match command {
        Command::Fire(firing) => Some((firing.event.clone(), firing.watermark)),
        _ => None,
    }
}

impl Replica {
    /// Submits the jobs that are due whenever this node leads. Runs until it is dropped or the node stops.
    #[doc(hidden)]
    pub async fn submit_triggered_jobs(self, templates: JobTemplates) {
        let mut leadership = self.leadership();
        let leads = |it: &Leadership| matches!(it, Leadership::Leader { .. });
        while leadership.wait_for(leads).await.is_ok() {
            let now = self.now();
            let mut commands = self.firings(now, templates).await;
            commands.extend(self.notifications(now, templates));
            commands.extend(self.steps(templates));
            if commands.is_empty() {
                let step_due = self.inner.core.state.steps_due.notified();
                let _ = tokio::time::timeout(self.time_until_due(), step_due).await;
                continue;
            }
            let fired = Vec::from_iter(commands.iter().filter_map(fired_event));
            let proposed = self.propose_all(commands).await;
            self.log_runs_not_run(&fired);
            let is_applied = |outcome: &Outcome| !matches!(outcome, Outcome::Refused(_));
            if !proposed.is_ok_and(|proposed| proposed.outcomes.iter().any(is_applied)) {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Logs one line for each event whose firing left a record.
    fn log_runs_not_run(&self, fired: &[(Box<str>, Instant)]) {
        let cases = self.read(|pool| {
            Vec::from_iter(fired.iter().filter_map(|(event, watermark)| {
                let case = pool.schedule_state(event)?.not_run.last()?;
                Some((
                    case.clone(),
                    case.scheduled_at.filter(|due| due > watermark)?,
                ))
            }))
        });
        for (case, due) in cases {
            let (event, result) = (&*case.event, case.cause.kind());
            tracing::warn!(event, %due, result, "a scheduled run did not happen");
        }
    }

    fn time_until_due(&self) -> Duration {
        let next = self.read(|pool| {
            let firsts = [
                pool.schedules_by_time().next(),
                pool.notifications_by_time().next(),
            ];
            firsts.into_iter().flatten().map(|(at, _)| at).min()
        });
        next.map_or(POLL_INTERVAL, |at| {
            from_us(at.since_us(self.now())).min(POLL_INTERVAL)
        })
    }

    async fn firings(&self, now: Instant, templates: JobTemplates) -> Vec<Command> {
        let schedules = self.read(|pool| {
            let due = pool.schedules_by_time().take_while(|(at, _)| *at <= now);
            let due = due.take(FIRINGS_PER_ROUND_MAX);
            Vec::from_iter(due.filter_map(|(_, event)| DueSchedule::read(pool, event, now)))
        });
        let (mut commands, mut missed) = (Vec::new(), 0);
        for due in schedules {
            let mut firing = due.firing;
            match self.schedule(&due.expressions, due.time_zone.as_deref()) {
                _ if due.is_postponed => firing.next = Some(now.plus_s(POSTPONEMENT_S)),
                Ok(schedule) => add_due_times(&mut firing, &schedule, now),
                Err(error) => {
                    tracing::error!(event = &*firing.event, %error, "cannot run a schedule");
                    firing.next = Some(now.plus_s(UNKNOWN_ZONE_RETRY_S));
                }
            }
            firing.job = (!self.are_disks_full()).then(templates.new_id);
            missed += firing.earlier;
            commands.push(Command::Fire(Box::new(firing)));
            if missed >= MISSED_PER_ROUND_MAX {
                break;
            }
            // A search after a long outage takes milliseconds, and requests share this thread.
            tokio::task::yield_now().await;
        }
        commands
    }

    /// They wait while the disks are too full for new jobs.
    fn steps(&self, templates: JobTemplates) -> Vec<Command> {
        if self.are_disks_full() {
            return Vec::new();
        }
        self.read(|pool| {
            let (mut commands, mut bytes) = (Vec::new(), 0);
            for step in pool.due_steps().take(STEPS_PER_ROUND_MAX) {
                let mut launch = StepLaunch::default();
                (launch.step, launch.job) = (step, (templates.new_id)());
                launch.params = (templates.step_params)(pool, step);
                bytes += launch.params.as_ref().map_or(0, |params| params.len());
                commands.push(Command::Step(Box::new(launch)));
                if bytes >= PARAMS_BYTES_PER_ROUND_MAX {
                    break;
                }
            }
            commands
        })
    }

    /// They are submitted even while the disks are too full for other work, which is when they matter.
    fn notifications(&self, now: Instant, templates: JobTemplates) -> Vec<Command> {
        self.read(|pool| {
            let due = pool
                .notifications_by_time()
                .take_while(|(at, _)| *at <= now);
            let commands = due
                .take(NOTIFICATIONS_PER_ROUND_MAX)
                .filter_map(|(_, event)| {
                    let mut notification = Notification::default();
                    notification.event = event.into();
                    notification.last = pool.notification_state(event)?.last;
                    notification.job = (templates.new_id)();
                    notification.params = (templates.notification_params)(pool, event);
                    Some(Command::Notify(Box::new(notification)))
                });
            commands.collect()
        })
    }
}
