//! The request for a permit.

use std::future::{Future, pending};
use std::time::Duration;

use fermata_api::jobs::Launch;

use super::driver::PermitDriver;
use super::{AcquireError, Permit};
use crate::endpoints::submit::SubmitBuilder;
use crate::transport::Client;

/// Options for acquiring and holding a permit. [`PermitBuilder`] has a setter for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PermitOptions {
    /// The maximum wait, including the time to reach the cluster. `None` waits indefinitely.
    pub wait: Option<Duration>,
    /// Fails instead of queueing, even if the job inherits a queue limit from its event or the
    /// cluster.
    pub gives_up_queued: bool,
    /// Fails once the cluster is unreachable for [`crate::ClientOptions::deadline`], even if `wait`
    /// has not elapsed. Waiting for one of the client's own connections does not count.
    pub gives_up_unreachable: bool,
    /// The lease, rounded up to seconds and clamped to between 1 s and 366 days. A shorter lease
    /// frees a crashed process's slot sooner, but it should be much longer than a failover.
    pub lease: Duration,
    /// How long before the lease expires the holder is asked to stop. Capped at a third of the
    /// lease.
    pub stop_margin: Duration,
}

impl Default for PermitOptions {
    /// An unlimited wait, a 30 s lease and a 10 s stop margin.
    fn default() -> Self {
        Self {
            wait: None,
            gives_up_queued: false,
            gives_up_unreachable: false,
            lease: Duration::from_secs(30),
            stop_margin: Duration::from_secs(10),
        }
    }
}

/// A request for a permit, from [`SubmitBuilder::permit`].
#[derive(Clone, Debug)]
#[must_use = "a permit is not requested until `acquire` is awaited"]
pub struct PermitBuilder {
    client: Client,
    launch: Launch,
    options: PermitOptions,
}

impl SubmitBuilder {
    /// Turns the submission into a request for a [permit](crate::permit), a job that the caller
    /// executes.
    ///
    /// Overrides the executor and disables job retries. An explicit `id` must be unique, or two
    /// callers would both treat the same start as theirs.
    pub fn permit(self) -> PermitBuilder {
        let Self { client, launch } = self;
        let mut options = PermitOptions::default();
        options.lease = launch.lease_s.map_or(options.lease, Duration::from_secs);
        PermitBuilder {
            client,
            launch,
            options,
        }
    }
}

impl PermitBuilder {
    /// Replaces all options.
    pub fn options(mut self, options: PermitOptions) -> Self {
        self.options = options;
        self
    }

    /// Limits the wait, including the time to reach the cluster. Unlimited by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.wait = Some(timeout);
        self
    }

    /// Fails instead of queueing; see [`PermitOptions::gives_up_queued`].
    pub fn fail_if_queued(mut self, fail: bool) -> Self {
        self.options.gives_up_queued = fail;
        self
    }

    /// Fails once the cluster is unreachable; see [`PermitOptions::gives_up_unreachable`].
    pub fn fail_if_unreachable(mut self, fail: bool) -> Self {
        self.options.gives_up_unreachable = fail;
        self
    }

    /// Sets the [lease](PermitOptions::lease). Defaults to the submission's, or else 30 s.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.options.lease = lease;
        self
    }

    /// Sets the [stop margin](PermitOptions::stop_margin). Defaults to 10 s.
    pub fn stop_margin(mut self, margin: Duration) -> Self {
        self.options.stop_margin = margin;
        self
    }

    /// Submits the job, waits for it to start and confirms it. It waits only if a queue limit or
    /// `"mode": "wait"` allows that. Needs a Tokio runtime.
    ///
    /// # Errors
    /// See [`AcquireError`].
    pub async fn acquire(self) -> Result<Permit, AcquireError> {
        self.acquire_until(pending()).await
    }

    /// Like [`PermitBuilder::acquire`], but stops waiting when `cancelled` resolves, and returns
    /// after withdrawing the job. Dropping the future withdraws it in the background, which may not
    /// finish if the process is exiting.
    ///
    /// # Errors
    /// See [`AcquireError`].
    pub async fn acquire_until(
        self,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Permit, AcquireError> {
        let pending = PermitDriver::spawn(self.client, self.launch, self.options);
        pending.wait(cancelled).await
    }
}
