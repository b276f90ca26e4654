//! Permits: jobs that the caller executes itself (S13, S46).
//!
//! [`PermitBuilder::acquire`] submits a job, waits for it to start, confirms it and returns a
//! [`Permit`], a guard that holds the job's slot. A background task renews the lease three times per
//! lease period. The job ends when the permit is finished or dropped.
//!
//! ```no_run
//! use fermata_client::Client;
//! use fermata_client::api::limits::{JobLimit, QueueLimit};
//! use fermata_client::permit::CODE_WITHDRAWN;
//!
//! # async fn sync_accounts() {}
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(["http://127.0.0.1:7400"])?;
//! // Jobs with this key share 5 slots and 100 starts per minute. Up to 1,000 may queue.
//! let mut permit = client
//!     .submit_ad_hoc()
//!     .limit(JobLimit::new(5).with_rate(100, 60).with_cap_key("salesforce"))
//!     .limit(QueueLimit::new(1_000))
//!     .permit()
//!     .acquire()
//!     .await?;
//! let code = tokio::select! {
//!     () = sync_accounts() => 0,
//!     _ = permit.must_stop() => CODE_WITHDRAWN,
//! };
//! permit.finish(code).send().await?;
//! # Ok(()) }
//! ```
//!
//! To report an actual cost or a throttle, see [`FinishBuilder`].
//!
//! # Guarantees
//!
//! - A permit is a confirmed attempt: its start is counted, it has a slot, and no one else executes
//!   it (S14).
//! - The lease counts from when the last successful renewal was *sent* (S41). [`Permit::must_stop`]
//!   resolves early enough to stop gracefully before the slot is reassigned.
//! - If the wait times out or its future is dropped, the job is withdrawn, or else its lease
//!   expires. A start that was confirmed meanwhile stays counted, but frees its slot and returns
//!   its costs.
//! - If the lease expires while waiting, because the process was paused or partitioned, the job is
//!   resubmitted at the back of the queue. This does not apply to a request with its own id.
//!
//! # Caveats
//!
//! - The lease uses the monotonic clock, which stops during system suspend. A resumed machine
//!   notices a lost permit only at the next renewal.
//! - Where it can, a permit has the cluster [confirm](crate::SubmitBuilder::confirm) its start, which
//!   saves a request. If a process dies while waiting, its job can then start and hold a slot until
//!   the lease expires.
//! - Stopping is cooperative. Code that ignores [`Permit::must_stop`] may keep running after its
//!   slot is reassigned.
//! - A dropped permit is released in the background. If the runtime shuts down first, the slot
//!   stays taken until the lease expires. [`Permit::finish`] waits for the release.

mod acquire;
mod caller;
mod driver;
pub(crate) mod error;
mod events;
mod finish;
mod machine;
mod orders;
mod outage;
mod requests;

use fermata_api::jobs::{CompletionReport, Job};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::notify;
use crate::permit::caller::Release;
use crate::transport::Client;

pub use acquire::{PermitBuilder, PermitOptions};
pub use error::AcquireError;
pub use finish::{FinishBuilder, Finished, RequeuedPermit};

/// The exit code of a permit that was dropped during a panic.
pub const CODE_PANICKED: i32 = 101;
/// The exit code of a permit that was dropped without being completed, for example by `?` or by a
/// timeout.
pub const CODE_WITHDRAWN: i32 = 1;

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
/// Report the result with [`Permit::finish`]. Dropping the permit also frees the slot, but fails
/// the job with [`CODE_WITHDRAWN`], or [`CODE_PANICKED`] during a panic. A job that was cancelled
/// or exceeded its time limit is `aborted` regardless of the code (S48, S50).
#[derive(Debug)]
#[must_use = "a permit that is dropped is released"]
pub struct Permit {
    client: Client,
    job: Job,
    lease_ends: watch::Receiver<Instant>,
    stop: watch::Receiver<Option<PermitStop>>,
    /// Whether the caller has received it. Otherwise its work cannot have begun.
    is_delivered: bool,
    /// `None` once the result was reported. Dropping it withdraws the job.
    release: Option<oneshot::Sender<Release>>,
}

impl Permit {
    /// Returns the job as of its start. Its `start_index`, ordered by `index` and then `ordinal`,
    /// exceeds that of every earlier start and can serve as a fencing token.
    #[must_use]
    pub fn started_job(&self) -> &Job {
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
        *self.lease_ends.borrow()
    }

    /// Returns a handle for observing the lease without owning the permit.
    #[must_use]
    pub fn lease(&self) -> PermitLease {
        let mut ends = self.lease_ends.clone();
        ends.mark_unchanged();
        PermitLease { ends }
    }

    /// Whether the permit is certainly held at this moment.
    #[must_use]
    pub fn is_held(&self) -> bool {
        *self.stop.borrow() != Some(PermitStop::Lost) && Instant::now() < self.lease_ends()
    }
}

/// A read-only view of a permit's lease.
#[derive(Clone, Debug)]
pub struct PermitLease {
    ends: watch::Receiver<Instant>,
}

impl PermitLease {
    /// As [`Permit::lease_ends`].
    #[must_use]
    pub fn ends(&self) -> Instant {
        *self.ends.borrow()
    }

    /// Resolves at the next renewal that this view has not seen. Never resolves once the permit is
    /// gone. Cancel safe.
    pub async fn renewed(&mut self) {
        if self.ends.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Some(release) = self.release.take().filter(|_| self.is_delivered) else {
            return;
        };
        let (code, description) = if std::thread::panicking() {
            (CODE_PANICKED, "its holder panicked")
        } else {
            (
                CODE_WITHDRAWN,
                "its permit was dropped before it was completed",
            )
        };
        let mut report = Box::new(CompletionReport::new(self.job.attempt, code));
        report.description = Some(description.to_owned());
        // The background task may be gone.
        let _ = release.send(Release {
            report,
            may_requeue: false,
            reply: None,
        });
    }
}
