//! Impact checks and bulk actions.

use fermata_api::failures::{DismissProgress, DismissRequest, Failures, FailuresQuery};
use fermata_api::incidents::{
    CancelProgress, CancelRequest, ImpactQuery, ImpactView, RetryProgress, RetryRequest,
};
use fermata_api::pools::Override;
use fermata_api::routes;

use super::query_string;
use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Reports what an override or reset of a pool or bucket would affect.
    ///
    /// # Errors
    /// Codes include `not_found` if the leader is too old for this request.
    pub async fn impact(&self, id: &str) -> Result<ImpactView, ClientError> {
        self.get(routes::path(routes::POOL_IMPACT, id)).await
    }

    /// Like [`Client::impact`], with warnings if this override cannot help.
    ///
    /// # Errors
    /// Codes include `not_found` and `unknown_field` if the leader is too old for this request.
    pub async fn override_impact(
        &self,
        id: &str,
        sizes: &Override,
    ) -> Result<ImpactView, ClientError> {
        let mut query = ImpactQuery::default();
        (query.count, query.window_s, query.amount) = (sizes.count, sizes.window_s, sizes.amount);
        let route = routes::path(routes::POOL_IMPACT, id);
        self.get(format!("{route}{}", query_string(&query)?)).await
    }

    /// Cancels up to 1,000 matching jobs, newest first. Repeat with the returned cursor until there
    /// is none. The count omits jobs cancelled by a request whose response was lost.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn cancel_matching(
        &self,
        request: &CancelRequest,
    ) -> Result<CancelProgress, ClientError> {
        self.post(routes::CANCEL.to_owned(), request).await
    }

    /// Reruns up to 1,000 matching jobs, oldest first. Repeat with the returned `after` and `through`
    /// until there is no `after`. The jobs of a request whose response was lost count as
    /// `already_retried`.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn retry_matching(
        &self,
        request: &RetryRequest,
    ) -> Result<RetryProgress, ClientError> {
        self.post(routes::RETRY.to_owned(), request).await
    }

    /// Groups the failures that were neither rerun nor dismissed by their error.
    ///
    /// # Errors
    /// Codes include `not_found` if the leader is too old for this request.
    pub async fn failures(&self, query: &FailuresQuery) -> Result<Failures, ClientError> {
        self.get(format!("{}{}", routes::FAILURES, query_string(query)?))
            .await
    }

    /// Dismisses up to 1,000 matching failures. Repeat with the returned cursor until there is none.
    ///
    /// # Errors
    /// Codes include `invalid_request`.
    pub async fn dismiss_failures(
        &self,
        request: &DismissRequest,
    ) -> Result<DismissProgress, ClientError> {
        self.post(routes::DISMISS.to_owned(), request).await
    }
}
