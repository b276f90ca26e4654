//! A self-contained record with a kind, version and checksum.
//!
//! ```text
//! kind: u8 | version: u8 | crc32 of key, kind, version and body: u32 LE | body
//! ```
//!
//! `key` is the record's key or file name. It is checksummed but not stored, which detects a
//! record under the wrong key.

use super::FormatError;

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// The identity of the data directory.
    Identity = 1,
    /// Part of a snapshot's stream.
    Chunk = 2,
    /// Metadata of a complete snapshot.
    Manifest = 3,
    /// Metadata of a partially received snapshot.
    Arriving = 4,
    /// Marks a data directory that was found to be rolled back to an earlier state.
    Rollback = 5,
}

impl Kind {
    /// Its name in messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Identity => "an identity",
            Kind::Chunk => "a snapshot chunk",
            Kind::Manifest => "a snapshot manifest",
            Kind::Arriving => "a partial snapshot outline",
            Kind::Rollback => "a stale directory marker",
        }
    }

    /// The version that is written.
    #[must_use]
    pub const fn version(self) -> u8 {
        match self {
            Kind::Identity | Kind::Chunk | Kind::Manifest | Kind::Arriving | Kind::Rollback => 1,
        }
    }

    /// The newest version that can be read.
    const fn version_max(self) -> u8 {
        match self {
            Kind::Manifest => MANIFEST_SINCE_FORMAT_2,
            other => other.version(),
        }
    }
}

/// Manifest version for snapshots newer than format 1. The body is the same; the version makes a
/// format 1 binary report a newer writer instead of failing on an unknown row.
pub(super) const MANIFEST_SINCE_FORMAT_2: u8 = 2;

/// Bytes before a record's body.
pub const HEADER_BYTES: usize = 6;

fn checksum(key: &[u8], kind: u8, version: u8, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(&[kind, version]);
    hasher.update(body);
    hasher.finalize()
}

/// Wraps a body in a record of the current version.
#[must_use]
pub fn seal(kind: Kind, key: &[u8], body: &[u8]) -> Vec<u8> {
    seal_as(kind, kind.version(), key, body)
}

pub(super) fn seal_as(kind: Kind, version: u8, key: &[u8], body: &[u8]) -> Vec<u8> {
    let sum = checksum(key, kind as u8, version, body);
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(&[kind as u8, version]);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Verifies a record and returns its version and body.
///
/// # Errors
/// Wrong kind, unknown version or checksum mismatch.
pub fn open<'a>(kind: Kind, key: &[u8], bytes: &'a [u8]) -> Result<(u8, &'a [u8]), FormatError> {
    let what = kind.name();
    let Some((header, body)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(FormatError::damaged(
            what,
            format!("truncated to {} bytes", bytes.len()),
        ));
    };
    let [found, version, a, b, c, d] = *header;
    if u32::from_le_bytes([a, b, c, d]) != checksum(key, found, version, body) {
        return Err(FormatError::damaged(what, "checksum mismatch"));
    }
    if found != kind as u8 {
        return Err(FormatError::damaged(
            what,
            format!("unexpected record kind {found}"),
        ));
    }
    if version == 0 || version > kind.version_max() {
        return Err(FormatError::Version {
            what,
            given: version,
            most: kind.version_max(),
        });
    }
    Ok((version, body))
}
