//! Format upgrades, cluster time and the values of the audit log.

use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::cluster::{FormatView, SetTimeRequest, TimeChange, UpgradeRequest};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;

use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Returns the cluster's format and the nodes that hold it back.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn cluster_format(&self) -> Result<FormatView, ClientError> {
        self.get(routes::FORMAT.to_owned()).await
    }

    /// Raises the cluster's format, even if nodes run with `--hold-format`. Older binaries cannot
    /// be used afterwards. Safe to repeat.
    ///
    /// # Errors
    /// `membership_conflict`, naming the nodes that are too old or unreachable.
    pub async fn upgrade_cluster(&self) -> Result<FormatView, ClientError> {
        self.post(routes::UPGRADE.to_owned(), &UpgradeRequest::default())
            .await
    }

    /// Sets cluster time to the clocks of a majority of the nodes. Safe to repeat.
    ///
    /// # Errors
    /// `membership_conflict` if the clocks disagree.
    pub async fn set_cluster_time(&self) -> Result<TimeChange, ClientError> {
        self.post(routes::TIME.to_owned(), &SetTimeRequest::default())
            .await
    }

    /// Like [`Client::audit`], with the before and after values of each change.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn audit_values(&self, query: &PageQuery) -> Result<Page<AuditEntry>, ClientError> {
        let mut query = AuditQuery::from(query.clone());
        query.values = Some(true);
        self.page(routes::AUDIT, &query).await
    }
}
