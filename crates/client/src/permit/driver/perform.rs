//! Gives the machine an event, and performs its orders.

use std::future::ready;

use fermata_api::jobs::{Job, JobState};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::{PermitDriver, Sent};
use crate::error::ClientError;
use crate::permit::PermitStop;
use crate::permit::caller::{Caller, Completed};
use crate::permit::events::Event;
use crate::permit::machine::State;
use crate::permit::orders::{Failure, Loss, Order, Warning};
use crate::permit::requests::{Reply, Submission};

impl PermitDriver {
    /// An order may lead to another event, but only if it is the last of its list.
    pub(super) fn handle(&mut self, event: Event) {
        let state = self.machine.state();
        let orders = self.machine.handle(Instant::now(), event);
        if state != self.machine.state() {
            let request = std::mem::take(&mut self.open).request;
            if state == State::Submitting && orders.first() == Some(&Order::Withdraw) {
                // The withdrawal may have to wait for it.
                self.open.request = request;
            }
        }
        for order in orders {
            self.perform(order);
        }
    }

    fn perform(&mut self, order: Order) {
        match order {
            Order::Submit { .. } => {
                self.requests.begin_job();
                self.job = None;
                self.send(order, Instant::now());
            }
            Order::Watch { .. } if self.options.gives_up_queued => {
                if let Caller::Waiting(waiter) = &mut self.caller {
                    waiter.deadline = Some(Instant::now());
                }
            }
            Order::Resubmit
            | Order::Confirm { .. }
            | Order::Heartbeat { .. }
            | Order::Complete { .. }
            | Order::Withdraw
            | Order::Watch { .. } => self.send(order, Instant::now()),
            Order::Abandon => drop(tokio::spawn(self.requests.withdraw(None))),
            Order::Sleep { until } => self.open.wake_at = Some(until),
            Order::Renew { since } => {
                self.open.renewal_at = Some(self.requests.renewal_time(since));
                self.has_warned_of_renewal = false;
                self.caller.extend_lease(since + self.requests.lease);
            }
            Order::Grant {
                attempt,
                usable_until,
            } => {
                self.open.wake_at = usable_until;
                self.grant(attempt);
            }
            Order::Extend { usable_until } => self.open.wake_at = usable_until,
            Order::Lose(loss) => self.lose(loss),
            Order::Ready => self.wait_again(),
            Order::Fail(failure, _) => self.fail(failure),
            Order::Warn(warning) => self.warn(warning),
            Order::End => self.end(),
        }
    }

    pub(super) fn send(&mut self, order: Order, at: Instant) {
        let requests = &self.requests;
        let response = match (&order, &mut self.caller) {
            (Order::Confirm { attempt }, _) => {
                requests.confirm(*attempt, self.machine.renewed_at(), at)
            }
            (Order::Heartbeat { attempt, after }, _) => requests.heartbeat(*attempt, *after),
            (Order::Watch { .. }, _) => requests.watch(!self.outage.is_reachable()),
            (Order::Withdraw, _) => {
                requests.withdraw(self.open.request.take().map(|sent| sent.response))
            }
            (Order::Complete { .. }, Caller::Finishing { report, .. }) => {
                requests.complete(*report.take().unwrap_or_default())
            }
            _ => match self.job.take_if(|job| job.state.is_final()) {
                // A job that has ended does not change.
                Some(job) => Box::pin(ready(ended_submission(*job))),
                None => requests.submit(),
            },
        };
        let slot = match order {
            Order::Watch { .. } => &mut self.open.watch,
            _ => &mut self.open.request,
        };
        *slot = Some(Sent {
            order,
            at,
            response,
        });
    }

    fn grant(&mut self, attempt: u32) {
        if let Some(job) = &mut self.job {
            (job.state, job.attempt) = (JobState::Active, attempt);
            let lease_ends = self.machine.renewed_at() + self.requests.lease;
            self.caller
                .grant(self.requests.client.clone(), Job::clone(job), lease_ends);
        }
    }

    fn lose(&self, loss: Loss) {
        if let (Loss::Ended | Loss::Replaced, Some(problem)) = (loss, &self.error) {
            warn!(job = self.requests.id, %problem, "permit lost");
        }
        self.caller.stop(match loss {
            Loss::Cancelled => PermitStop::Cancelled,
            // The lease outlives its cluster, which leaves time to stop.
            Loss::Unrenewed | Loss::Replaced => PermitStop::Lapsing,
            Loss::Ended => PermitStop::Lost,
        });
    }

    /// Begins the wait for the next attempt, if a throttle has requeued the job.
    fn wait_again(&mut self) {
        // A delayed job waits for a retry, and no one executes those.
        let is_requeued = |job: &Job| !job.state.is_final() && job.state != JobState::Delayed;
        let Some(job) = self
            .job
            .clone()
            .filter(|job| self.error.is_none() && is_requeued(job))
        else {
            return self.handle(Event::Release { is_used: false });
        };
        let (waiting, pending) = Caller::waiting(self.options.wait);
        let next = Some(pending);
        self.caller
            .reply(&self.requests.id, Ok(Completed { job, next }));
        // Another job would restart the count of throttles.
        (self.caller, self.may_replace) = (waiting, false);
        self.acquire();
    }

    fn fail(&mut self, failure: Failure) {
        if matches!(self.caller, Caller::Finishing { .. }) {
            return self.end();
        }
        let is_orphaned = self.requests.client.is_orphaned();
        if is_orphaned && (self.may_replace || self.requests.submission == Submission::NotApplied) {
            if self.requests.submission != Submission::NotApplied {
                self.warn(Warning::ExpiredWaiting);
            }
            return self.acquire();
        }
        let error = self.error_of(failure);
        self.leave(error);
    }

    fn warn(&mut self, warning: Warning) {
        let job = self.requests.id.as_str();
        let error = self.error.as_ref().map(tracing::field::display);
        match warning {
            Warning::ExpiredWaiting => {
                warn!(job, "lease expired while waiting; relaunching the job");
            }
            // Under cron, each warning sends an email.
            Warning::Unrenewed if !self.has_warned_of_renewal => {
                self.has_warned_of_renewal = true;
                warn!(job, error, "cannot renew the lease; retrying");
            }
            _ => debug!(job, error, ?warning, "a request of the permit failed"),
        }
    }

    fn end(&mut self) {
        let job = self.job.take();
        if !matches!(self.caller, Caller::Finishing { .. }) {
            return self.caller.dismiss(job);
        }
        let completed = job.map(|job| Ok(Completed { job, next: None }));
        match self.error.take().map(Err).or(completed) {
            Some(result) => self.caller.reply(&self.requests.id, result),
            None => self.caller = Caller::Gone,
        }
    }
}

/// The result of submitting a job that has ended while it waited.
fn ended_submission(job: Job) -> Result<Reply, ClientError> {
    // A queue timeout has the reason of the limit that blocked the job (S88), as does a deadlock.
    if job.queue_timeout_s.is_some() || job.deadlock.is_some() {
        return Ok(job.launched()?.into());
    }
    Ok(job.into())
}
