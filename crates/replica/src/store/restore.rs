//! Rebuilds a state from a snapshot stream.

use crate::format::snapshot::{Manifest, RowReader};
use fermata_pool::ClusterState;
use fermata_pool::snapshot::{Restore, Row};
use std::sync::mpsc;

/// Stream bytes that [`restore_in_parallel`] decodes before it passes their rows on.
const BATCH_BYTES: u64 = 64 << 10;
/// Batches by which decoding may run ahead.
const BATCHES_AHEAD_MAX: usize = 16;

/// Splits a stream into rows, and verifies it against its manifest.
#[derive(Debug, Default)]
struct Decoder {
    reader: RowReader,
    checksum: crc32fast::Hasher,
    rows: u64,
    bytes: u64,
}

impl Decoder {
    fn push(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.checksum.update(piece);
        self.reader.push(piece);
    }

    fn next_row(&mut self) -> Result<Option<Row<'static>>, String> {
        let row = self.reader.next_row().map_err(|why| why.to_string())?;
        self.rows += u64::from(row.is_some());
        Ok(row)
    }

    fn verify(&self, manifest: &Manifest) -> Result<(), String> {
        let found = (self.rows, self.bytes, self.checksum.clone().finalize());
        let wanted = (manifest.rows, manifest.bytes, manifest.checksum);
        if found != wanted {
            return Err(format!(
                "invalid (rows, bytes, checksum): got {found:?}, expected {wanted:?}"
            ));
        }
        Ok(())
    }
}

/// Incrementally restores a state.
#[derive(Debug, Default)]
pub(crate) struct RowRestore {
    decoder: Decoder,
    restore: Restore,
}

impl RowRestore {
    pub(crate) fn push(&mut self, piece: &[u8]) -> Result<(), String> {
        self.decoder.push(piece);
        while let Some(row) = self.decoder.next_row()? {
            self.restore.push(row).map_err(|why| why.to_string())?;
        }
        Ok(())
    }

    /// The number of rows so far.
    pub(crate) fn rows(&self) -> u64 {
        self.decoder.rows
    }

    pub(crate) fn finish(self, manifest: &Manifest) -> Result<ClusterState, String> {
        self.decoder.verify(manifest)?;
        self.into_pool()
    }

    /// Ends a stream whose length and checksum the caller has verified.
    pub(crate) fn into_pool(self) -> Result<ClusterState, String> {
        if !self.decoder.reader.is_empty() {
            return Err("the last row is truncated".to_owned());
        }
        self.restore.finish().map_err(|why| why.to_string())
    }
}

/// Reads and decodes the stream on a second thread, while this one builds the state. `invalid`
/// makes the error for a stream that cannot be restored.
pub(super) fn restore_in_parallel<E: Send>(
    pieces: impl Iterator<Item = Result<Vec<u8>, E>> + Send,
    manifest: &Manifest,
    invalid: impl Fn(String) -> E + Sync,
) -> Result<ClusterState, E> {
    let (sender, batches) = mpsc::sync_channel::<Vec<Row<'static>>>(BATCHES_AHEAD_MAX);
    let invalid = &invalid;
    let decode = move || {
        let (mut decoder, mut batch, mut sent_bytes) = (Decoder::default(), Vec::new(), 0);
        for piece in pieces {
            decoder.push(&piece?);
            while let Some(row) = decoder.next_row().map_err(invalid)? {
                batch.push(row);
            }
            if decoder.bytes - sent_bytes >= BATCH_BYTES {
                sent_bytes = decoder.bytes;
                let next = Vec::with_capacity(batch.len());
                if sender.send(std::mem::replace(&mut batch, next)).is_err() {
                    // The receiver has failed, and reports why.
                    return Ok(decoder);
                }
            }
        }
        let _ = sender.send(batch);
        Ok(decoder)
    };
    std::thread::scope(|scope| {
        let decoding = scope.spawn(decode);
        let mut restore = Restore::default();
        for row in batches.into_iter().flatten() {
            restore.push(row).map_err(|why| invalid(why.to_string()))?;
        }
        let decoded: Result<Decoder, E> = decoding
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let decoder = decoded?;
        RowRestore { decoder, restore }
            .finish(manifest)
            .map_err(invalid)
    })
}
