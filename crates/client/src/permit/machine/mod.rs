//! The protocol of one permit, without I/O: an event and the time go in, and orders come out.
//!
//! ```text
//! idle ──► submitting ──► queued ──► confirming ──► refreshing ──► held ──► completing ──► ended
//!            ▲   a state that is not needed is skipped    │                    │ requeue
//!            └──────────── pausing ◄─── in doubt ─────────┘      idle ◄── backing_off
//! ```
//!
//! A failure or a release leads through `withdrawing` if a job may be left. At most one request is open, and a
//! change of state cancels it, the watch and all timers. `clients/tests/transcripts/permit` has each rule.

mod ending;
mod holding;
#[cfg(test)]
mod transcripts;
mod waiting;

use std::time::Duration;

use fermata_api::problem::ErrorCode;
use tokio::time::Instant;

use super::events::{Event, JobStatus, Problem, ProblemKind, WaitCause};
use super::orders::{Loss, Order};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Idle,
    Submitting,
    Queued,
    Confirming,
    Refreshing,
    Pausing,
    Held,
    Completing,
    BackingOff,
    Withdrawing,
    Ended,
}

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub(super) lease: Duration,
    /// For how long after a renewal the work may run. It has the rest of the lease to stop.
    pub(super) usable: Duration,
    pub(super) fail_open: bool,
}

pub(super) struct PermitMachine {
    settings: Settings,
    state: State,
    /// Whether the cluster may have `job`.
    has_job: bool,
    job: OwnJob,
    wait: Wait,
    attempt: Attempt,
    is_released: bool,
}

/// The latest job.
struct OwnJob {
    may_queue: bool,
    is_accepted: bool,
    submitted_at: Instant,
    /// When the last successful submission, confirmation or heartbeat was sent.
    renewed_at: Instant,
    granted_attempt: Option<u32>,
    /// The watch's delay for a job that a limit has ended. A repeated submission gets only the cause.
    reported_delay: Option<Duration>,
}

/// The caller's latest turn.
#[derive(Default)]
struct Wait {
    deadline: Option<Instant>,
    gives_up_at: Option<Instant>,
    may_queue: bool,
    may_replace: bool,
    is_next_turn_due: bool,
    explanation: Option<WaitCause>,
    backoff: Duration,
}

/// The latest start.
#[derive(Default)]
struct Attempt {
    number: u32,
    usable_until: Option<Instant>,
    losses: Vec<Loss>,
    is_failing_open: bool,
}

impl OwnJob {
    fn new(now: Instant, may_queue: bool) -> Self {
        Self {
            may_queue,
            is_accepted: false,
            submitted_at: now,
            renewed_at: now,
            granted_attempt: None,
            reported_delay: None,
        }
    }
}

impl PermitMachine {
    pub(super) fn new(now: Instant, settings: Settings) -> Self {
        Self {
            settings,
            state: State::Idle,
            has_job: false,
            job: OwnJob::new(now, true),
            wait: Wait::default(),
            attempt: Attempt::default(),
            is_released: false,
        }
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    /// The time from which the lease counts.
    pub(super) fn renewed_at(&self) -> Instant {
        self.job.renewed_at
    }

    pub(super) fn handle(&mut self, now: Instant, event: Event) -> Vec<Order> {
        match event {
            Event::Acquire {
                deadline,
                may_queue,
                may_replace,
            } => self.acquire(now, deadline, may_queue, may_replace),
            Event::Requeue { delay } => self.requeue(now, delay),
            Event::Release { is_used } => self.release(is_used),
            Event::FailOpen => self.fail_open(),
            Event::Response { job, sent_at } => self.response(now, job, sent_at),
            Event::Error(problem) => self.error(now, problem),
            Event::Report(job) => self.report(now, job),
            Event::Explanation { cause, times_out } => self.explanation(cause, times_out),
            Event::WatchError(problem) => self.fail_with(problem),
            Event::RenewalDue => {
                let attempt = (self.state == State::Held).then_some(self.attempt.number);
                vec![Order::heartbeat(attempt)]
            }
            Event::Wake { is_watch_failing } => self.wake(now, is_watch_failing),
        }
    }

    fn response(&mut self, now: Instant, job: JobStatus, sent_at: Instant) -> Vec<Order> {
        if !matches!(self.state, State::Completing | State::Withdrawing) {
            self.job.renewed_at = sent_at;
        }
        match self.state {
            State::Completing => self.completed(now, !job.state.is_final()),
            State::Withdrawing => self.withdrawn(now),
            State::Submitting => self.submitted(now, job, sent_at),
            State::Queued => vec![Order::Renew { since: sent_at }],
            State::Confirming => self.started(now, job),
            State::Refreshing if self.is_fresh(now) && !job.cancel => self.grant(),
            State::Refreshing => self.doubt(now, false),
            _ => self.renewed(now, job),
        }
    }

    fn error(&mut self, now: Instant, problem: Problem) -> Vec<Order> {
        match self.state {
            State::Held => self.unrenewed(now, problem),
            State::Completing if problem.has_ended() => {
                // The repeat of a throttled completion finds the job requeued by the first request.
                let goes_on = match problem.job {
                    Some(job) => !job.state.is_final(),
                    None => problem.code == Some(ErrorCode::StaleAttempt),
                };
                self.completed(now, goes_on)
            }
            State::Withdrawing if problem.has_ended() => self.withdrawn(now),
            State::Completing | State::Withdrawing => self.unreported(),
            _ if problem.kind == ProblemKind::Replaced => self.fail_with(problem),
            // The watch reports an outage.
            State::Queued if problem.kind == ProblemKind::Unavailable => {
                vec![self.repeat_heartbeat(None)]
            }
            State::Queued | State::Refreshing => self.doubt(now, problem.is_forgotten()),
            State::Confirming if problem.has_ended() => self.doubt(now, problem.is_forgotten()),
            _ => self.fail_with(problem),
        }
    }

    fn wake(&mut self, now: Instant, is_watch_failing: bool) -> Vec<Order> {
        match self.state {
            State::Held => Vec::from_iter(self.expire(now)),
            State::BackingOff => self.enter(State::Idle, [Order::Ready]),
            State::Queued if !is_watch_failing => self.time_out(),
            _ => self.resubmit(),
        }
    }

    fn enter(&mut self, state: State, orders: impl Into<Vec<Order>>) -> Vec<Order> {
        self.state = state;
        orders.into()
    }
}
