//! The background task that performs the orders of a permit's state machine.
//!
//! The driver adds what [`PermitOptions`] ask for. It repeats the requests of a wait during an outage, and
//! ends a wait that has timed out or must not queue by releasing the permit, so the machine gets no deadline.

mod errors;
mod perform;

use std::future::pending;
use std::time::Duration;

use fermata_api::bounds::DURATION_S_MAX;
use fermata_api::jobs::{Job, Launch, Wait};
use fermata_api::problem::ErrorCode;
use tokio::time::{Instant, sleep_until};

use super::caller::{Caller, PendingPermit, Release};
use super::events::{Event, JobStatus, Problem, ProblemKind};
use super::machine::{PermitMachine, Settings};
use super::orders::Order;
use super::outage::Outage;
use super::requests::{PermitRequests, Reply, Request};
use super::{AcquireError, PermitOptions, PermitStop};
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::seconds_rounded_up;

/// The stop margin is at most the lease divided by this.
const STOP_SHARE: u32 = 3;

pub(super) struct PermitDriver {
    machine: PermitMachine,
    requests: PermitRequests,
    options: PermitOptions,
    caller: Caller,
    outage: Outage,
    may_replace: bool,
    /// The job as it was last seen.
    job: Option<Box<Job>>,
    /// The error of the last request, if it failed.
    error: Option<ClientError>,
    has_warned_of_renewal: bool,
    open: Open,
}

/// What a change of the machine's state cancels.
#[derive(Default)]
struct Open {
    request: Option<Sent>,
    watch: Option<Sent>,
    renewal_at: Option<Instant>,
    wake_at: Option<Instant>,
}

struct Sent {
    order: Order,
    /// When it was first sent. A repeat may not renew the lease.
    at: Instant,
    response: Request,
}

type Outcome = (Order, Instant, Result<Reply, ClientError>);

/// Waits for the response and empties the slot. Cancel safe.
async fn outcome(slot: &mut Option<Sent>) -> Outcome {
    let Some(sent) = slot else {
        return pending().await;
    };
    let result = (&mut sent.response).await;
    let outcome = (sent.order.clone(), sent.at, result);
    *slot = None;
    outcome
}

async fn sleep_until_due(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}

impl PermitDriver {
    pub(super) fn spawn(client: Client, launch: Launch, options: PermitOptions) -> PendingPermit {
        let lease_s = seconds_rounded_up(options.lease).clamp(1, DURATION_S_MAX);
        let requests = PermitRequests::new(client, launch, lease_s);
        let lease = requests.lease;
        let settings = Settings {
            lease,
            usable: lease - options.stop_margin.min(lease / STOP_SHARE),
            fail_open: false,
        };
        let (caller, pending) = Caller::waiting(options.wait);
        let driver = Self {
            machine: PermitMachine::new(Instant::now(), settings),
            may_replace: !requests.has_own_id,
            requests,
            options,
            caller,
            outage: Outage::default(),
            job: None,
            error: None,
            has_warned_of_renewal: false,
            open: Open::default(),
        };
        tokio::spawn(Box::new(driver).run());
        pending
    }

    async fn run(mut self: Box<Self>) {
        self.acquire();
        while !matches!(self.caller, Caller::Gone) || self.open.request.is_some() {
            let timers = [
                self.open.wake_at,
                self.open.renewal_at,
                self.caller.deadline(),
            ];
            tokio::select! {
                biased;
                release = self.caller.released() => self.on_release(release),
                () = sleep_until_due(timers.into_iter().flatten().min()) => self.on_timer().await,
                outcome = outcome(&mut self.open.request) => self.on_outcome(outcome),
                outcome = outcome(&mut self.open.watch) => self.on_outcome(outcome),
            }
        }
    }

    fn acquire(&mut self) {
        self.handle(Event::Acquire {
            deadline: None,
            may_queue: true,
            may_replace: self.may_replace,
        });
    }

    fn leave(&mut self, error: AcquireError) {
        self.caller.leave(error);
        self.handle(Event::Release { is_used: false });
    }

    fn on_release(&mut self, release: Option<Release>) {
        let Some(Release {
            report,
            may_requeue,
            reply,
        }) = release
        else {
            return self.leave(AcquireError::GivenUp);
        };
        let is_throttled = report.throttled.is_some();
        self.caller = Caller::Finishing {
            report: Some(report),
            is_throttled,
            reply,
        };
        self.handle(if is_throttled && may_requeue {
            // A job that the cluster does not requeue gets no successor, so it needs no local backoff.
            Event::Requeue {
                delay: Duration::ZERO,
            }
        } else {
            Event::Release { is_used: true }
        });
    }

    async fn on_timer(&mut self) {
        let now = Instant::now();
        if self.open.wake_at.take_if(|at| *at <= now).is_some() {
            self.handle(Event::Wake {
                is_watch_failing: false,
            });
        }
        if self.open.renewal_at.take_if(|at| *at <= now).is_some() {
            self.handle(Event::RenewalDue);
        }
        if self.caller.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        match self.caller {
            Caller::Waiting(_) => {
                let error = self.timeout_error().await;
                self.leave(error);
            }
            Caller::Holding(_) => self.caller.stop(PermitStop::Lost),
            _ => self.caller.dismiss(None),
        }
    }

    fn on_outcome(&mut self, (order, sent_at, result): Outcome) {
        let is_submission = matches!(order, Order::Submit { .. } | Order::Resubmit);
        if is_submission {
            self.requests.note_submission(&result);
        }
        let is_waiting = matches!(self.caller, Caller::Waiting(_));
        if is_waiting && self.requests.client.is_orphaned() {
            return self.handle(Event::Error(Problem::new(ProblemKind::Replaced)));
        }
        let error = match result {
            Ok(reply) => return self.on_reply(order, sent_at, reply),
            Err(error) => error,
        };
        if !is_waiting || matches!(order, Order::Heartbeat { .. }) {
            return self.on_error(&order, error);
        }
        if is_submission && self.requests.drops_confirm(&error) {
            self.outage.on_response();
        } else if let Some(error) = self
            .outage
            .on_error(error, self.options.gives_up_unreachable)
        {
            return self.on_error(&order, error);
        }
        self.send(order, sent_at);
    }

    fn on_reply(&mut self, order: Order, mut sent_at: Instant, reply: Reply) {
        self.error = None;
        if !matches!(order, Order::Heartbeat { .. }) {
            self.outage.on_response();
        }
        let job = match reply {
            Reply::Job(job) => {
                // The leader renews the lease of a repeated submission only if it confirms the job's starts.
                if order == Order::Resubmit && !job.confirm {
                    sent_at = self.machine.renewed_at();
                }
                JobStatus::from(&**self.job.insert(job))
            }
            Reply::Attempt(answer, at) => {
                sent_at = at;
                answer.into()
            }
            Reply::NoJob => {
                let code = Some(ErrorCode::UnknownJob);
                return self.handle(Event::Error(Problem {
                    code,
                    ..Problem::new(ProblemKind::Rejected)
                }));
            }
        };
        match order {
            Order::Watch { .. } if job.state.has_come(Wait::Start) => {
                self.handle(Event::Report(Some(job)));
            }
            Order::Watch { .. } => self.send(order, sent_at),
            _ => self.handle(Event::Response { job, sent_at }),
        }
    }

    fn on_error(&mut self, order: &Order, error: ClientError) {
        let mut problem = self.requests.problem(order, &error);
        if let Some(job) = error.job() {
            if self
                .job
                .as_ref()
                .is_none_or(|own| own.launch_number == job.launch_number)
            {
                problem.job = Some(JobStatus::from(&job));
                self.job = Some(Box::new(job));
            } else {
                // The job was forgotten, and someone else has used its ID.
                problem.code = Some(ErrorCode::UnknownJob);
            }
        }
        // The lease outlives a revoked key, which leaves time to stop.
        if error.is_denial() {
            self.caller.stop(PermitStop::Lapsing);
        }
        // The repeat of a throttled completion finds the job requeued by the first request.
        let is_own_repeat = problem.code == Some(ErrorCode::StaleAttempt)
            && matches!(
                self.caller,
                Caller::Finishing {
                    is_throttled: true,
                    ..
                }
            );
        self.error = (!is_own_repeat).then_some(error);
        self.handle(match order {
            Order::Watch { .. } if problem.is_forgotten() => Event::Report(None),
            Order::Watch { .. } => Event::WatchError(problem),
            _ => Event::Error(problem),
        });
    }
}
