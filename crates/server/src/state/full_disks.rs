//! Refuses new work while the nodes' disks are almost full (S177).
//!
//! Disk space differs between nodes, so the leader decides before it proposes, and `apply` never sees it.

use std::iter::repeat_n;

use fermata_pool::ClusterState;
use fermata_pool::attribute::Attribute;
use fermata_pool::command::{Command, Submission};
use fermata_pool::named_quota::QuotaUse;
use fermata_pool::outcome::{Outcome, Refusal};
use tokio::time::timeout_at;

use crate::protocol::deadline::Deadline;
use crate::protocol::response::ApiError;
use crate::state::AppState;

impl AppState {
    /// Commits all commands except new work, which gets `cluster_full`.
    pub(super) async fn commit_except_new_work(
        &self,
        deadline: Deadline,
        commands: Vec<Command>,
    ) -> Result<Vec<Outcome>, ApiError> {
        let find_new = |state: &ClusterState| {
            Vec::from_iter(commands.iter().map(|it| is_new_work(state, it, &[])))
        };
        let mut are_new = self.replica.read(find_new);
        if are_new.contains(&true) {
            // A command may repeat one that is still being committed.
            let confirmed = timeout_at(deadline.at, self.replica.confirm_proposals()).await;
            confirmed.map_err(|_| ApiError::quorum_timeout())??;
            are_new = self.replica.read(find_new);
        }
        let sizes = Vec::from_iter(commands.iter().map(Command::items));
        let others = commands
            .into_iter()
            .zip(&are_new)
            .filter(|(_, is_new)| !**is_new);
        let others = others.map(|(command, _)| command).collect();
        let mut applied = self.commit(deadline, others).await?.into_iter();
        let mut outcomes = Vec::new();
        for (items, is_new) in sizes.into_iter().zip(are_new) {
            if is_new {
                outcomes.extend(repeat_n(Outcome::Refused(Refusal::ClusterFull), items));
            } else {
                outcomes.extend(applied.by_ref().take(items));
            }
        }
        Ok(outcomes)
    }
}

/// Whether a command is a submission or take that neither repeats nor joins another. A charge reports
/// work that is already done.
fn is_new_work(state: &ClusterState, command: &Command, attributes: &[Attribute]) -> bool {
    let is_new_take = |take: &QuotaUse| {
        let is_known =
            |id| state.holder_of_id(id).is_some() || state.takes_granted(id, attributes).is_some();
        !take.is_charge && !take.id.as_deref().is_some_and(is_known)
    };
    match command {
        Command::With {
            command,
            attributes,
        } => is_new_work(state, command, attributes),
        Command::By { command, .. } => is_new_work(state, command, attributes),
        Command::Submit(request) => {
            state.holder_of_id(&request.id).is_none()
                && state
                    .duplicate_of(&Submission::new(request, attributes))
                    .is_none()
        }
        Command::UseQuota(take) => is_new_take(take),
        Command::TakeBatch(batch) => batch.take(0).is_some_and(|take| is_new_take(&take)),
        Command::Take(_) | Command::Spawn(_) => true,
        _ => false,
    }
}
