//! Rebuilds a pool from a snapshot stream.

use crate::format::snapshot::{Manifest, RowReader};
use fermata_pool::Pool;
use fermata_pool::snapshot::Restore;

/// Incrementally restores a pool, and verifies the stream against its manifest.
#[derive(Debug, Default)]
pub(crate) struct RowRestore {
    reader: RowReader,
    restore: Restore,
    checksum: crc32fast::Hasher,
    pub(crate) rows: u64,
    bytes: u64,
}

impl RowRestore {
    pub(crate) fn push(&mut self, piece: &[u8]) -> Result<(), String> {
        self.bytes += piece.len() as u64;
        self.checksum.update(piece);
        self.reader.push(piece);
        while let Some(row) = self.reader.next_row().map_err(|why| why.to_string())? {
            self.rows += 1;
            self.restore.push(row).map_err(|why| why.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn finish(self, manifest: &Manifest) -> Result<Pool, String> {
        let found = (self.rows, self.bytes, self.checksum.clone().finalize());
        let wanted = (manifest.rows, manifest.bytes, manifest.checksum);
        if found != wanted {
            return Err(format!(
                "invalid (rows, bytes, checksum): got {found:?}, expected {wanted:?}"
            ));
        }
        self.into_pool()
    }

    /// Ends a stream whose length and checksum the caller has verified.
    pub(crate) fn into_pool(self) -> Result<Pool, String> {
        if !self.reader.is_empty() {
            return Err("the last row is truncated".to_owned());
        }
        self.restore.finish().map_err(|why| why.to_string())
    }
}
