//! Renews a permit's lease with heartbeats (S41, S46).

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use crate::error::ClientError;
use crate::transport::backoff::{jitter, next_backoff};
use crate::transport::combine::alignment::Alignment;
use crate::transport::denial::Denials;
use crate::transport::{Client, RESPONSE_TIMEOUT_MIN};

/// Renewing early leaves time for several failures.
const RENEWALS_PER_LEASE: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) struct LeaseStatus {
    /// When the last successful renewal was sent. The lease counts from here.
    pub(super) sent: Instant,
    /// Whether the job has been asked to stop.
    pub(super) is_cancelled: bool,
}

/// Renews the lease of one job.
pub(super) struct Renewal {
    client: Client,
    job: String,
    lease: Duration,
    alignment: Alignment,
    status: watch::Sender<LeaseStatus>,
}

impl Renewal {
    /// `sent` is when the submission was sent, which starts the lease.
    pub(super) fn new(client: Client, job: String, lease: Duration, sent: Instant) -> Self {
        let (status, _) = watch::channel(LeaseStatus {
            sent,
            is_cancelled: false,
        });
        Self {
            alignment: client.alignment(),
            client,
            job,
            lease,
            status,
        }
    }

    pub(super) fn status(&self) -> watch::Receiver<LeaseStatus> {
        self.status.subscribe()
    }

    /// Renews the lease until the cluster rejects a renewal, and returns that error.
    pub(super) async fn run(&self, attempt: Option<u32>) -> ClientError {
        let answer_timeout = self.client.options().answer_timeout;
        let answer_timeout = answer_timeout
            .min(self.lease / (2 * RENEWALS_PER_LEASE))
            .max(RESPONSE_TIMEOUT_MIN);
        let mut pause = Duration::ZERO;
        let mut has_warned = false;
        let mut denials = Denials::default();
        loop {
            let last = self.status.borrow().sent;
            let interval = self.lease / RENEWALS_PER_LEASE;
            sleep_until(self.alignment.next(&self.client, last, interval)).await;
            let sent = Instant::now();
            let beat = self
                .client
                .heartbeat_once(&self.job, attempt, answer_timeout);
            match beat.await {
                Ok(answer) => {
                    pause = Duration::ZERO;
                    has_warned = false;
                    denials.clear();
                    self.status.send_modify(|status| {
                        status.sent = sent;
                        status.is_cancelled |= answer.cancel;
                    });
                }
                Err(error) if error.code().is_some() => return error,
                Err(error) if denials.record(&error) => return error,
                Err(error) => {
                    // Warn only if the failure outlasts a normal failover.
                    if !has_warned && last.elapsed() >= self.lease / 2 {
                        has_warned = true;
                        let cause = error.cause().map(tracing::field::display);
                        warn!(
                            cause,
                            job = self.job,
                            "half of the lease has elapsed without a renewal; retrying"
                        );
                    }
                    pause = next_backoff(pause);
                    sleep(jitter(pause)).await;
                }
            }
        }
    }
}
