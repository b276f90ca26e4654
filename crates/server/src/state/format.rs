//! Checks that the cluster's format supports a request.

use fermata_api::problem::{ErrorCode, ProblemDetails};
use fermata_pool::ClusterState;
use fermata_replica::{FormatBlocker, NodeId};

use crate::protocol::response::ApiError;
use crate::state::AppState;

impl AppState {
    /// Fails unless the cluster has at least this format.
    pub(crate) async fn require_format(&self, format: u32) -> Result<(), ApiError> {
        if self.replica.applied_format() >= format {
            return Ok(());
        }
        let blockers = Box::pin(self.replica.format_blockers(format)).await?;
        if self.replica.applied_format() >= format {
            return Ok(());
        }
        Err(self.format_conflict(format, &blockers))
    }

    /// The code is `membership_conflict`, on which clients match.
    pub(crate) fn format_conflict(
        &self,
        format: u32,
        blockers: &[(NodeId, FormatBlocker)],
    ) -> ApiError {
        let current = self.replica.read(ClusterState::format);
        let mut causes: Vec<String> = blockers
            .iter()
            .map(|&(node, why)| describe(node, why))
            .collect();
        if blockers.is_empty() {
            causes.push("all nodes support it, so retry in a few seconds".to_owned());
        } else if blockers.iter().all(|(_, why)| *why == FormatBlocker::Held) {
            causes.push("run `fermata cluster upgrade`".to_owned());
        }
        let detail = format!(
            "this request needs format {format}, but the cluster is on format {current}: {}",
            causes.join("; ")
        );
        ProblemDetails::new(ErrorCode::MembershipConflict, detail).into()
    }
}

pub(crate) fn describe(node: NodeId, why: FormatBlocker) -> String {
    match why {
        FormatBlocker::Unsupported { format_max } => {
            format!("node {node} runs a binary that supports only format {format_max}")
        }
        FormatBlocker::Unreachable => format!("node {node} is unreachable"),
        FormatBlocker::Held => format!("node {node} runs with --hold-format"),
    }
}
