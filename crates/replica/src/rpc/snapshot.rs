//! Receives and installs snapshots from the leader.

use crate::core::Core;
use crate::format::FormatError;
use crate::format::raft::{self, SnapshotMeta, StoredMembership};
use crate::format::wire::{Answer, Request, SnapshotOutline};
use crate::model::error::ReplicaError;
use crate::peer::connection::{Connection, PeerError, stopped};
use crate::store::snapshot::SnapshotWriter;
use crate::store::state_machine::Snapshot;
use std::sync::atomic::Ordering;

struct Incoming {
    vote: raft::Vote,
    outline: SnapshotOutline,
    writer: SnapshotWriter,
}

pub(super) async fn receive_snapshots(
    core: &Core,
    mut connection: Connection,
) -> Result<(), PeerError> {
    let mut incoming = None;
    loop {
        let (request, tail) = connection.reader.next::<Request>().await?;
        let answer = receive(core, &mut incoming, request, &tail).await?;
        connection.writer.send(&answer, &[]).await?;
    }
}

async fn receive(
    core: &Core,
    incoming: &mut Option<Incoming>,
    request: Request,
    tail: &[u8],
) -> Result<Answer, PeerError> {
    match (request, incoming.as_mut()) {
        (Request::SnapshotBegin { vote, outline }, _) => {
            let writer = halt_on_disk_error(core, core.recovery.receive(&outline).await).await?;
            *incoming = Some(Incoming {
                vote: vote.into(),
                outline,
                writer,
            });
            Ok(Answer::SnapshotGoOn)
        }
        (Request::SnapshotResume { vote, outline }, _) => {
            let writer = halt_on_disk_error(core, core.recovery.resume(&outline).await).await?;
            let bytes = writer.bytes();
            if bytes > 0 {
                let whole = outline.bytes;
                tracing::info!(bytes, whole, "resuming snapshot transfer");
            }
            *incoming = Some(Incoming {
                vote: vote.into(),
                outline,
                writer,
            });
            Ok(Answer::SnapshotHeld { bytes })
        }
        (Request::SnapshotPart, Some(snapshot)) => {
            if snapshot.writer.bytes() + tail.len() as u64 > snapshot.outline.bytes {
                return Err(damaged("longer than its declared size"));
            }
            halt_on_disk_error(core, snapshot.writer.write(tail).await).await?;
            Ok(Answer::SnapshotGoOn)
        }
        (Request::SnapshotEnd, Some(_)) => match incoming.take() {
            Some(snapshot) => install(core, snapshot).await,
            None => Err(damaged("duplicate end of transfer")),
        },
        _ => Err(damaged("no transfer in progress")),
    }
}

/// Stops the node on a disk failure; otherwise the leader would resend the snapshot forever.
async fn halt_on_disk_error<T>(core: &Core, done: Result<T, ReplicaError>) -> Result<T, PeerError> {
    let has_failed = |error: &ReplicaError| match error {
        ReplicaError::Io { .. } | ReplicaError::Sled { .. } => true,
        // The database thread failed earlier, unless the node is shutting down.
        ReplicaError::Stopped => !core.stopping.load(Ordering::Relaxed),
        _ => false,
    };
    if let Some(error) = done.as_ref().err().filter(|error| has_failed(error)) {
        core.state.halt(error.clone());
        // Raft has stopped either way.
        let _ = core.raft.shutdown().await;
    }
    done.map_err(stopped)
}

async fn install(core: &Core, arrived: Incoming) -> Result<Answer, PeerError> {
    let reader = halt_on_disk_error(core, arrived.writer.finish().await).await?;
    let outline = arrived.outline;
    if reader.bytes() != outline.bytes || reader.checksum() != outline.checksum {
        core.recovery.reject(&reader).await;
        return Err(damaged("size or checksum mismatch"));
    }
    let snapshot = Snapshot {
        meta: SnapshotMeta {
            last_log_id: outline.last.map(Into::into),
            last_membership: StoredMembership::new(
                outline.membership_at.map(Into::into),
                outline.membership.try_into()?,
            ),
        },
        snapshot: reader,
    };
    let response = core
        .raft
        .install_full_snapshot(arrived.vote, snapshot)
        .await;
    Ok(Answer::SnapshotInstalled {
        vote: (&response.map_err(stopped)?.vote).into(),
    })
}

fn damaged(why: &'static str) -> PeerError {
    PeerError::Format(FormatError::damaged("a snapshot from a peer", why))
}
