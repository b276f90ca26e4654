//! Renews an acquired permit, tells its holder when to stop, and releases it.

use std::time::Duration;

use fermata_api::jobs::{AbortReason, CompletionReport, Job, JobState};
use fermata_api::problem::ErrorCode;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tracing::warn;

use super::completion::{end, withdrawn};
use super::renewal::Renewal;
use super::{AcquireError, Permit, PermitOptions, PermitStop};
use crate::error::ClientError;
use crate::notify;
use crate::transport::Client;

pub(super) type Grant = oneshot::Sender<Result<Permit, AcquireError>>;

/// Renews an acquired permit.
pub(super) struct HeldPermit {
    pub(super) client: Client,
    pub(super) job: Job,
    pub(super) renewal: Renewal,
    pub(super) options: PermitOptions,
    pub(super) lease: Duration,
    pub(super) stop_margin: Duration,
}

impl HeldPermit {
    /// Delivers the permit and renews it until it is released.
    pub(super) async fn run(self, grant: Grant) {
        let (release, released) = oneshot::channel();
        let (stop, told) = watch::channel(None);
        let permit = Permit {
            client: self.client.clone(),
            job: self.job.clone(),
            options: self.options,
            lease: self.lease,
            status: self.renewal.status(),
            stop: told,
            ending: Some(withdrawn(&self.job)),
            release: Some(release),
        };
        // If the caller is gone, the permit is dropped and thereby released.
        let _ = grant.send(Ok(permit));
        // A closed channel means that the holder reported the completion itself.
        let Ok(completed) = self.keep(released, &stop).await else {
            return;
        };
        if let Err(error) = end(&self.client, &self.job, completed).await {
            warn!(%error, job = self.job.id, "cannot report the permit's completion");
        }
    }

    async fn keep(
        &self,
        mut released: oneshot::Receiver<CompletionReport>,
        stop: &watch::Sender<Option<PermitStop>>,
    ) -> Result<CompletionReport, oneshot::error::RecvError> {
        let mut status = self.renewal.status();
        let mut renewing = std::pin::pin!(self.renewal.run(Some(self.job.attempt)));
        let mut is_denied = false;
        loop {
            let now = *status.borrow_and_update();
            if now.is_cancelled {
                notify::raise(stop, Some(PermitStop::Cancelled));
            }
            let told = *stop.borrow();
            let ends = now.sent + self.lease;
            let next = match told {
                Some(PermitStop::Lapsing) => ends,
                _ => ends - self.stop_margin,
            };
            tokio::select! {
                biased;
                completed = &mut released => return completed,
                () = sleep_until(next), if told < Some(PermitStop::Lost) => {
                    let is_over = Instant::now() >= ends;
                    let why = if is_over { PermitStop::Lost } else { PermitStop::Lapsing };
                    notify::raise(stop, Some(why));
                }
                problem = &mut renewing, if !is_denied && told < Some(PermitStop::Lost) => {
                    // The holder's own completion may still be in flight.
                    if !is_own_end(&problem) {
                        warn!(job = self.job.id, %problem, "permit lost");
                    }
                    // The lease outlives a revoked key or its cluster, which leaves time to stop.
                    is_denied = problem.is_denial() || self.client.is_orphaned();
                    let why = if is_denied { PermitStop::Lapsing } else { PermitStop::Lost };
                    notify::raise(stop, Some(why));
                }
                // The sender is borrowed, so the channel cannot close.
                _ = status.changed() => {}
            }
        }
    }
}

/// Whether a renewal failed because the holder completed the job. Only the holder can complete it,
/// and a job that is asked to stop stays active until then.
fn is_own_end(error: &ClientError) -> bool {
    // The holder's throttle requeued the job.
    if error.code() == Some(ErrorCode::StaleAttempt) {
        return true;
    }
    let job = error.job().filter(|job| job.state.is_final());
    job.is_some_and(|job| {
        job.state == JobState::Complete
            || matches!(
                job.reason,
                Some(AbortReason::Cancelled | AbortReason::TimeLimit)
            )
    })
}
