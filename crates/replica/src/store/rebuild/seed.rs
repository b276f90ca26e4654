//! Writes the store of a new cluster: one snapshot, one voter and an empty log.

use super::source::Source;
use crate::format::log::{LogId, MemberRecord, MembershipRecord};
use crate::format::raft::{StoredMembership, Vote};
use crate::model::error::ReplicaError;
use crate::store::data_dir::{Owner, Store};
use crate::store::database::closed::await_closed;
use crate::store::state_dir;
use fermata_pool::ClusterState;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use std::io;
use std::path::Path;

/// Returns the digest of the new state, once the store is durable and closed. Its log continues after `index`.
pub(super) async fn write(
    directory: &Path,
    mut source: Source,
    owner: Owner,
    index: u64,
) -> Result<u64, ReplicaError> {
    source.pool.mark_restored();
    let digest = source.pool.digest();
    // The term continues, because the state accepts only a leader with a higher one (S39).
    let last = LogId {
        term: source.last.term,
        index,
    };
    let membership = MembershipRecord {
        voters: vec![vec![owner.node]],
        // The node records its addresses when it starts.
        members: vec![MemberRecord {
            node: owner.node,
            peer: String::new(),
            client_url: String::new(),
        }],
    };
    let membership = StoredMembership::new(Some(last.into()), membership.try_into()?);
    let store = Store::open(directory, owner)?;
    store.machine.seed(*source.pool, last.into(), membership);
    persist(store, last)
        .await
        .map_err(ReplicaError::io("writing", directory))?;
    await_closed(&directory.join(state_dir::FOLDER))?;
    Ok(digest)
}

/// Checks that the store opens with the expected state.
pub(super) fn verify(directory: &Path, owner: Owner, digest: u64) -> Result<(), ReplicaError> {
    let found = Store::open(directory, owner)?
        .machine
        .shared()
        .read(ClusterState::digest);
    if found != digest {
        let cause = io::Error::other("the state differs from what was written");
        return Err(ReplicaError::io("verifying", directory)(cause));
    }
    await_closed(&directory.join(state_dir::FOLDER))
}

async fn persist(mut store: Store, last: LogId) -> io::Result<()> {
    let mut builder = store.machine.get_snapshot_builder().await;
    builder.build_snapshot().await?;
    let vote = Vote::new(last.term.saturating_add(1), store.identity.node);
    store.log.save_vote(&vote).await?;
    store.log.purge(last.into()).await?;
    store.log.flush().await
}
