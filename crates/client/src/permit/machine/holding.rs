//! The grant, its renewals and its loss.

use std::time::Duration;

use fermata_api::jobs::AbortReason;
use tokio::time::Instant;

use super::{Attempt, PermitMachine, State};
use crate::permit::events::{JobStatus, Problem, ProblemKind};
use crate::permit::orders::{Loss, Order, Warning};

const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(1);

impl PermitMachine {
    pub(super) fn grant(&mut self) -> Vec<Order> {
        let (attempt, usable_until) = (self.attempt.number, self.usable_end());
        self.job.granted_attempt = Some(attempt);
        self.attempt = Attempt {
            number: attempt,
            usable_until,
            ..Attempt::default()
        };
        let since = self.job.renewed_at;
        self.enter(
            State::Held,
            [
                Order::Grant {
                    attempt,
                    usable_until,
                },
                Order::Renew { since },
            ],
        )
    }

    pub(super) fn renewed(&mut self, now: Instant, job: JobStatus) -> Vec<Order> {
        self.attempt.is_failing_open = false;
        let mut orders = Vec::from_iter(self.expire(now));
        if job.cancel {
            orders.extend(self.lose(Loss::Cancelled));
        }
        orders.extend(self.extend(self.usable_end()));
        let since = self.job.renewed_at;
        orders.push(Order::Renew { since });
        orders
    }

    pub(super) fn unrenewed(&mut self, now: Instant, problem: Problem) -> Vec<Order> {
        if problem.kind == ProblemKind::Replaced {
            return Vec::from_iter(self.lose(Loss::Replaced));
        }
        if problem.has_ended() {
            if self.is_excused(problem) {
                return vec![Order::Warn(Warning::ExpiredInOutage)];
            }
            return Vec::from_iter(self.lose(Loss::Ended));
        }
        let mut orders = Vec::new();
        if problem.kind == ProblemKind::Unavailable && self.settings.fail_open {
            if !std::mem::replace(&mut self.attempt.is_failing_open, true) {
                orders.push(Order::Warn(Warning::FailingOpen));
            }
        } else {
            // A rejection is no outage, so the lease counts even with `fail_open`.
            orders.extend(self.extend(Some(self.job.renewed_at + self.settings.usable)));
            orders.extend(self.expire(now));
            orders.push(Order::Warn(Warning::Unrenewed));
        }
        orders.push(self.repeat_heartbeat(Some(self.attempt.number)));
        orders
    }

    pub(super) fn repeat_heartbeat(&self, attempt: Option<u32>) -> Order {
        let after = RENEWAL_PAUSE_MAX.min(self.settings.lease / 10);
        Order::Heartbeat { attempt, after }
    }

    pub(super) fn expire(&mut self, now: Instant) -> Option<Order> {
        if now < self.attempt.usable_until? {
            return None;
        }
        self.lose(Loss::Unrenewed)
    }

    /// With `fail_open`, only a response can stop the work.
    fn usable_end(&self) -> Option<Instant> {
        (!self.settings.fail_open).then(|| self.job.renewed_at + self.settings.usable)
    }

    fn extend(&mut self, usable_until: Option<Instant>) -> Option<Order> {
        let attempt = &mut self.attempt;
        if usable_until == attempt.usable_until || attempt.losses.contains(&Loss::Unrenewed) {
            return None;
        }
        attempt.usable_until = usable_until;
        Some(Order::Extend { usable_until })
    }

    /// A loss is final. Renewals go on while there is a job, because the work still uses its slot.
    fn lose(&mut self, loss: Loss) -> Option<Order> {
        if self.attempt.losses.contains(&loss) {
            return None;
        }
        self.attempt.losses.push(loss);
        Some(Order::Lose(loss))
    }

    /// Whether only an outage has ended the job, and the client fails open.
    fn is_excused(&self, problem: Problem) -> bool {
        let reason = problem.job.and_then(|job| job.reason);
        // After a long outage, the cluster may have forgotten the expired job.
        let has_expired = problem.is_forgotten() || reason == Some(AbortReason::LeaseExpired);
        let had_outage = problem.outage_at >= Some(self.job.renewed_at);
        let was_cancelled = problem.job.is_some_and(|job| job.cancel);
        self.settings.fail_open && had_outage && has_expired && !was_cancelled
    }
}
