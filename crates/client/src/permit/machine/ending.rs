//! Completions, requeues and withdrawals.

use std::mem;
use std::time::Duration;

use tokio::time::Instant;

use super::{PermitMachine, State};
use crate::permit::orders::{Failure, Order, Warning};

impl PermitMachine {
    pub(super) fn requeue(&mut self, now: Instant, delay: Duration) -> Vec<Order> {
        self.wait.backoff = delay;
        if self.state == State::Held {
            self.complete()
        } else {
            self.back_off(now)
        }
    }

    pub(super) fn release(&mut self, is_used: bool) -> Vec<Order> {
        if mem::replace(&mut self.is_released, true) {
            return Vec::new();
        }
        match self.state {
            // A withdrawal that overtook a completion would lose its backoff.
            State::Completing | State::Withdrawing => Vec::new(),
            State::Held if is_used => self.complete(),
            _ if self.has_job => vec![self.withdraw()],
            _ => vec![self.end()],
        }
    }

    pub(super) fn fail_open(&mut self) -> Vec<Order> {
        let had_job = mem::take(&mut self.has_job) || self.state == State::Withdrawing;
        self.state = State::Idle;
        Vec::from_iter(had_job.then_some(Order::Abandon))
    }

    fn complete(&mut self) -> Vec<Order> {
        let attempt = self.attempt.number;
        self.enter(State::Completing, [Order::Complete { attempt }])
    }

    /// A throttle requeues the job, which then `goes_on` to its next attempt.
    pub(super) fn completed(&mut self, now: Instant, goes_on: bool) -> Vec<Order> {
        if self.is_released {
            return vec![if goes_on { self.withdraw() } else { self.end() }];
        }
        if !goes_on {
            // The cluster is not backing off for this refusal, or may not be.
            return self.back_off(now);
        }
        if self.job.may_queue {
            return self.enter(State::Idle, [Order::Ready]);
        }
        // Its queue timeout is 0, so the wait takes a new job.
        self.has_job = false;
        self.enter(State::Idle, [Order::Abandon, Order::Ready])
    }

    fn back_off(&mut self, now: Instant) -> Vec<Order> {
        self.has_job = false;
        let until = now + self.wait.backoff;
        self.enter(State::BackingOff, [Order::Sleep { until }])
    }

    pub(super) fn withdraw(&mut self) -> Order {
        (self.has_job, self.state) = (false, State::Withdrawing);
        Order::Withdraw
    }

    pub(super) fn withdrawn(&mut self, now: Instant) -> Vec<Order> {
        if self.is_released {
            return vec![self.end()];
        }
        if mem::take(&mut self.wait.is_next_turn_due) {
            return vec![self.submit(now)];
        }
        self.enter(State::Idle, [])
    }

    /// A completion or withdrawal has failed. Unless it is repeated, the job's lease expires.
    pub(super) fn unreported(&mut self) -> Vec<Order> {
        let (failure, warning) = (
            Order::fail(Failure::Error),
            Order::Warn(Warning::Unreleased),
        );
        if self.is_released {
            return vec![warning, self.end()];
        }
        if self.state == State::Completing {
            // The release repeats it.
            return self.enter(State::Held, [failure]);
        }
        let is_due = mem::take(&mut self.wait.is_next_turn_due);
        self.enter(State::Idle, [if is_due { failure } else { warning }])
    }

    fn end(&mut self) -> Order {
        (self.has_job, self.state) = (false, State::Ended);
        Order::End
    }
}
