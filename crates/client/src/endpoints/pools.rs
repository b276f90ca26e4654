//! Pools, windows, overrides and statistics.

use fermata_api::extended::{ExtendedPool, ExtendedWindow};
use fermata_api::pools::{Override, OverrideView, PoolView, WindowView};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use fermata_api::stats::StatsView;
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
    pub async fn pool(&self, id: &str) -> Result<PoolView, ClientError> {
        self.get(routes::path(routes::POOL, id)).await
    }

    /// Like [`Client::pool`], with the pool's backoff and its number of tenants.
    ///
    /// # Errors
    /// As [`Client::pool`].
    pub async fn pool_extended(&self, id: &str) -> Result<ExtendedPool, ClientError> {
        self.get(routes::path(routes::POOL, id)).await
    }

    /// Returns a page of pools, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn pools(&self, query: &PageQuery) -> Result<Page<PoolView>, ClientError> {
        self.page(routes::POOLS, query).await
    }

    /// Like [`Client::pools`], with each pool's backoff and number of tenants.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn pools_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedPool>, ClientError> {
        self.page(routes::POOLS, query).await
    }

    /// Returns a page of active windows and buckets, by id.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn windows(&self, query: &PageQuery) -> Result<Page<WindowView>, ClientError> {
        self.page(routes::WINDOWS, query).await
    }

    /// Like [`Client::windows`], with each window's backoff.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn windows_extended(
        &self,
        query: &PageQuery,
    ) -> Result<Page<ExtendedWindow>, ClientError> {
        self.page(routes::WINDOWS, query).await
    }

    /// Returns the open window of a pool or bucket.
    ///
    /// # Errors
    /// Codes include `unknown_window`.
    pub async fn window(&self, id: &str) -> Result<WindowView, ClientError> {
        self.get(routes::path(routes::WINDOW, id)).await
    }

    /// Like [`Client::window`], with the window's backoff.
    ///
    /// # Errors
    /// As [`Client::window`].
    pub async fn window_extended(&self, id: &str) -> Result<ExtendedWindow, ClientError> {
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

    /// Resets all windows (S32).
    ///
    /// # Errors
    /// As [`Client::reset_window`].
    pub async fn reset_windows(&self) -> Result<(), ClientError> {
        let call = ApiRequest::new(Method::DELETE, routes::WINDOWS).once_only();
        self.send(&call).await?.accepted()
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
