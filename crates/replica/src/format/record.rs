//! A record that stands alone: what it is, its version, its checksum, its body.
//!
//! ```text
//! kind: u8 | version: u8 | crc32 of place, kind, version and body: u32 LE | body
//! ```
//!
//! The place is what the record is found under (a key, a file's name). It is not stored again but
//! is part of the checksum, so that a record that lies in another's place is found out.

use super::FormatError;

/// What a record is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Whose folder it is.
    Identity = 1,
    /// Part of a snapshot's stream.
    Chunk = 2,
    /// What a whole snapshot is.
    Manifest = 3,
    /// What a snapshot is that a peer sends, and that is not whole yet.
    Arriving = 4,
    /// That the folder was put back to an earlier state.
    PutBack = 5,
}

impl Kind {
    /// Its name in messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Kind::Identity => "an identity",
            Kind::Chunk => "a snapshot chunk",
            Kind::Manifest => "a snapshot manifest",
            Kind::Arriving => "the outline of a snapshot that arrives",
            Kind::PutBack => "the mark of a folder that was put back",
        }
    }

    /// The version that is written.
    #[must_use]
    pub const fn version(self) -> u8 {
        match self {
            Kind::Identity | Kind::Chunk | Kind::Manifest | Kind::Arriving | Kind::PutBack => 1,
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

fn checksum(place: &[u8], kind: u8, version: u8, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(place);
    hasher.update(&[kind, version]);
    hasher.update(body);
    hasher.finalize()
}

/// Wraps a body into a record of the present version.
#[must_use]
pub fn seal(kind: Kind, place: &[u8], body: &[u8]) -> Vec<u8> {
    seal_as(kind, kind.version(), place, body)
}

pub(super) fn seal_as(kind: Kind, version: u8, place: &[u8], body: &[u8]) -> Vec<u8> {
    let sum = checksum(place, kind as u8, version, body);
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(&[kind as u8, version]);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Checks a record and gives its version and body.
///
/// # Errors
/// It is of another kind, of an unknown version, or not what was written at this place.
pub fn open<'a>(kind: Kind, place: &[u8], bytes: &'a [u8]) -> Result<(u8, &'a [u8]), FormatError> {
    let what = kind.name();
    let Some((header, body)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(FormatError::damaged(
            what,
            format!("{} bytes are too few", bytes.len()),
        ));
    };
    let [found, version, a, b, c, d] = *header;
    if u32::from_le_bytes([a, b, c, d]) != checksum(place, found, version, body) {
        return Err(FormatError::damaged(what, "its checksum differs"));
    }
    if found != kind as u8 {
        return Err(FormatError::damaged(
            what,
            format!("it is a record of kind {found}"),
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
