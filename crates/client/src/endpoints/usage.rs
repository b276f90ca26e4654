//! The usage history of pools, buckets and quotas (S102).

use fermata_api::routes;
use fermata_api::usage::{Spending, SpendingQuery, UsageFormat, UsageHistory, UsageQuery};
use http::Method;

use super::query_string;
use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::request::ApiRequest;

impl Client {
    /// Returns what each quota under this one has spent. The query's `format` is ignored; use [`Spending::to_csv`].
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn quota_spending(
        &self,
        name: &str,
        query: &SpendingQuery,
    ) -> Result<Spending, ClientError> {
        let mut query = query.clone();
        query.format = None;
        self.get(routes::path(routes::QUOTA_SPENDING, name) + &query_string(&query)?)
            .await
    }

    /// Returns the history of `cap:KEY`, `event:ID` or `rate:KEY`. That of a quota is `cap:NAME`.
    /// The query's `format` is ignored; use [`Client::usage_csv`] or [`UsageHistory::to_csv`].
    ///
    /// # Errors
    /// Codes include `unknown_pool`.
    pub async fn usage(&self, pool: &str, query: &UsageQuery) -> Result<UsageHistory, ClientError> {
        self.get(target(pool, *query, None)?).await
    }

    /// Like [`Client::usage`], as the node's CSV. By tenant and without a `limit`, it lists every
    /// tenant.
    ///
    /// # Errors
    /// As [`Client::usage`].
    pub async fn usage_csv(&self, pool: &str, query: &UsageQuery) -> Result<String, ClientError> {
        let call = ApiRequest::new(Method::GET, target(pool, *query, Some(UsageFormat::Csv))?);
        self.send(&call).await?.text()
    }
}

fn target(
    pool: &str,
    mut query: UsageQuery,
    format: Option<UsageFormat>,
) -> Result<String, ClientError> {
    query.format = format;
    Ok(routes::path(routes::USAGE, pool) + &query_string(&query)?)
}
