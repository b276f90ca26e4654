//! Resumes interrupted snapshot transfers.
//!
//! Received chunks and their outline survive disconnects and restarts. A peer that offers the same
//! outline sends only the rest; a different one replaces the partial snapshot. There is at most
//! one, and it is dropped once installed or covered by a newer snapshot.
//!
//! Stored data is reread before resuming. The transfer continues at the first chunk that is missing or
//! corrupt. If the stream's checksum fails, everything is discarded and the transfer restarts.
//!
//! The newest connection wins, because a leader reconnects long before this node notices that the
//! old connection is dead.
//!
//! The sender also starts over if the receiver is too old to resume.

use super::snapshot::{
    Backend, Generation, Recovery, Request, Retention, SnapshotReader, SnapshotWriter,
};
use crate::format::FormatError;
use crate::format::log::LogId;
use crate::format::snapshot::{Arriving, CHUNK_BYTES};
use crate::format::wire::{SNAPSHOT_PART_BYTES_MAX, SnapshotOutline};
use crate::model::error::ReplicaError;
use std::sync::Arc;
use tokio::sync::{Mutex, OwnedMutexGuard};

/// Shared handle to the single partial snapshot.
#[derive(Clone, Debug)]
pub(super) struct PartialSlot(Arc<Mutex<Transfer>>);

#[derive(Debug)]
struct Transfer {
    /// The number of the valid permit; incremented per transfer attempt.
    permit: u64,
    kept: Option<PartialSnapshot>,
}

#[derive(Clone, Debug)]
struct PartialSnapshot {
    outline: SnapshotOutline,
    generation: Arc<Generation>,
}

impl PartialSlot {
    /// Starts with the partial snapshot found at startup, if any.
    pub(super) fn new(backend: &Backend, found: Option<Arriving>) -> PartialSlot {
        let kept = found.map(|found| PartialSnapshot {
            outline: found.outline,
            generation: backend.generation(found.generation, Retention::Partial),
        });
        PartialSlot(Arc::new(Mutex::new(Transfer { permit: 0, kept })))
    }
}

impl Transfer {
    fn abandon(&mut self) {
        if let Some(kept) = self.kept.take() {
            kept.generation.abandon();
        }
    }

    fn is_covered(&self, last: Option<LogId>) -> bool {
        let kept = self.kept.as_ref();
        kept.is_some_and(|kept| kept.outline.last <= last)
    }
}

/// Permission to write the partial snapshot; revoked by the next connection.
#[derive(Debug)]
pub(super) struct WritePermit {
    number: u64,
    partial: PartialSlot,
}

impl WritePermit {
    /// Checks the permit, and keeps it valid until the guard is dropped.
    pub(super) async fn take(&self) -> Result<impl Sized + use<>, ReplicaError> {
        let slot: OwnedMutexGuard<Transfer> = Arc::clone(&self.partial.0).lock_owned().await;
        if slot.permit == self.number {
            Ok(slot)
        } else {
            Err(ReplicaError::ArrivesAnew)
        }
    }
}

impl Recovery {
    /// Starts or resumes receiving a snapshot. The writer is positioned after the stored data.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn resume(&self, outline: &SnapshotOutline) -> Result<SnapshotWriter, ReplicaError> {
        let mut slot = self.partial.0.lock().await;
        slot.permit += 1;
        let kept = slot.kept.clone();
        if let Some(kept) = kept.filter(|kept| kept.outline == *outline) {
            let permit = self.permit(&slot);
            match self.verify_received(&kept, permit).await {
                Ok(writer) => return Ok(writer),
                Err(error @ (ReplicaError::Damaged { .. } | ReplicaError::Format(_))) => {
                    tracing::warn!(%error, "discarding partial snapshot");
                }
                Err(error) => return Err(error),
            }
        }
        self.start(&mut slot, outline).await
    }

    /// Starts receiving a snapshot from byte 0, discarding any partial one.
    ///
    /// # Errors
    /// The disk failed.
    pub async fn receive(&self, outline: &SnapshotOutline) -> Result<SnapshotWriter, ReplicaError> {
        let mut slot = self.partial.0.lock().await;
        slot.permit += 1;
        self.start(&mut slot, outline).await
    }

    async fn start(
        &self,
        slot: &mut Transfer,
        outline: &SnapshotOutline,
    ) -> Result<SnapshotWriter, ReplicaError> {
        slot.abandon();
        let begin = |responder| Request::Begin {
            arriving: Some(Box::new(outline.clone())),
            responder,
        };
        let number = self.backend.ask(begin).await?;
        let generation = self.backend.generation(number, Retention::Partial);
        slot.kept = Some(PartialSnapshot {
            outline: outline.clone(),
            generation: Arc::clone(&generation),
        });
        let permit = self.permit(slot);
        Ok(SnapshotWriter::new(generation, Some(permit)))
    }

    fn permit(&self, slot: &Transfer) -> WritePermit {
        WritePermit {
            number: slot.permit,
            partial: self.partial.clone(),
        }
    }

    async fn verify_received(
        &self,
        kept: &PartialSnapshot,
        permit: WritePermit,
    ) -> Result<SnapshotWriter, ReplicaError> {
        let invalid = |why: &str| Err(FormatError::received(why.to_owned()).into());
        let number = kept.generation.number;
        let held = |responder| Request::Held {
            generation: number,
            responder,
        };
        let held = self.backend.ask(held).await?;
        // Only the last chunk may be short.
        let is_end = held == kept.outline.bytes;
        if held > kept.outline.bytes || !(is_end || held % CHUNK_BYTES as u64 == 0) {
            return invalid("stored size does not match the declared size");
        }
        let mut writer = SnapshotWriter::new(Arc::clone(&kept.generation), Some(permit));
        while writer.bytes() < held {
            let left = held - writer.bytes();
            let bytes_max = left.min(SNAPSHOT_PART_BYTES_MAX.into()) as usize;
            let piece = self.backend.read(number, writer.bytes(), bytes_max).await?;
            if piece.is_empty() {
                return invalid("missing chunk");
            }
            writer.skip_stored(&piece);
        }
        Ok(writer)
    }

    /// Discards a received snapshot that does not match its outline, so that a retry starts over.
    pub async fn reject(&self, arrived: &SnapshotReader) {
        let mut slot = self.partial.0.lock().await;
        let kept = slot.kept.as_ref();
        if kept.is_some_and(|kept| Arc::ptr_eq(&kept.generation, &arrived.generation)) {
            slot.abandon();
        }
    }

    /// Discards the partial snapshot if it ends at or before `last`.
    pub(crate) async fn discard_partial_up_to(&self, last: Option<LogId>) {
        let mut slot = self.partial.0.lock().await;
        if slot.is_covered(last) {
            slot.abandon();
        }
    }

    /// Like [`Recovery::discard_partial_up_to`], for startup, when the lock is uncontended.
    pub(crate) fn discard_partial_at_startup(&self, last: Option<LogId>) {
        if let Ok(mut slot) = self.partial.0.try_lock()
            && slot.is_covered(last)
        {
            slot.abandon();
        }
    }
}
