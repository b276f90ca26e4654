//! Backoffs, takes and tenant queues.

use std::time::Duration;

use fermata_api::flow::{TenantSort, TenantsQuery};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{Page, PageQuery};
use fermata_api::quotas::{BackoffRequest, BackoffView, TakeRequest, TakeView, TenantView};
use fermata_api::routes;

use crate::error::ClientError;
use crate::transport::Client;

/// The result of [`Client::take`].
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a take may be denied"]
pub enum Take {
    /// The units were charged, and the caller may proceed.
    Granted(TakeView),
    /// The caller must not proceed.
    #[non_exhaustive]
    Denied {
        /// The earliest time to try again. `None` if an override without expiry blocks the bucket.
        retry_after: Option<Duration>,
        /// The cluster's explanation.
        problem: Box<ProblemDetails>,
    },
}

/// Backoffs, takes and tenants.
impl Client {
    /// Stops the starts of a pool or `rate:KEY` bucket for at least `for_s` seconds (S66). Returns
    /// the backoff in effect, which may end later.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn back_off(&self, id: &str, for_s: u64) -> Result<BackoffView, ClientError> {
        let target = routes::path(routes::WINDOW_BACKOFF, id);
        self.post(target, &BackoffRequest::new(for_s)).await
    }

    /// Ends the backoff of a pool or bucket, if it has one.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn clear_backoff(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::WINDOW_BACKOFF, id)).await
    }

    /// Returns a page of active backoffs, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn backoffs(&self, query: &PageQuery) -> Result<Page<BackoffView>, ClientError> {
        self.page(routes::BACKOFFS, query).await
    }

    /// Takes units from the bucket `rate:KEY` without submitting a job (S72). `key` has no prefix.
    ///
    /// A take whose response is lost is retried. It may then be charged twice, or be denied although
    /// it was charged, but it never admits too much.
    ///
    /// ```no_run
    /// use fermata_client::Take;
    /// use fermata_client::api::quotas::TakeRequest;
    ///
    /// # async fn example(client: fermata_client::Client) -> Result<(), fermata_client::ClientError> {
    /// match client.take("llm-tokens", &TakeRequest::new(90_000, 60).with_cost(1_200)).await? {
    ///     Take::Granted(taken) => println!("{} left", taken.remaining),
    ///     denied => println!("try again in {:?}", denied.retry_after()),
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Codes include `invalid_request`. A denial is a
    /// successful result.
    pub async fn take(&self, key: &str, take: &TakeRequest) -> Result<Take, ClientError> {
        let target = routes::path(routes::RATE_TAKE, key);
        match self.post_combinable(target, take).await {
            Err(error) if error.code() == Some(ErrorCode::RateLimited) => Ok(Take::Denied {
                retry_after: error.retry_after(),
                problem: error.into_problem()?,
            }),
            response => response.map(Take::Granted),
        }
    }

    /// Returns a page of the tenants with queued jobs or takes in a pool, the largest backlog first.
    ///
    /// # Errors
    /// Codes include `unknown_field` if the leader is too old to sort.
    pub async fn tenants_by_backlog(
        &self,
        pool: &str,
        query: &PageQuery,
    ) -> Result<Page<TenantView>, ClientError> {
        let route = routes::path(routes::POOL_TENANTS, pool);
        let query = TenantsQuery::new(TenantSort::Backlog, query.clone());
        self.page(&route, &query).await
    }

    /// Returns a page of the tenants with queued jobs in a pool, by name (S69).
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn tenants(
        &self,
        pool: &str,
        query: &PageQuery,
    ) -> Result<Page<TenantView>, ClientError> {
        let route = routes::path(routes::POOL_TENANTS, pool);
        self.page(&route, query).await
    }
}

impl Take {
    /// Whether the caller may proceed.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        matches!(self, Self::Granted(_))
    }

    /// Returns a copy of the cluster's explanation of a denial.
    #[must_use]
    pub fn problem(&self) -> Option<ProblemDetails> {
        match self {
            Self::Granted(_) => None,
            Self::Denied { problem, .. } => Some(ProblemDetails::clone(problem)),
        }
    }

    /// Returns the earliest time to try again after a denial, if there is one.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Granted(_) => None,
            Self::Denied { retry_after, .. } => *retry_after,
        }
    }
}
