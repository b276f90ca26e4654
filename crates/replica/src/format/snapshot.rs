//! Snapshot encoding: a chunked stream of rows, and a manifest.
//!
//! Each row is `length: u32 LE | bincode of the row`, both on disk and on the wire. The stream is
//! split into chunks of [`CHUNK_BYTES`], regardless of row boundaries; the last may be shorter. A
//! snapshot is complete once its manifest exists.

use super::log::{LogId, MembershipRecord};
use super::raft::{SnapshotMeta, StoredMembership};
use super::record::{HEADER_BYTES, Kind, MANIFEST_SINCE_FORMAT_2, open, seal, seal_as};
use super::wire::SnapshotOutline;
use super::{FormatError, decode, encode_into};
use fermata_pool::format::{FORMAT_FIRST, FORMAT_LATEST};
use fermata_pool::snapshot::Row;
use serde::{Deserialize, Serialize};

/// Maximum chunk size with header. sled would put larger values in separate files.
pub const STORED_CHUNK_BYTES_MAX: usize = 4 << 10;
/// Stream bytes in every chunk but the last.
pub const CHUNK_BYTES: usize = STORED_CHUNK_BYTES_MAX - HEADER_BYTES;
/// Maximum row size. Event definitions and jobs with parameters are the largest rows.
pub const ROW_BYTES_MAX: u64 = 4 << 20;
/// Maximum manifest size.
pub const MANIFEST_BYTES_MAX: u64 = 128 << 10;

/// Metadata of a complete snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The last entry included, if any.
    pub last: Option<LogId>,
    /// Log id of the membership entry.
    pub membership_at: Option<LogId>,
    /// The membership.
    pub membership: MembershipRecord,
    /// Number of rows in the snapshot.
    pub rows: u64,
    /// Stream length in bytes.
    pub bytes: u64,
    /// crc32 of the stream.
    pub checksum: u32,
}

impl Manifest {
    /// The number of chunks in the stream.
    #[must_use]
    pub fn chunks(&self) -> u64 {
        self.bytes.div_ceil(CHUNK_BYTES as u64)
    }

    /// Converts to openraft's snapshot metadata.
    ///
    /// # Errors
    /// The membership is inconsistent.
    pub fn meta(&self) -> Result<SnapshotMeta, FormatError> {
        Ok(SnapshotMeta {
            last_log_id: self.last.map(Into::into),
            last_membership: StoredMembership::new(
                self.membership_at.map(Into::into),
                self.membership.clone().try_into()?,
            ),
        })
    }

    /// Encodes the record for this key.
    ///
    /// # Errors
    /// It exceeds [`MANIFEST_BYTES_MAX`].
    pub fn to_bytes(&self, key: &[u8]) -> Result<Vec<u8>, FormatError> {
        self.to_bytes_for(FORMAT_FIRST, key)
    }

    /// Like [`Manifest::to_bytes`], for a snapshot of the given state format.
    pub(crate) fn to_bytes_for(&self, format: u32, key: &[u8]) -> Result<Vec<u8>, FormatError> {
        let version = if format > FORMAT_FIRST {
            MANIFEST_SINCE_FORMAT_2
        } else {
            Kind::Manifest.version()
        };
        let mut body = Vec::new();
        encode_into("a snapshot manifest", self, MANIFEST_BYTES_MAX, &mut body)?;
        Ok(seal_as(Kind::Manifest, version, key, &body))
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// Unknown version or corrupt data.
    pub fn from_bytes(key: &[u8], bytes: &[u8]) -> Result<Manifest, FormatError> {
        let (_version, body) = open(Kind::Manifest, key, bytes)?;
        decode("a snapshot manifest", body, MANIFEST_BYTES_MAX)
    }
}

/// Metadata of a partially received snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arriving {
    /// The generation that holds its chunks.
    pub generation: u64,
    /// The sender's description of the snapshot.
    pub outline: SnapshotOutline,
}

const PARTIAL_KEY: &[u8] = b"arriving";

impl Arriving {
    /// Encodes the record.
    ///
    /// # Errors
    /// It exceeds [`MANIFEST_BYTES_MAX`].
    pub fn to_bytes(&self) -> Result<Vec<u8>, FormatError> {
        let mut body = Vec::new();
        encode_into(Kind::Arriving.name(), self, MANIFEST_BYTES_MAX, &mut body)?;
        Ok(seal(Kind::Arriving, PARTIAL_KEY, &body))
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// Unknown version or corrupt data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Arriving, FormatError> {
        let (_version, body) = open(Kind::Arriving, PARTIAL_KEY, bytes)?;
        decode(Kind::Arriving.name(), body, MANIFEST_BYTES_MAX)
    }
}

// The released name.

/// Marks a data directory that was found to be rolled back to an earlier state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackMarker {
    /// The last log index, if any.
    pub last: Option<u64>,
    /// The highest index that the node acknowledged.
    pub acknowledged: u64,
}

const ROLLBACK_KEY: &[u8] = b"put_back";
const ROLLBACK_BYTES_MAX: u64 = 64;

impl RollbackMarker {
    /// Encodes the record.
    ///
    /// # Errors
    /// None in practice, since its size is bounded.
    pub fn to_bytes(&self) -> Result<Vec<u8>, FormatError> {
        let mut body = Vec::new();
        encode_into(Kind::Rollback.name(), self, ROLLBACK_BYTES_MAX, &mut body)?;
        Ok(seal(Kind::Rollback, ROLLBACK_KEY, &body))
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// Unknown version or corrupt data.
    pub fn from_bytes(bytes: &[u8]) -> Result<RollbackMarker, FormatError> {
        let (_version, body) = open(Kind::Rollback, ROLLBACK_KEY, bytes)?;
        decode(Kind::Rollback.name(), body, ROLLBACK_BYTES_MAX)
    }

    /// Describes the rollback, for error messages.
    #[must_use]
    pub fn why(&self) -> String {
        let ends = match self.last {
            Some(last) => format!("its log ends at entry {last}"),
            None => "its log is empty".to_owned(),
        };
        format!(
            "the data directory was rolled back: {ends}, but this node had acknowledged entries \
             up to {}",
            self.acknowledged
        )
    }
}

/// Identifies a data directory. Stored both in the log's `IDENTITY` file and in sled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster id, chosen at random at bootstrap.
    pub cluster: u128,
    /// The node id.
    pub node: u64,
    /// A random id that ties this directory's log and snapshots together.
    pub store: u128,
}

const IDENTITY_KEY: &[u8] = b"identity";
const IDENTITY_BYTES_MAX: u64 = 64;

impl Identity {
    /// Encodes the record.
    ///
    /// # Errors
    /// None in practice, since its size is bounded.
    pub fn to_bytes(&self) -> Result<Vec<u8>, FormatError> {
        let mut body = Vec::new();
        encode_into("an identity", self, IDENTITY_BYTES_MAX, &mut body)?;
        Ok(seal(Kind::Identity, IDENTITY_KEY, &body))
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// Unknown version or corrupt data.
    pub fn from_bytes(bytes: &[u8]) -> Result<Identity, FormatError> {
        let (_version, body) = open(Kind::Identity, IDENTITY_KEY, bytes)?;
        decode("an identity", body, IDENTITY_BYTES_MAX)
    }
}

/// Appends a row to a stream.
///
/// # Errors
/// It is larger than [`ROW_BYTES_MAX`].
pub fn encode_row(row: &Row<'_>, stream: &mut Vec<u8>) -> Result<(), FormatError> {
    let start = stream.len();
    stream.extend_from_slice(&[0; 4]);
    encode_into("a snapshot row", row, ROW_BYTES_MAX, stream)?;
    let len = (stream.len() - start - 4) as u32;
    if let Some(prefix) = stream.get_mut(start..start + 4) {
        prefix.copy_from_slice(&len.to_le_bytes());
    }
    Ok(())
}

/// The state format of a snapshot, from the start of its stream. In every format the stream begins
/// with the header row's length, its tag and then the format, so no row needs to be decoded.
pub(crate) fn stream_format(stream: &[u8]) -> Option<u32> {
    match *stream.first_chunk::<12>()? {
        [_, _, _, _, 0, 0, 0, 0, format @ ..] => Some(u32::from_le_bytes(format)),
        _ => None,
    }
}

/// Incrementally decodes rows from a snapshot stream.
#[derive(Debug, Default)]
pub struct RowReader {
    pending: Vec<u8>,
    taken: usize,
    format: Option<u32>,
}

impl RowReader {
    /// Adds the next piece.
    pub fn push(&mut self, piece: &[u8]) {
        self.pending.drain(..self.taken);
        self.taken = 0;
        self.pending.extend_from_slice(piece);
        self.format = self.format.or_else(|| stream_format(&self.pending));
    }

    /// Returns the next complete row, if any.
    ///
    /// # Errors
    /// The buffered data is not a valid row.
    pub fn next_row(&mut self) -> Result<Option<Row<'static>>, FormatError> {
        let what = "a snapshot row";
        let rest = self.pending.get(self.taken..).unwrap_or_default();
        let Some((len, rest)) = rest.split_first_chunk::<4>() else {
            return Ok(None);
        };
        let len = u32::from_le_bytes(*len);
        if u64::from(len) > ROW_BYTES_MAX {
            return Err(FormatError::TooLarge {
                what,
                given: len.into(),
                most: ROW_BYTES_MAX,
            });
        }
        let Some(row) = rest.get(..len as usize) else {
            return Ok(None);
        };
        let row = decode(what, row, ROW_BYTES_MAX).map_err(|error| match self.format {
            Some(format) if format > FORMAT_LATEST => FormatError::Version {
                what: "a snapshot",
                given: u8::try_from(format).unwrap_or(u8::MAX),
                most: FORMAT_LATEST as u8,
            },
            _ => error,
        })?;
        self.taken += 4 + len as usize;
        Ok(Some(row))
    }

    /// Whether all buffered bytes have been consumed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.pending.len() == self.taken
    }
}
