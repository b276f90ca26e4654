//! From the caller's turn to the start of an attempt, or to a failure.

use std::time::Duration;

use fermata_api::jobs::{AbortReason, JobState};
use tokio::time::Instant;

use super::{OwnJob, PermitMachine, State};
use crate::permit::events::{JobStatus, Problem, ProblemKind, WaitCause};
use crate::permit::orders::{Failure, Order, Warning};
use crate::transport::request::seconds_rounded_up;

/// The least time between the submissions of a job that the watch cannot follow.
const RESUBMIT_PAUSE: Duration = Duration::from_millis(250);
/// Lets a short lease count as fresh after a slow round trip.
const FRESH_SLACK: Duration = Duration::from_millis(250);
/// A timeout may be this much late if the cluster, which counts whole seconds, then explains it.
const ROUNDING_MAX: Duration = Duration::from_millis(250);
/// How long to wait for that explanation.
const EXPLANATION_WAIT: Duration = Duration::from_secs(1);

impl PermitMachine {
    pub(super) fn acquire(
        &mut self,
        now: Instant,
        deadline: Option<Instant>,
        may_queue: bool,
        may_replace: bool,
    ) -> Vec<Order> {
        let wait = &mut self.wait;
        (wait.deadline, wait.explanation) = (deadline, None);
        (wait.may_queue, wait.may_replace) = (may_queue, may_replace);
        if self.state == State::Withdrawing {
            // The job ends before another replaces it, so that only one pays the rates.
            wait.is_next_turn_due = true;
            return Vec::new();
        }
        if !self.has_job {
            return vec![self.submit(now)];
        }
        if self.job.granted_attempt.is_some() {
            // The cluster's timeout no longer ends near the deadline.
            wait.gives_up_at = deadline;
        }
        self.resubmit()
    }

    pub(super) fn submit(&mut self, now: Instant) -> Order {
        let wait = &mut self.wait;
        (self.job, self.has_job) = (OwnJob::new(now, wait.may_queue), true);
        self.state = State::Submitting;
        let seconds_until =
            |deadline: Instant| seconds_rounded_up(deadline.saturating_duration_since(now));
        wait.gives_up_at = wait.deadline.map(|deadline| {
            let cluster_deadline = now + Duration::from_secs(seconds_until(deadline));
            let is_explained = cluster_deadline < deadline + ROUNDING_MAX;
            if is_explained {
                deadline + EXPLANATION_WAIT
            } else {
                deadline
            }
        });
        let queue_timeout_s = if wait.may_queue {
            wait.deadline.map(seconds_until)
        } else {
            Some(0)
        };
        Order::Submit { queue_timeout_s }
    }

    pub(super) fn resubmit(&mut self) -> Vec<Order> {
        self.enter(State::Submitting, [Order::Resubmit])
    }

    pub(super) fn submitted(
        &mut self,
        now: Instant,
        job: JobStatus,
        sent_at: Instant,
    ) -> Vec<Order> {
        let own = &mut self.job;
        (own.is_accepted, own.submitted_at, own.reported_delay) = (true, sent_at, None);
        self.has_job = !job.state.is_final();
        if job.state.is_final() || job.cancel {
            // This process was paused or cut off.
            let was_absent = matches!(
                job.reason,
                Some(AbortReason::LeaseExpired | AbortReason::StartTimeout)
            );
            if was_absent && self.wait.may_replace && !job.cancel {
                return vec![Order::Warn(Warning::ExpiredWaiting), self.submit(now)];
            }
            return self.fail(Order::fail(Failure::Ended));
        }
        if matches!(job.state, JobState::Starting | JobState::Active) {
            return self.follow(now, job);
        }
        if self.wait.deadline.is_some_and(|deadline| now >= deadline) {
            return self.time_out();
        }
        let (until, since) = (self.wait.gives_up_at, self.job.renewed_at);
        self.enter(
            State::Queued,
            [Order::Watch { until }, Order::Renew { since }],
        )
    }

    pub(super) fn report(&mut self, now: Instant, job: Option<JobStatus>) -> Vec<Order> {
        let Some(job) = job else {
            return self.doubt(now, true);
        };
        if !job.state.is_final() {
            return self.follow(now, job);
        }
        self.job.reported_delay = job.retry_after;
        self.resubmit()
    }

    pub(super) fn explanation(&mut self, cause: WaitCause, times_out: bool) -> Vec<Order> {
        self.wait.explanation = cause.message.is_some().then_some(cause);
        if times_out {
            self.time_out()
        } else {
            Vec::new()
        }
    }

    fn follow(&mut self, now: Instant, job: JobStatus) -> Vec<Order> {
        if job.state != JobState::Starting || job.cancel {
            return self.started(now, job);
        }
        // A start that is not confirmed is refunded.
        let attempt = job.attempt;
        self.enter(State::Confirming, [Order::Confirm { attempt }])
    }

    pub(super) fn started(&mut self, now: Instant, job: JobStatus) -> Vec<Order> {
        // A delayed report can be about the attempt that was given back.
        let was_granted = self.job.granted_attempt == Some(job.attempt);
        if job.state != JobState::Active || job.cancel || was_granted {
            return self.doubt(now, false);
        }
        self.attempt.number = job.attempt;
        if self.is_fresh(now) {
            return self.grant();
        }
        // A repeated submission would wait for a commit, and be as late again.
        self.enter(State::Refreshing, [Order::heartbeat(Some(job.attempt))])
    }

    /// Whether the work would get enough of the lease.
    pub(super) fn is_fresh(&self, now: Instant) -> bool {
        let settings = self.settings;
        now < self.job.renewed_at + settings.usable.min(settings.lease / 2 + FRESH_SLACK)
    }

    /// Repeats the submission to learn the job's state. That would create a forgotten job again.
    pub(super) fn doubt(&mut self, now: Instant, is_forgotten: bool) -> Vec<Order> {
        if is_forgotten && !self.wait.may_replace {
            self.has_job = false;
            return self.fail(Order::fail(Failure::Ended));
        }
        let until = self.job.submitted_at + RESUBMIT_PAUSE;
        if now < until {
            return self.enter(State::Pausing, [Order::Sleep { until }]);
        }
        self.resubmit()
    }

    pub(super) fn time_out(&mut self) -> Vec<Order> {
        let cause = self.wait.explanation.take().unwrap_or_default();
        self.fail(Order::Fail(Failure::Timeout, cause))
    }

    pub(super) fn fail_with(&mut self, problem: Problem) -> Vec<Order> {
        let failure = Order::fail(Failure::Error);
        match problem.kind {
            ProblemKind::Limited => {
                let cause = self.wait.explanation.take().unwrap_or(WaitCause {
                    message: None,
                    retry_after: self.job.reported_delay,
                });
                self.has_job = false;
                self.fail(Order::Fail(Failure::Error, cause))
            }
            ProblemKind::Unavailable => {
                // Waiting for the withdrawal would only delay the error.
                self.has_job = false;
                self.enter(State::Idle, [Order::Abandon, failure])
            }
            ProblemKind::Replaced => {
                self.has_job = false;
                self.fail(failure)
            }
            ProblemKind::Rejected => {
                // These responses to its first submission show that the cluster has not created the job.
                let is_clear = matches!(problem.status, Some(400 | 401 | 403 | 404 | 409));
                if is_clear && !self.job.is_accepted {
                    self.has_job = false;
                }
                self.fail(failure)
            }
        }
    }

    fn fail(&mut self, failure: Order) -> Vec<Order> {
        if self.has_job {
            return vec![self.withdraw(), failure];
        }
        self.enter(State::Idle, [failure])
    }
}
