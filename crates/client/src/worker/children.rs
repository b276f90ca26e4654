//! Lets an executor spawn children and read the earlier steps of its workflow (S240–S245).
//!
//! Invariant: an attempt succeeds only if the cluster has all the children that it tried to spawn.

use std::time::Duration;

use fermata_api::bounds::{BATCH_JOBS_MAX, PAGE_ITEMS_MAX};
use fermata_api::children::{Child, ChildrenQuery, SpawnRequest, StepResults};
use fermata_api::jobs::Job;
use fermata_api::problem::ErrorCode;
use fermata_api::query::Page;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use tracing::warn;

use super::run::{Ending, Run, Stop};
use crate::error::ClientError;
use crate::size::take_batch;
use crate::transport::Client;
use crate::transport::backoff::jitter;
use crate::transport::denial::Denials;

/// Keeps the log entry of one part small, so that it does not delay other writes.
const PART_BYTES_MAX: usize = 1024 * 1024;
/// Some failures, such as an untrusted certificate, return without a wait of their own.
const OUTAGE_PAUSE: Duration = Duration::from_millis(500);

/// Why a request of a [`Run`] failed. An outage or a proxy's 429 is no error: the request is repeated
/// while the lease lasts.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RunError {
    /// The cluster rejected the request.
    #[error(transparent)]
    Rejected(ClientError),
    /// The executor must stop. This counts as receiving it from [`Run::stop`].
    #[error("the job was told to stop")]
    Stopped(Stop),
    /// An earlier call of [`Run::spawn`] failed or was dropped, or the executor has returned.
    #[error("the attempt can spawn no more children")]
    Closed,
}

/// What an attempt has spawned.
#[derive(Debug, Default)]
pub(super) struct Spawned {
    count: u32,
    /// Why the cluster may lack some children. It is also set during an upload, which may be dropped.
    failure: Option<String>,
}

impl Spawned {
    /// Returns the number of children for the completion, and fails the attempt if some are missing.
    pub(super) fn close(&mut self, ending: &mut Ending) -> Option<u32> {
        if let Some(cause) = self.failure.replace(String::new()) {
            ending.fail_to_spawn(&cause);
        }
        (ending.code == 0 && self.count > 0).then_some(self.count)
    }
}

impl Ending {
    /// Turns a success into a failure, whose error is the last line of the description.
    #[doc(hidden)]
    pub fn fail_to_spawn(&mut self, cause: &str) {
        if self.code == 0 {
            let output = self.description.take().map_or_default(|text| text + "\n");
            let cause = cause.replace('\n', " ");
            self.description = Some(format!("{output}cannot spawn children: {cause}"));
            self.code = 1;
        }
    }
}

impl Run {
    /// Adds children, which start if this attempt succeeds. The job then stays `active`, without a
    /// worker, until they have all ended. Each call needs a commit, so pass many at once.
    ///
    /// ```
    /// use fermata_client::api::children::Child;
    /// use fermata_client::worker::{Ending, Run};
    ///
    /// async fn execute(mut run: Run) -> Ending {
    ///     let children = vec![Child::new("stock"), Child::new("invoices")];
    ///     // After an error, the attempt fails with its cause.
    ///     let _ = run.spawn(children).await;
    ///     Ending::default()
    /// }
    /// ```
    ///
    /// # Errors
    /// See [`RunError`]. After an error, or if the future is dropped, the attempt fails whatever the
    /// executor returns.
    pub async fn spawn(&mut self, children: Vec<Child>) -> Result<(), RunError> {
        let mut offset = {
            let mut spawned = self.report.spawned();
            if spawned.failure.is_some() {
                return Err(RunError::Closed);
            }
            spawned.failure = Some("the executor did not wait for `spawn`".to_owned());
            spawned.count
        };
        let mut left = children.into_iter().peekable();
        while left.peek().is_some() {
            let children = take_batch(&mut left, BATCH_JOBS_MAX, PART_BYTES_MAX);
            let part = SpawnRequest::new(self.assignment.attempt, offset, children);
            let sent = self.request((), |client| {
                client.spawn_children(&self.assignment.job, &part)
            });
            if let Err(error) = sent.await {
                self.report.spawned().failure = Some(error.to_string());
                return Err(error);
            }
            offset += part.children.len() as u32;
        }
        *self.report.spawned() = Spawned {
            count: offset,
            failure: None,
        };
        Ok(())
    }

    /// Returns the results of the steps that this one comes after, directly or not.
    ///
    /// # Errors
    /// See [`RunError`].
    pub async fn steps(&self) -> Result<StepResults, RunError> {
        let none = StepResults::default();
        if !self.assignment.has_earlier_steps {
            return Ok(none);
        }
        self.request(none, |client| client.step_results(&self.assignment.job))
            .await
    }

    /// Returns a page of an earlier step's children. `after` is the cursor of the previous page.
    ///
    /// # Errors
    /// See [`RunError`]. The cluster rejects the request if the children are no longer retained.
    pub async fn step_children(
        &self,
        node: &str,
        after: Option<String>,
    ) -> Result<Page<Job>, RunError> {
        let mut query = ChildrenQuery::default();
        (query.step, query.after) = (Some(node.to_owned()), after);
        query.limit = Some(PAGE_ITEMS_MAX);
        let none = Page {
            items: Vec::new(),
            after: None,
        };
        self.request(none, |client| {
            client.list_children(&self.assignment.job, &query)
        })
        .await
    }

    /// Repeats a request while the lease lasts. A stop with grace lets it finish, since the work may be done.
    async fn request<'a, T, F: Future<Output = Result<T, ClientError>>>(
        &'a self,
        in_test: T,
        send: impl Fn(&'a Client) -> F,
    ) -> Result<T, RunError> {
        let Some(client) = &self.client else {
            return Ok(in_test);
        };
        let (mut denials, mut deadline) = (Denials::default(), None);
        loop {
            let result = tokio::select! {
                result = Box::pin(send(client)) => result,
                stop = self.stop.urgent() => return Err(self.stopped(stop)),
            };
            let error = match result {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if denials.record(&error) || !may_pass(&error) {
                return Err(RunError::Rejected(error));
            }
            // Polls may renew the lease for ever while this request keeps failing.
            let stop = self.stop.sent();
            let is_bounded = stop.is_some() || !is_outage(&error);
            if is_bounded && Instant::now() >= *deadline.get_or_insert_with(|| self.lease_ends()) {
                return Err(stop.map_or(RunError::Rejected(error), |stop| self.stopped(stop)));
            }
            warn!(job = self.assignment.job, %error, "request failed; retrying");
            sleep(jitter(OUTAGE_PAUSE)).await;
        }
    }
}

/// Whether the cluster is unreachable, or a proxy asks to try again later.
fn is_outage(error: &ClientError) -> bool {
    error.cause().is_some()
        || matches!(error, ClientError::Unexpected { status: 408 | 425 | 429, .. })
        // The fallback for a 429 with a proxy's own code.
        || error.code() == Some(ErrorCode::RateLimited)
}

/// Whether a repeat may succeed. A proxy that restarts answers anything, and one node may lack a key.
fn may_pass(error: &ClientError) -> bool {
    is_outage(error)
        || error.is_unauthenticated()
        || matches!(error, ClientError::Unexpected { status, .. } if *status != 413)
}
