//! The task with which the leader submits scheduled jobs, notifications, the steps of workflows and children
//! (S199, S203, S207, S241).
//!
//! It keeps no state. Each round reads the records that are due and proposes a command for each, which
//! `apply` accepts only if the record is unchanged. An unknown outcome or a failover therefore needs no
//! recovery: the next round, on whichever node leads, reads what is left.

mod children;
mod due_times;

use std::time::Duration;

use fermata_pool::ClusterState;
use fermata_pool::command::Command;
use fermata_pool::outcome::Outcome;
use fermata_pool::time::Instant;
use fermata_pool::triggers::{Firing, Notification};
use fermata_pool::workflow::StepRequest;

use fermata_replica::{Leadership, Replica};

use self::due_times::add_due_times;
use crate::convert::schedules;
use crate::convert::triggers::notification_params;
use crate::convert::workflows::step_params;
use crate::idempotency::job_id;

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
/// When a schedule is tried again if this node cannot open its zone.
const UNKNOWN_ZONE_RETRY_S: u64 = 60;

/// What the task needs to know of a schedule, so that it can search without the state's lock.
struct DueSchedule {
    firing: Firing,
    expressions: Vec<Box<str>>,
    time_zone: Option<Box<str>>,
}

impl DueSchedule {
    fn read(state: &ClusterState, event: &str) -> Option<DueSchedule> {
        let (triggers, mut firing) = (state.event_triggers(event), Firing::default());
        firing.event = event.into();
        firing.revision = state.event(event)?.revision;
        firing.watermark = state.schedule_state(event)?.watermark;
        Some(DueSchedule {
            firing,
            expressions: triggers.schedule.to_vec(),
            time_zone: triggers.time_zone.map(Box::from),
        })
    }
}

fn fired_event(command: &Command) -> Option<Box<str>> {
    match command {
        Command::Fire(firing) => Some(firing.event.clone()),
        _ => None,
    }
}

/// Submits the jobs that are due whenever this node leads. Runs until it is dropped or the node stops.
pub async fn submit_triggered_jobs(replica: Replica) {
    // Children have rounds of their own, so that a large fan-out delays no schedule or step.
    tokio::select! {
        biased;
        () = submit_due_jobs(&replica) => {}
        () = children::submit_children(&replica) => {}
    }
}

fn leads(leadership: &Leadership) -> bool {
    matches!(leadership, Leadership::Leader { .. })
}

async fn submit_due_jobs(replica: &Replica) {
    let mut leadership = replica.leadership();
    while leadership.wait_for(leads).await.is_ok() {
        let now = replica.now();
        let mut commands = firings(replica, now).await;
        commands.extend(notifications(replica, now));
        commands.extend(steps(replica, now));
        if commands.is_empty() {
            let wait = time_until_due(replica, now);
            let _ = tokio::time::timeout(wait, replica.step_due()).await;
            continue;
        }
        let fired = Vec::from_iter(commands.iter().filter_map(fired_event));
        let proposed = replica.propose_all(commands).await;
        log_runs_not_run(replica, &fired, now);
        let is_applied = |outcome: &Outcome| !matches!(outcome, Outcome::Refused(_));
        if !proposed.is_ok_and(|proposed| proposed.outcomes.iter().any(is_applied)) {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Logs one line for each event whose firing left a record.
fn log_runs_not_run(replica: &Replica, fired: &[Box<str>], since: Instant) {
    let cases = replica.read(|state| {
        Vec::from_iter(fired.iter().filter_map(|event| {
            let case = state.schedule_state(event)?.not_run.last();
            let case = case.filter(|case| case.at >= since)?;
            Some((case.clone(), case.scheduled_at?))
        }))
    });
    for (case, due) in cases {
        let (event, result) = (&*case.event, case.cause.kind());
        tracing::warn!(event, %due, result, "a scheduled run did not happen");
    }
}

/// What was due at the `last_round` and is still there was postponed.
fn time_until_due(replica: &Replica, last_round: Instant) -> Duration {
    let next = replica.read(|state| {
        let firsts = [
            state.schedules_by_time().next(),
            state.notifications_by_time().next(),
        ];
        firsts.into_iter().flatten().map(|(at, _)| at).min()
    });
    match next {
        None => POLL_INTERVAL,
        Some(at) if at <= last_round => RETRY_DELAY,
        Some(at) => {
            let left_us = at.since_us(replica.now()).max(0);
            Duration::from_micros(left_us.unsigned_abs()).min(POLL_INTERVAL)
        }
    }
}

async fn firings(replica: &Replica, now: Instant) -> Vec<Command> {
    let due_schedules = replica.read(|state| {
        let due = state.schedules_by_time().take_while(|(at, _)| *at <= now);
        // Firing now could skip the run because of a job that ended during an outage.
        let due = due.filter(|(_, event)| !state.awaits_result_of_run(event, now));
        let due = due.take(FIRINGS_PER_ROUND_MAX);
        Vec::from_iter(due.filter_map(|(_, event)| DueSchedule::read(state, event)))
    });
    let (mut commands, mut missed) = (Vec::new(), 0);
    for due in due_schedules {
        let mut firing = due.firing;
        match schedules::open(replica, &due.expressions, due.time_zone.as_deref()) {
            Ok(schedule) => add_due_times(&mut firing, &schedule, now),
            Err(error) => {
                tracing::error!(event = &*firing.event, %error, "cannot run a schedule");
                firing.next = Some(now.plus_s(UNKNOWN_ZONE_RETRY_S));
            }
        }
        firing.job = (!replica.are_disks_full()).then(|| job_id::generate_at(now));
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
fn steps(replica: &Replica, now: Instant) -> Vec<Command> {
    if replica.are_disks_full() {
        return Vec::new();
    }
    replica.read(|state| {
        let (mut commands, mut bytes) = (Vec::new(), 0);
        for step in state.due_steps().take(STEPS_PER_ROUND_MAX) {
            let mut request = StepRequest::default();
            (request.step, request.job) = (step, job_id::generate_at(now));
            request.params = step_params(state, step);
            bytes += request.params.as_ref().map_or(0, |params| params.len());
            commands.push(Command::Step(Box::new(request)));
            if bytes >= PARAMS_BYTES_PER_ROUND_MAX {
                break;
            }
        }
        commands
    })
}

/// They are submitted even while the disks are too full for other work, which is when they matter.
fn notifications(replica: &Replica, now: Instant) -> Vec<Command> {
    replica.read(|state| {
        let due = state
            .notifications_by_time()
            .take_while(|(at, _)| *at <= now);
        let commands = due
            .take(NOTIFICATIONS_PER_ROUND_MAX)
            .filter_map(|(_, event)| {
                let notification = Notification {
                    event: event.into(),
                    last: state.notification_state(event)?.last,
                    job: job_id::generate_at(now),
                    params: notification_params(replica, state, event),
                };
                Some(Command::Notify(Box::new(notification)))
            });
        commands.collect()
    })
}
