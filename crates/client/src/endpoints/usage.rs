//! The usage history of pools, buckets and quotas (S102).

use fermata_api::routes;
use fermata_api::usage::{UsageHistory, UsageQuery};

use super::named_quotas::FORMAT;
use super::query_string;
use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Returns the history of `cap:KEY`, `event:ID` or `rate:KEY`. That of a quota is `cap:NAME`.
    /// The query's `format` is ignored; use [`UsageHistory::to_csv`].
    ///
    /// # Errors
    /// Codes include `unknown_pool`, and `membership_conflict` below format 3.
    pub async fn usage(&self, pool: &str, query: &UsageQuery) -> Result<UsageHistory, ClientError> {
        let mut query = *query;
        query.format = None;
        let target = routes::path(routes::USAGE, pool) + &query_string(&query)?;
        let response = self.get(target).await;
        self.explain_old_nodes(FORMAT, response).await
    }
}
