//! Pools, windows, overrides and statistics.

use fermata_api::flow::{PoolSort, PoolsQuery};
use fermata_api::pools::{Override, OverrideChange, OverrideView, Pool, Window};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::stats::{Statistics, StatsView};
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

/// Pools, windows, overrides, counters.
impl Client {
    /// Returns a pool.
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn get_pool(&self, id: &str) -> Result<Pool, ClientError> {
        self.get(routes::path(routes::POOL, id)).await
    }

    /// Returns a page of pools, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_pools(&self, query: &PageQuery) -> Result<Page<Pool>, ClientError> {
        self.page(routes::POOLS, query).await
    }

    /// Returns a page of pools, the most severe status first and then the largest backlog (S105).
    ///
    /// # Errors
    /// Codes include `unknown_field` if the leader is too old to sort.
    pub async fn list_pools_by_status(&self, query: &PageQuery) -> Result<Page<Pool>, ClientError> {
        let query = PoolsQuery::new(PoolSort::Status, query.clone());
        self.page(routes::POOLS, &query).await
    }

    /// Returns a page of active windows and buckets, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_windows(&self, query: &PageQuery) -> Result<Page<Window>, ClientError> {
        self.page(routes::WINDOWS, query).await
    }

    /// Returns the open window of a pool or bucket.
    ///
    /// # Errors
    /// Codes include `unknown_window`.
    pub async fn get_window(&self, id: &str) -> Result<Window, ClientError> {
        self.get(routes::path(routes::WINDOW, id)).await
    }

    /// Resets one window (S32).
    ///
    /// # Errors
    /// See [`ClientError`]. Not retried after an unknown outcome, because a second reset would
    /// allow extra starts.
    pub async fn reset_window(&self, id: &str) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::DELETE, routes::path(routes::WINDOW, id)).once_only();
        self.send(&call).await?.accepted()
    }

    /// Resets all windows, except the quotas' rates of a day or longer (S32, S181).
    ///
    /// # Errors
    /// As [`Client::reset_window`].
    pub async fn reset_windows(&self) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::DELETE, routes::WINDOWS).once_only();
        self.send(&call).await?.accepted()
    }

    /// The same as [`Client::reset_windows`], which also keeps budgets.
    ///
    /// # Errors
    /// As [`Client::reset_window`].
    pub async fn reset_windows_keeping_budgets(&self) -> Result<(), ClientError> {
        self.reset_windows().await
    }

    /// Returns a page of overrides, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn overrides(&self, query: &PageQuery) -> Result<Page<OverrideView>, ClientError> {
        self.page(routes::OVERRIDES, query).await
    }

    /// Returns the override of a pool or bucket.
    ///
    /// # Errors
    /// Codes include `unknown_override`.
    pub async fn override_of(&self, id: &str) -> Result<OverrideView, ClientError> {
        self.get(routes::path(routes::OVERRIDE, id)).await
    }

    /// Sets the override of a pool or bucket (S33).
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn put_override(
        &self,
        id: &str,
        body: &Override,
    ) -> Result<OverrideView, ClientError> {
        self.put(routes::path(routes::OVERRIDE, id), body).await
    }

    /// Like [`Client::put_override`], with warnings such as about the override that it replaced.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn save_override(
        &self,
        id: &str,
        body: &Override,
    ) -> Result<OverrideChange, ClientError> {
        self.put(routes::path(routes::OVERRIDE, id), body).await
    }

    /// Removes the override of a pool or bucket.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_override(&self, id: &str) -> Result<(), ClientError> {
        self.delete(routes::path(routes::OVERRIDE, id)).await
    }

    /// Returns the cluster's counters.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn stats(&self) -> Result<StatsView, ClientError> {
        self.get(routes::STATS.to_owned()).await
    }

    /// Like [`Client::stats`], with the refunded starts.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn statistics(&self) -> Result<Statistics, ClientError> {
        #[derive(serde::Deserialize)]
        struct Additions {
            #[serde(default)]
            refunded: std::collections::BTreeMap<String, u64>,
        }

        // Decoded in two parts, because `flatten` would bypass the fallbacks for unknown values.
        let request = ApiRequest::new(Method::GET, routes::STATS);
        let response = self.send(&request).await?;
        let Additions { refunded } = response.value()?;
        Ok(Statistics::new(response.value()?, refunded))
    }

    /// Resets the counters.
    ///
    /// # Errors
    /// See [`ClientError`]. Not retried after an unknown outcome, because a second reset would
    /// discard new counts.
    pub async fn reset_stats(&self) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::DELETE, routes::STATS).once_only();
        self.send(&call).await?.accepted()
    }
}
