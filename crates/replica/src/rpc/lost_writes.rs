//! Stops this node if the leader would overwrite entries that it knows to be committed (S176).
//!
//! Raft rules that out, unless a voter has lost an acknowledged write and then helped to elect this leader. This
//! node may have the only copy, so it keeps its log, and leaves the choice to the operator.

use crate::core::Core;
use crate::format::log::LogId;
use crate::format::raft::TypeConfig;
use crate::format::wire::Answer;
use crate::model::error::ReplicaError;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;

/// This node's last committed entry, if the leader has one of a later term in its place or before it.
pub(super) fn find(core: &Core, request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    let metrics = core.network.metrics.get()?;
    let committed = LogId::from(metrics.borrow_watched().local_committed?);
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let ids = request.prev_log_id.into_iter().chain(entries);
    let mut ids = ids
        .map(LogId::from)
        .take_while(|id| id.index <= committed.index);
    ids.any(|id| id.term > committed.term).then_some(committed)
}

pub(super) async fn stop(core: &Core, committed: LogId) -> Answer {
    let cause = ReplicaError::NotJoined {
        why: format!(
            "this node holds acknowledged writes that the cluster has lost, up to entry {} in {}. To go on \
             without them, remove it from the cluster, then rejoin with an empty data directory and a new node \
             id. To keep them instead of all later writes, stop every node, run `fermata recover \
             --accept-data-loss` on this one, and start the others with empty data directories",
            committed.index, core.data_dir
        ),
    };
    let why = cause.to_string();
    core.state.halt(cause);
    // Raft has stopped either way.
    let _ = core.raft.shutdown().await;
    Answer::Refused { why }
}
