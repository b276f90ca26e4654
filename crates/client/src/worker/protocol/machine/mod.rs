//! The worker protocol as a state machine without I/O. [`super::worker_loop`] is its driver.
//!
//! Each `on_` method is an event. After any number of them, and at `wake_at`, the driver calls `tick` and
//! performs the `orders`. The transcripts in `clients/tests` specify it for all clients, whose word for
//! an executor is handler. [`super::ledger`] has an attempt's states.
//!
//! ```text
//! working ──► draining: jobs finish ──► stopping: handlers are told ──► Finish
//!                 └───────────────────────────┴──► a handler goes on: Kill, or else Exit
//! ```

mod deadlines;
mod responses;
mod run_ahead;
#[cfg(test)]
mod transcripts;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use fermata_api::bounds::FAILED_DESCRIPTION_BYTES_MAX;
use fermata_api::servers::{AttemptRef, CompletedAttempt};

use super::lease::{Lease, Margin};
use super::ledger::{Ledger, State};
use super::orders::{Failure, Finish, Order, Outcome, StopReason, Topic};
use super::polls::{Polls, Status, Timeouts};
use super::recent_starts::RecentStarts;
use super::{NEVER, Time};
use crate::worker::shutdown::REPORT_TIME_MAX;

/// How long after a failure that a child process may have caused the worker's own signal may come.
const CHILD_WINDOW: Duration = Duration::from_secs(1);

pub(super) struct Settings {
    /// Those that have a handler. If there is none, the worker takes any.
    pub(super) events: BTreeSet<String>,
    pub(super) grace: Duration,
    pub(super) drain_timeout: Duration,
    pub(super) requeue: bool,
    /// For how long after their start the results of jobs that began together wait to share a commit.
    pub(super) linger: Duration,
    /// Whether a handler can be ended without ending the process.
    pub(super) can_kill: bool,
    /// When handlers are told that the lease is ending.
    pub(super) stop_margin: Margin,
    /// When they may no longer run.
    pub(super) exit_margin: Margin,
    pub(super) timeouts: Timeouts,
}

/// What the handlers can take now. A width counts the jobs that are on their way to a handler.
#[derive(Clone, Copy)]
struct Room {
    /// The width up to which offers are confirmed.
    offers: usize,
    /// The width up to which completions ask for the next job.
    next_jobs: usize,
    is_busy: bool,
    /// Whether it is about to be known, so that results should wait for it.
    is_probing: bool,
    /// For how long no handler has been able to run, if the worker is busy for that reason.
    blocked: Duration,
}

impl Room {
    const UNLIMITED: Self = Self {
        offers: usize::MAX,
        next_jobs: usize::MAX,
        is_busy: false,
        is_probing: false,
        blocked: Duration::ZERO,
    };
}

/// How a handler has returned.
#[derive(Default)]
pub(super) struct Ended {
    pub(super) completion: CompletedAttempt,
    pub(super) result_bytes: usize,
    /// Whether the handler has noticed a stop.
    pub(super) is_interrupted: bool,
    /// Whether its error is one that a retry would not fix.
    pub(super) is_permanent: bool,
    /// Whether the end of a child process may have caused its failure.
    pub(super) suspects_child: bool,
    /// Whether it was stopped before it was called.
    pub(super) is_uncalled: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    Working,
    Draining,
    Stopping,
}

pub(super) struct Machine {
    /// The driver removes those that it performs.
    pub(super) orders: Vec<Order>,
    pub(super) wake_at: Time,
    pub(super) phase: Phase,
    settings: Settings,
    ledger: Ledger,
    polls: Polls,
    recent_starts: RecentStarts,
    room: Room,
    /// How many handlers may run at once, or 0 unless the cluster lets it run ahead.
    places: usize,
    /// Of the handlers that must return.
    grace_ends: BTreeMap<AttemptRef, Time>,
    /// Those of the last start that still run.
    last_started: BTreeSet<AttemptRef>,
    linger_ends: Time,
    drain_ends: Time,
    uploads_end: Time,
    reports_end: Time,
    is_shutting_down: bool,
    is_on_standby: bool,
    is_rejected: bool,
    failure: Option<Failure>,
    not_requeued: usize,
}

impl Machine {
    pub(super) fn new(settings: Settings) -> Self {
        let lease = Lease::new(settings.stop_margin, settings.exit_margin);
        Self {
            orders: Vec::new(),
            wake_at: NEVER,
            phase: Phase::Working,
            ledger: Ledger::default(),
            polls: Polls::new(lease, settings.timeouts, settings.requeue),
            settings,
            recent_starts: RecentStarts::default(),
            room: Room::UNLIMITED,
            places: 0,
            grace_ends: BTreeMap::new(),
            last_started: BTreeSet::new(),
            linger_ends: Time::ZERO,
            drain_ends: NEVER,
            uploads_end: NEVER,
            reports_end: NEVER,
            is_shutting_down: false,
            is_on_standby: false,
            is_rejected: false,
            failure: None,
            not_requeued: 0,
        }
    }

    pub(super) fn lease(&self) -> &Lease {
        &self.polls.lease
    }

    /// `jitter` scales a pause that begins now.
    pub(super) fn tick(&mut self, time: Time, jitter: f64) {
        self.enforce_deadlines(time);
        if self.must_exit(time) {
            return;
        }
        let withheld_until = self.ledger.release_withheld(time);
        self.wake_at = self.next_deadline(time).min(withheld_until);
        if self.room.is_busy {
            self.ledger.drop_offers();
        } else {
            self.ledger.admit(self.room.offers);
        }
        self.begin_held(time);
        self.wake_at = self.wake_at.min(self.ledger.held_until());
        self.polls.status = self.status();
        let has_given_up = self.is_rejected || time >= self.reports_end;
        let is_done =
            self.ledger.is_empty() || (has_given_up && self.ledger.count(State::Running) == 0);
        if self.phase != Phase::Working && is_done {
            self.finish();
        } else if !self.is_rejected {
            self.send_polls(time, jitter);
        }
    }

    fn send_polls(&mut self, time: Time, jitter: f64) {
        let (ledger, polls) = (&mut self.ledger, &mut self.polls);
        // It counts from the tick after a start, because starting handlers takes much of that time.
        self.linger_ends = self.linger_ends.min(time + self.settings.linger);
        let is_awaited = !self.last_started.is_empty() || self.room.is_probing;
        let has_only_results = ledger.count(State::Ended) > 0 && ledger.declining.is_empty();
        let lingers = is_awaited && has_only_results;
        let report_at = (ledger.report_by()).max(if lingers {
            self.linger_ends
        } else {
            Time::ZERO
        });
        let can_begin = polls.status == Status::Open && time < polls.lease.usable_until;
        polls.runs_ahead = can_begin && self.places > 0;
        // The held jobs are next.
        let takes_next = can_begin && ledger.count(State::Held) == 0;
        let next_jobs = if takes_next { self.room.next_jobs } else { 0 };
        if self.room.is_probing {
            polls.postpone_long_poll();
        }
        let may_report = time >= report_at;
        let poll_at = polls.send(
            time,
            may_report,
            next_jobs,
            jitter,
            ledger,
            &mut self.orders,
        );
        self.wake_at = self.wake_at.min(poll_at);
        if !may_report {
            self.wake_at = self.wake_at.min(report_at);
        }
    }

    fn status(&self) -> Status {
        match self.phase {
            Phase::Working if self.room.is_busy => Status::Busy,
            Phase::Working => Status::Open,
            // The cluster blames a loss during a drain on the deploy, and would not run those jobs apart.
            _ if !self.ledger.abandoned.is_empty() => Status::Busy,
            _ => Status::Draining,
        }
    }

    fn finish(&mut self) {
        let outcome = if self.is_rejected {
            Outcome::Rejected
        } else if self.is_on_standby {
            Outcome::Standby
        } else {
            Outcome::Leave
        };
        let begun = self.ledger.begun();
        self.orders.push(Order::Finish(Finish {
            outcome,
            unreported: begun.len(),
            awaiting_requeue: begun.iter().filter(|it| self.awaits_requeue(it)).count(),
            // The cluster refunds the attempts that came confirmed and that these omit.
            holds: self.ledger.abandoned.is_empty().then_some(begun),
            failure: self.failure.clone(),
            not_requeued: self.not_requeued,
        }));
    }
}

/// Events of the application.
impl Machine {
    /// With a `failure`, the worker ends with that error.
    pub(super) fn on_drain(&mut self, time: Time, failure: Option<Failure>) {
        self.failure = self.failure.take().or(failure);
        if self.phase == Phase::Working {
            self.phase = Phase::Draining;
            self.drain_ends = time.saturating_add(self.settings.drain_timeout);
            self.ledger.drop_offers();
            // The cluster requeues those that a draining worker does not list.
            self.ledger.drop_all(State::Held);
            self.ledger.drop_all(State::Returned);
            self.polls.report.end_pause();
        }
    }

    /// Drains because the process is to end. Its children may have got the same signal.
    pub(super) fn on_shut_down(&mut self, time: Time) {
        self.is_shutting_down = true;
        self.on_drain(time, None);
        for key in self.ledger.list(State::Withheld) {
            self.interrupt(&key);
        }
    }

    pub(super) fn on_stop(&mut self, time: Time, why: &dyn Display) {
        self.on_stop_within(time, why, self.settings.grace, REPORT_TIME_MAX);
    }

    /// Handlers get `grace`, and their reports some more time. A repeat can only shorten those.
    pub(super) fn on_stop_within(
        &mut self,
        time: Time,
        why: &dyn Display,
        grace: Duration,
        report: Duration,
    ) {
        self.on_drain(time, None);
        let running = self.ledger.list(State::Running);
        if self.phase != Phase::Stopping && !running.is_empty() {
            let message = format!("stopping running jobs ({}): {why}", running.len());
            self.orders.push(Order::Warn(Topic::Stopping, message));
        }
        let ends = time.saturating_add(grace);
        (self.phase, self.drain_ends) = (Phase::Stopping, NEVER);
        self.uploads_end = self.uploads_end.min(ends);
        self.reports_end = self.reports_end.min(ends.saturating_add(report));
        for key in &running {
            self.require_stop(key, StopReason::Shutdown, ends);
        }
    }
}

/// Events of the handlers.
impl Machine {
    /// The leader lacks the progress of some job.
    pub(super) fn on_progress(&mut self) {
        self.polls.has_new_progress = true;
    }

    pub(super) fn on_declined(&mut self, key: &AttemptRef) {
        if self.ledger.state(key) == Some(State::Running) {
            self.ledger.declining.insert(key.clone());
        }
    }

    pub(super) fn on_ended(&mut self, time: Time, key: &AttemptRef, mut ended: Ended) {
        self.end_run(key);
        self.note_end(time, key, &mut ended.completion);
        let Some(entry) = self.ledger.get_mut(key) else {
            return;
        };
        (entry.completion, entry.result_bytes) = (ended.completion, ended.result_bytes);
        let completion = &mut entry.completion;
        let has_decided = completion.retry.is_some() || completion.throttled.is_some();
        if ended.is_permanent && !ended.is_interrupted && !has_decided {
            (entry.is_permanent, completion.retry) = (true, Some(false));
        }
        // A handler can notice the end of the lease before it is told.
        let is_own_stop = matches!(
            entry.stops.first(),
            None | Some(StopReason::Shutdown | StopReason::Lease)
        );
        let was_signalled = ended.suspects_child && self.is_shutting_down;
        if entry.stops.contains(&StopReason::Stale) {
            self.ledger.move_to(key, State::Ended);
            self.forget(key);
        } else if ended.is_uncalled && self.places > 0 && entry.stops == [StopReason::TimeLimit] {
            // Other handlers have used up its time.
            self.ledger.move_to(key, State::Returned);
            self.orders.push(Order::Forget(key.clone()));
        } else if is_own_stop && (ended.is_interrupted || was_signalled) {
            self.interrupt(key);
        } else if is_own_stop && ended.suspects_child {
            entry.withheld_until = time + CHILD_WINDOW;
            self.ledger.move_to(key, State::Withheld);
        } else if completion.children.is_some() {
            self.ledger.move_to(key, State::Uploading);
            self.orders.push(Order::Upload(key.clone()));
        } else {
            self.ledger.move_to(key, State::Ended);
        }
    }

    pub(super) fn on_uploaded(&mut self, key: &AttemptRef, has_failed: bool) {
        match self.ledger.state(key) {
            Some(State::Uploading) if has_failed => self.fail_upload(key, 1),
            Some(State::Uploading) => self.ledger.move_to(key, State::Ended),
            _ => {}
        }
    }
}

/// Changes of one attempt.
impl Machine {
    fn end_run(&mut self, key: &AttemptRef) {
        self.last_started.remove(key);
        self.grace_ends.remove(key);
    }

    /// An attempt that runs stays until its handler returns.
    fn forget(&mut self, key: &AttemptRef) {
        if let Some(state) = self.ledger.state(key)
            && state != State::Running
        {
            self.ledger.remove(key);
            if state.has_begun() {
                self.orders.push(Order::Forget(key.clone()));
            }
        }
        self.polls.note_forgotten(key);
    }

    fn require_stop(&mut self, key: &AttemptRef, reason: StopReason, grace_ends: Time) {
        let ends = self.grace_ends.entry(key.clone()).or_insert(NEVER);
        *ends = grace_ends.min(*ends);
        self.tell(key, reason);
    }

    fn tell(&mut self, key: &AttemptRef, reason: StopReason) {
        if let Some(entry) = self.ledger.get_mut(key)
            && !entry.stops.contains(&reason)
        {
            entry.stops.push(reason);
            self.orders.push(Order::Stop(key.clone(), reason));
        }
    }

    fn interrupt(&mut self, key: &AttemptRef) {
        self.ledger.move_to(key, State::Ended);
        if let Some(entry) = self.ledger.get_mut(key) {
            entry.completion.retry.take_if(|_| entry.is_permanent);
            entry.completion.requeue = self.settings.requeue;
        }
        if !self.settings.requeue {
            self.note_not_requeued();
        }
    }

    fn note_not_requeued(&mut self) {
        // What an earlier outage has interrupted says nothing about the drain.
        self.not_requeued += usize::from(self.phase != Phase::Working);
    }

    fn fail_upload(&mut self, key: &AttemptRef, code: i32) {
        if let Some(entry) = self.ledger.get_mut(key) {
            let completion = &mut entry.completion;
            (completion.code, completion.finished) = (code, false);
            (completion.value, completion.value_error) = (None, None);
            completion.children = None;
            entry.result_bytes = FAILED_DESCRIPTION_BYTES_MAX;
        }
        self.ledger.move_to(key, State::Ended);
        self.orders.push(Order::FailUpload(key.clone(), code));
    }
}
