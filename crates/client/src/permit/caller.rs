//! The channels between a permit's driver and its caller, in each phase.

use std::future::pending;
use std::time::Duration;

use fermata_api::jobs::{CompletionReport, Job};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use tracing::warn;

use super::{AcquireError, Permit, PermitStop};
use crate::error::ClientError;
use crate::notify;
use crate::transport::Client;

/// How long a withdrawal may delay the caller's error. It then continues in the background.
const WITHDRAWAL_WAIT: Duration = Duration::from_secs(2);
/// The same for a caller whose time is up, and whose nodes may not respond.
const LATE_WITHDRAWAL_WAIT: Duration = Duration::from_millis(250);

type Grant = oneshot::Sender<Result<Permit, AcquireError>>;
type CompletionReply = oneshot::Sender<Result<Completed, ClientError>>;

/// What the caller is doing.
pub(super) enum Caller {
    Waiting(Waiter),
    /// It gets its error once the job is withdrawn, or at the deadline.
    Leaving {
        grant: Grant,
        error: AcquireError,
        deadline: Instant,
    },
    Holding(Holder),
    Finishing {
        /// `None` once it has been sent.
        report: Option<Box<CompletionReport>>,
        is_throttled: bool,
        reply: Option<CompletionReply>,
    },
    Gone,
}

pub(super) struct Waiter {
    grant: Grant,
    given_up: oneshot::Receiver<()>,
    pub(super) since: Instant,
    pub(super) deadline: Option<Instant>,
}

pub(super) struct Holder {
    released: oneshot::Receiver<Release>,
    stop: watch::Sender<Option<PermitStop>>,
    lease_ends: watch::Sender<Instant>,
}

/// The result of a permit's work.
#[derive(Debug)]
pub(super) struct Release {
    pub(super) report: Box<CompletionReport>,
    /// Whether the caller wants the next attempt after a throttle.
    pub(super) may_requeue: bool,
    pub(super) reply: Option<CompletionReply>,
}

#[derive(Debug)]
pub(super) struct Completed {
    pub(super) job: Box<Job>,
    /// The wait for the next attempt, if the job was requeued.
    pub(super) next: Option<PendingPermit>,
}

/// The caller's end of a wait. Dropping it withdraws the job.
#[derive(Debug)]
pub(super) struct PendingPermit {
    granted: oneshot::Receiver<Result<Permit, AcquireError>>,
    give_up: oneshot::Sender<()>,
}

impl PendingPermit {
    pub(super) async fn wait(
        mut self,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, AcquireError> {
        let got = tokio::select! {
            got = &mut self.granted => got,
            () = given_up => {
                // A permit that was just granted is still returned.
                let _ = self.give_up.send(());
                self.granted.await
            }
        };
        let mut permit = got.unwrap_or(Err(AcquireError::ShutDown))?;
        permit.is_delivered = true;
        Ok(permit)
    }
}

impl Caller {
    pub(super) fn waiting(wait: Option<Duration>) -> (Self, PendingPermit) {
        let (grant, granted) = oneshot::channel();
        let (give_up, given_up) = oneshot::channel();
        let since = Instant::now();
        let waiter = Waiter {
            grant,
            given_up,
            since,
            // A wait that overflows the clock is unlimited.
            deadline: wait.and_then(|wait| since.checked_add(wait)),
        };
        (Self::Waiting(waiter), PendingPermit { granted, give_up })
    }

    /// Resolves when the caller is done, with the result of its work if that has begun. Cancel safe.
    pub(super) async fn released(&mut self) -> Option<Release> {
        match self {
            Self::Waiting(waiter) => {
                let _ = (&mut waiter.given_up).await;
                None
            }
            Self::Holding(holder) => (&mut holder.released).await.ok(),
            _ => pending().await,
        }
    }

    /// The next time at which the caller must be told something, whatever the cluster does.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Waiting(waiter) => waiter.deadline,
            Self::Leaving { deadline, .. } => Some(*deadline),
            Self::Holding(holder) if *holder.stop.borrow() < Some(PermitStop::Lost) => {
                Some(*holder.lease_ends.borrow())
            }
            _ => None,
        }
    }

    pub(super) fn grant(&mut self, client: Client, job: Job, lease_ends: Instant) {
        let Self::Waiting(waiter) = self.take() else {
            return;
        };
        let (release, released) = oneshot::channel();
        let (stop, lease_ends) = (watch::Sender::new(None), watch::Sender::new(lease_ends));
        let permit = Permit {
            client,
            job,
            lease_ends: lease_ends.subscribe(),
            stop: stop.subscribe(),
            is_delivered: false,
            release: Some(release),
        };
        // If the caller is gone, the permit is dropped and thereby released.
        let _ = waiter.grant.send(Ok(permit));
        *self = Self::Holding(Holder {
            released,
            stop,
            lease_ends,
        });
    }

    pub(super) fn extend_lease(&self, ends: Instant) {
        if let Self::Holding(holder) = self {
            notify::raise(&holder.lease_ends, ends);
        }
    }

    pub(super) fn stop(&self, stop: PermitStop) {
        if let Self::Holding(holder) = self {
            let has_expired = Instant::now() >= *holder.lease_ends.borrow();
            let stop = if has_expired { PermitStop::Lost } else { stop };
            notify::raise(&holder.stop, Some(stop));
        }
    }

    /// Ends a wait with an error, which [`Self::dismiss`] delivers.
    pub(super) fn leave(&mut self, error: AcquireError) {
        let Self::Waiting(Waiter { grant, .. }) = self.take() else {
            return;
        };
        let wait = match error {
            AcquireError::TimedOut { .. } | AcquireError::Unreachable { .. } => {
                LATE_WITHDRAWAL_WAIT
            }
            _ => WITHDRAWAL_WAIT,
        };
        let deadline = Instant::now() + wait;
        *self = Self::Leaving {
            grant,
            error,
            deadline,
        };
    }

    /// Gives a caller that is leaving its error. `withdrawn` is the job as it was last seen.
    pub(super) fn dismiss(&mut self, withdrawn: Option<Box<Job>>) {
        if let Self::Leaving { grant, error, .. } = self.take() {
            let error = match (error, withdrawn) {
                // A job that was cancelled while it had a slot ends only with the withdrawal.
                (AcquireError::Ended(_), Some(job)) => AcquireError::Ended(job),
                (error, _) => error,
            };
            // The caller may be gone.
            let _ = grant.send(Err(error));
        }
    }

    /// Gives a caller that is finishing the result of its completion.
    pub(super) fn reply(&mut self, id: &str, result: Result<Completed, ClientError>) {
        let undelivered = match self.take() {
            Self::Finishing {
                reply: Some(reply), ..
            } => reply.send(result).err(),
            _ => Some(result),
        };
        if let Some(Err(error)) = undelivered {
            warn!(%error, job = id, "cannot report the permit's completion");
        }
    }

    fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Gone)
    }
}
