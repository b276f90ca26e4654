//! Cluster membership, leadership transfer and the audit log.

use fermata_api::audit::{AuditEntry, AuditRecord};
use fermata_api::cluster::{
    CertificateView, ClusterProblem, ClusterStatus, ClusterView, InvariantViolations, LeaderChange,
    MemberBody, NetworkView, SecurityWarning, TransferRequest,
};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;
use http::Method;

use crate::error::ClientError;
use crate::transport::Client;
use crate::transport::download::Download;
use crate::transport::request::ApiRequest;

/// The cluster.
impl Client {
    /// Starts to download a backup of the cluster's state.
    ///
    /// # Errors
    /// The key is not an admin's, or the cluster is unavailable.
    pub async fn backup(&self) -> Result<Download, ClientError> {
        self.download(routes::BACKUP).await
    }

    /// Returns a page of the audit log, newest first.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn audit(&self, query: &PageQuery) -> Result<Page<AuditRecord>, ClientError> {
        self.page(routes::AUDIT, query).await
    }

    /// Like [`Client::audit`], with each record's operation, quota and tenant.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn audit_entries(&self, query: &PageQuery) -> Result<Page<AuditEntry>, ClientError> {
        self.page(routes::AUDIT, query).await
    }

    /// Returns the responding node's view of the cluster.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn cluster(&self) -> Result<ClusterView, ClientError> {
        self.get(routes::CLUSTER.to_owned()).await
    }

    /// Like [`Client::cluster`], with the responding node's timers, round trips and certificates.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn cluster_status(&self) -> Result<ClusterStatus, ClientError> {
        #[derive(serde::Deserialize)]
        struct Additions {
            network: Option<NetworkView>,
            #[serde(default)]
            certificates: Vec<CertificateView>,
            #[serde(default)]
            security_warnings: Vec<SecurityWarning>,
            #[serde(default)]
            problems: Vec<ClusterProblem>,
            invariant_violations: Option<InvariantViolations>,
            #[serde(default)]
            leader_changes: Vec<LeaderChange>,
        }

        // Decoded in two parts, because `flatten` would bypass the fallbacks for unknown values.
        let request = ApiRequest::new(Method::GET, routes::CLUSTER);
        let response = self.send(&request).await?;
        let Additions {
            network,
            certificates,
            security_warnings,
            problems,
            invariant_violations,
            leader_changes,
        } = response.value()?;
        let mut status = ClusterStatus::new(response.value()?, network);
        status.certificates = certificates;
        status.security_warnings = security_warnings;
        status.problems = problems;
        status.invariant_violations = invariant_violations;
        status.leader_changes = leader_changes;
        Ok(status)
    }

    /// Adds a node.
    ///
    /// # Errors
    /// Codes include `membership_conflict`. Not retried after an unknown outcome.
    pub async fn add_member(&self, member: &MemberBody) -> Result<ClusterView, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::MEMBERS)
            .json(member)?
            .once_only();
        self.send(&call).await?.value()
    }

    /// Removes a node.
    ///
    /// # Errors
    /// Codes include `unknown_member` and `membership_conflict`. Not retried after an unknown
    /// outcome.
    pub async fn remove_member(&self, id: u64) -> Result<(), ClientError> {
        let target = routes::path(routes::MEMBER, &id.to_string());
        let call = ApiRequest::new(Method::DELETE, target).once_only();
        self.send(&call).await?.accepted()
    }

    /// Transfers leadership to node `to`, or to the most up-to-date follower.
    ///
    /// # Errors
    /// Codes include `unknown_member`. Without `to`, it is not retried after an unknown outcome,
    /// because leadership would move again.
    pub async fn transfer(&self, to: Option<u64>) -> Result<ClusterView, ClientError> {
        let call = ApiRequest::new(Method::POST, routes::TRANSFER).json(&TransferRequest { to })?;
        let call = if to.is_some() { call } else { call.once_only() };
        self.send(&call).await?.value()
    }
}
