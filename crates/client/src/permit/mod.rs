//! Permits: jobs that the caller executes itself (S13, S46).
//!
//! [`Client::permit`] launches a job, waits for it to start, confirms it and returns a [`Permit`],
//! a guard that holds the job's slot. A background task renews the lease three times per lease
//! period. The job ends when the permit is completed or dropped.
//!
//! ```no_run
//! use fermata_client::api::limits::{JobLimit, QueueLimit};
//! use fermata_client::permit::CODE_WITHDRAWN;
//! use fermata_client::{Client, LaunchRequest};
//!
//! # async fn sync_accounts() {}
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["http://127.0.0.1:7400"])?;
//! // Jobs with this key share 5 slots and 100 starts per minute. Up to 1,000 may queue.
//! let limit = JobLimit::new(5).with_rate(100, 60).with_cap_key("salesforce");
//! let launch = LaunchRequest {
//!     limits: vec![limit.into(), QueueLimit::new(1_000).into()],
//!     ..LaunchRequest::default()
//! };
//! let mut permit = client.permit(launch).await?;
//! tokio::select! {
//!     () = sync_accounts() => { permit.complete(0).await?; }
//!     stop = permit.must_stop() => {
//!         println!("stopped: {stop:?}");
//!         permit.complete(CODE_WITHDRAWN).await?;
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! To report an actual cost or a throttle, use [`Permit::complete_with_report`].
//!
//! # Guarantees
//!
//! - A permit is a confirmed attempt: its start is counted, it has a slot, and no one else executes
//!   it (S14).
//! - The lease counts from when the last successful renewal was *sent* (S41). [`Permit::must_stop`]
//!   resolves early enough to stop gracefully before the slot is reassigned.
//! - If the wait times out or its future is dropped, the job is withdrawn, or else its lease
//!   expires. Its capacity is refunded unless the start had just been confirmed.
//! - If the lease expires while waiting, because the process was paused or partitioned, the job is
//!   relaunched at the back of the queue. This does not apply to a request with its own id.
//!
//! # Caveats
//!
//! - The lease uses the monotonic clock, which stops during system suspend. A resumed machine
//!   notices a lost permit only at the next renewal.
//! - Stopping is cooperative. Code that ignores [`Permit::must_stop`] may keep running after its
//!   slot is reassigned.
//! - A dropped permit is released in the background. If the runtime shuts down first, the slot
//!   stays taken until the lease expires. [`Permit::complete`] waits for the release.

mod completion;
mod error;
mod renewal;
mod requeued;
mod task;

use std::future::Future;
use std::time::Duration;

use fermata_api::extended::{ExtendedCompletedRequest, ExtendedLaunch};
use fermata_api::jobs::{JobView, LaunchRequest};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::endpoints::report::Report;
use crate::error::ClientError;
use crate::notify;
use crate::permit::completion::{completion, end};
use crate::permit::renewal::LeaseStatus;
use crate::permit::task::{PendingPermit, PermitTask};
use crate::transport::Client;

pub use error::PermitError;
pub use requeued::{PermitOutcome, RequeuedPermit};

/// The exit code of a permit that was dropped during a panic.
pub const CODE_PANICKED: i32 = 101;
/// The exit code of a permit that was dropped without being completed, for example by `?`, by a
/// timeout, or because the caller had stopped waiting.
pub const CODE_WITHDRAWN: i32 = 1;

/// Options for acquiring and holding a permit.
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

/// Why a permit's holder must stop, in order of increasing urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PermitStop {
    /// The job was cancelled or exceeded its time limit (S48, S50). It keeps its slot until the
    /// permit is completed or dropped.
    Cancelled,
    /// The lease could not be renewed. Work must stop by [`Permit::lease_ends`].
    Lapsing,
    /// The lease expired or the job ended. The slot may already be reassigned.
    Lost,
}

/// A guard for a started job and its slot. See the [module documentation](self).
///
/// Report the result with [`Permit::complete`]. Dropping the permit also frees the slot, but fails
/// the job with [`CODE_WITHDRAWN`], or [`CODE_PANICKED`] during a panic. A job that was cancelled
/// or exceeded its time limit is `aborted` regardless of the code (S48, S50).
#[derive(Debug)]
#[must_use = "a permit that is dropped is released"]
pub struct Permit {
    client: Client,
    job: JobView,
    /// Kept for the wait after a throttle.
    options: PermitOptions,
    lease: Duration,
    status: watch::Receiver<LeaseStatus>,
    stop: watch::Receiver<Option<PermitStop>>,
    /// The result to report on drop, instead of the default.
    ending: Option<ExtendedCompletedRequest>,
    /// `None` once the completion was reported or abandoned.
    release: Option<oneshot::Sender<ExtendedCompletedRequest>>,
}

impl Client {
    /// Acquires a permit: launches a job that the caller executes, waits for it to start and
    /// confirms it. Waits indefinitely if a queue limit or `"mode": "wait"` allows waiting.
    ///
    /// Overrides the request's executor and lease, and disables job retries. An `id` is generated
    /// if absent. An explicit one must be unique, or two callers would both treat the same start as
    /// theirs. Needs a Tokio runtime.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn permit(&self, launch: LaunchRequest) -> Result<Permit, PermitError> {
        self.permit_with(launch, PermitOptions::default()).await
    }

    /// As [`Client::permit`], with options.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn permit_with(
        &self,
        launch: LaunchRequest,
        options: PermitOptions,
    ) -> Result<Permit, PermitError> {
        self.permit_until(launch, options, std::future::pending())
            .await
    }

    /// Like [`Client::permit_with`], but stops waiting when `given_up` resolves, and returns after
    /// withdrawing the job. Dropping the future withdraws it in the background, which may not
    /// finish if the process is exiting.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn permit_until(
        &self,
        launch: LaunchRequest,
        options: PermitOptions,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        self.permit_until_extended(launch.into(), options, given_up)
            .await
    }

    /// Like [`Client::permit_with`], with costs and a tenant.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn permit_extended(
        &self,
        launch: ExtendedLaunch,
        options: PermitOptions,
    ) -> Result<Permit, PermitError> {
        self.permit_until_extended(launch, options, std::future::pending())
            .await
    }

    /// Like [`Client::permit_until`], with costs and a tenant.
    ///
    /// # Errors
    /// See [`PermitError`].
    pub async fn permit_until_extended(
        &self,
        launch: ExtendedLaunch,
        options: PermitOptions,
        given_up: impl Future<Output = ()>,
    ) -> Result<Permit, PermitError> {
        let task = PermitTask::new(self.clone(), launch, options);
        PendingPermit::spawn(task).wait(given_up).await
    }
}

impl Permit {
    /// Returns the job as of its start. Its `start_index`, ordered by `index` and then `ordinal`,
    /// exceeds that of every earlier start and can serve as a fencing token.
    #[must_use]
    pub fn job(&self) -> &JobView {
        &self.job
    }

    /// Resolves when the work must stop. Later calls resolve if a more urgent reason arises. Cancel
    /// safe.
    pub async fn must_stop(&mut self) -> PermitStop {
        // Never resolves if the background task's runtime is gone.
        notify::next(&mut self.stop).await
    }

    /// Returns when the lease expires unless renewed. Work that continues past it may overlap with
    /// the next holder's.
    #[must_use]
    pub fn lease_ends(&self) -> Instant {
        self.status.borrow().sent + self.lease
    }

    /// Returns a handle for observing the lease without owning the permit.
    #[must_use]
    pub fn lease(&self) -> PermitLease {
        let mut status = self.status.clone();
        status.mark_unchanged();
        PermitLease {
            status,
            lease: self.lease,
        }
    }

    /// Whether the permit is certainly held at this moment.
    #[must_use]
    pub fn is_held(&self) -> bool {
        *self.stop.borrow() != Some(PermitStop::Lost) && Instant::now() < self.lease_ends()
    }

    /// Completes the job with `code`, where 0 is success, and returns its final state, which also
    /// shows whether the permit was lost. Retries until the client's deadline.
    ///
    /// # Errors
    /// Codes include `stale_attempt` and `unknown_job` if the permit was lost. If the cluster is
    /// unreachable, the slot is freed when the lease expires.
    pub async fn complete(self, code: i32) -> Result<JobView, ClientError> {
        self.complete_with(code, None).await
    }

    /// Like [`Permit::complete`], with a description. Only its last
    /// [`fermata_api::bounds::DESCRIPTION_BYTES_MAX`] bytes are kept.
    ///
    /// # Errors
    /// As [`Permit::complete`].
    pub async fn complete_with(
        mut self,
        code: i32,
        description: Option<String>,
    ) -> Result<JobView, ClientError> {
        let completed = completion(&self.job, code, description, Report::default());
        // If this future is dropped, the background task reports the result.
        self.ending = Some(completed.clone());
        let ended = end(&self.client, &self.job, completed).await;
        self.release = None;
        ended
    }
}

/// A read-only view of a permit's lease.
#[derive(Clone, Debug)]
pub struct PermitLease {
    status: watch::Receiver<LeaseStatus>,
    lease: Duration,
}

impl PermitLease {
    /// As [`Permit::lease_ends`].
    #[must_use]
    pub fn ends(&self) -> Instant {
        self.status.borrow().sent + self.lease
    }

    /// Resolves at the next renewal that this view has not seen. Never resolves once the permit is
    /// gone. Cancel safe.
    pub async fn renewed(&mut self) {
        if self.status.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Some(release) = self.release.take() else {
            return;
        };
        let ending = self.ending.take().unwrap_or_else(|| {
            let (code, description) = match std::thread::panicking() {
                true => (CODE_PANICKED, "its holder panicked"),
                false => (
                    CODE_WITHDRAWN,
                    "its permit was dropped before it was completed",
                ),
            };
            completion(
                &self.job,
                code,
                Some(description.to_owned()),
                Report::default(),
            )
        });
        // The background task may be gone.
        let _ = release.send(ending);
    }
}
