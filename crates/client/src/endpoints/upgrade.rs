//! Format upgrades, and the requests that need a newer format.

use fermata_api::audit::{AuditEntry, AuditQuery};
use fermata_api::cluster::{
    ClusterView, FormatView, NodeView, SetTimeRequest, TimeChange, UpgradeRequest,
};
use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_api::query::{Page, PageQuery};
use fermata_api::routes;

use crate::error::ClientError;
use crate::transport::Client;

impl Client {
    /// Returns the cluster's format and the nodes that hold it back.
    ///
    /// # Errors
    /// `membership_conflict` if the responding node supports only format 1.
    pub async fn cluster_format(&self) -> Result<FormatView, ClientError> {
        let response = self.get(routes::FORMAT.to_owned()).await;
        self.explain_old_nodes(2, response).await
    }

    /// Raises the cluster's format, even if nodes run with `--hold-format`. Older binaries cannot
    /// be used afterwards. Safe to repeat.
    ///
    /// # Errors
    /// `membership_conflict`, naming the nodes that are too old or unreachable.
    pub async fn upgrade_cluster(&self) -> Result<FormatView, ClientError> {
        let request = UpgradeRequest::default();
        let response = self.post(routes::UPGRADE.to_owned(), &request).await;
        let view: FormatView = self.explain_old_nodes(2, response).await?;
        // An old leader reports success at its own newest format, although other nodes are newer.
        if let Ok(cluster) = self.cluster().await
            && let Some(newest) = cluster.nodes.iter().filter_map(|it| it.format_max).max()
            && let Some(error) = old_nodes_error(&cluster, newest)
        {
            return Err(error);
        }
        Ok(view)
    }

    /// Sets cluster time to the clocks of a majority of the nodes. Safe to repeat.
    ///
    /// # Errors
    /// `membership_conflict` if the clocks disagree, or before format 5.
    pub async fn set_cluster_time(&self) -> Result<TimeChange, ClientError> {
        let response = self
            .post(routes::TIME.to_owned(), &SetTimeRequest::default())
            .await;
        self.explain_old_nodes(5, response).await
    }

    /// Like [`Client::audit`], with the before and after values of each change.
    ///
    /// # Errors
    /// `membership_conflict` on format 1, naming the nodes that hold the cluster back.
    pub async fn audit_values(&self, query: &PageQuery) -> Result<Page<AuditEntry>, ClientError> {
        let mut query = AuditQuery::from(query.clone());
        query.values = Some(true);
        let response = self.page(routes::AUDIT, &query).await;
        self.explain_old_nodes(2, response).await
    }

    /// A node that predates a feature only reports an unknown route or field. Replaces that error
    /// with one that names the nodes to upgrade.
    pub(crate) async fn explain_old_nodes<T>(
        &self,
        format: u32,
        response: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let code = response.as_ref().err().and_then(ClientError::code);
        if !matches!(code, Some(ErrorCode::NotFound | ErrorCode::UnknownField)) {
            return response;
        }
        let Ok(cluster) = self.cluster().await else {
            return response;
        };
        old_nodes_error(&cluster, format).map_or(response, Err)
    }
}

/// Names the nodes that keep the cluster below `format`, if there are any.
fn old_nodes_error(cluster: &ClusterView, format: u32) -> Option<ClientError> {
    let describe = |node: &NodeView| match node.format_max {
        None => Some(format!("node {} is unreachable", node.id)),
        Some(max) if max < format => Some(format!(
            "node {} runs a binary that supports only format {max}",
            node.id
        )),
        Some(_) => None,
    };
    let blockers: Vec<String> = cluster.nodes.iter().filter_map(describe).collect();
    if cluster.format >= format || blockers.is_empty() {
        return None;
    }
    let detail = format!(
        "this request needs format {format}, but the cluster is on format {}: {}",
        cluster.format,
        blockers.join("; ")
    );
    Some(ProblemDetails::new(ErrorCode::MembershipConflict, detail).into())
}
