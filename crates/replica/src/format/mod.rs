//! Encodings of everything that is stored or sent to a peer.
//!
//! All values go through bincode 1.3.3 with one configuration, [`options`]: fixed-width
//! little-endian integers, a size limit and no trailing bytes. Only our own types are encoded, never
//! openraft's. bincode is positional, so released types are frozen and enums grow only at the end;
//! `docs/development/formats.md` has the procedure, and `tests/fixtures` has the frozen bytes.
//!
//! | Record | Location | Version marker | Format 1 | Later formats | Integrity check |
//! |---|---|---|---|---|---|
//! | Log id, vote | Write-ahead log | Tag byte | 1 | 1 | Log checksum |
//! | Payload: blank, entry, membership | Write-ahead log, peers | First two bytes | 1 | 1 | Log or frame checksum |
//! | Identity | `IDENTITY` file, sled | [`record`] | 1 | 1 | [`record`] |
//! | Snapshot chunk | sled, file of a transfer | [`record`] | 1 | 1 | [`record`], including its key |
//! | Snapshot manifest | sled | [`record`] | 1 | 2 | [`record`] |
//! | Partial snapshot outline | File | [`record`] | 1 | 1 | [`record`] |
//! | Stale directory marker | File; sled up to 0.8.0 | [`record`] | 1 | 1 | [`record`] |
//! | Snapshot row | Chunk stream | Format in the header row | 1 | The format | Stream checksum, state digest |
//! | Backup | File | Byte after the magic | 1 | 1 | Header and stream checksums, state digest |
//! | Peer frame | Network | First byte | 1 | 1 | Frame checksum |

pub(crate) mod backup;
mod frame;
pub mod log;
pub mod raft;
pub mod record;
pub mod snapshot;
pub mod wire;

use bincode::Options;
use fermata_pool::command::{Command, Entry};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The current entry encoding version.
pub const ENTRY_VERSION: u8 = 1;
/// Maximum entry size: twice the batch limit, to leave room for a single large command.
pub const ENTRY_BYTES_MAX: u64 = 2 << 20;

/// An encoding or decoding error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// A newer binary wrote the data.
    #[error(
        "{what} has version {given}, but this binary supports up to {most}: it was written by a \
         newer binary"
    )]
    Version {
        /// The kind of record.
        what: &'static str,
        /// The version found.
        given: u8,
        /// The newest supported version.
        most: u8,
    },
    /// The data is corrupt.
    #[error("{what} is corrupt: {why}")]
    Damaged {
        /// The kind of record.
        what: &'static str,
        /// A description of the problem.
        why: String,
    },
    /// The state traversal for a snapshot ended early.
    #[error("incomplete snapshot: got {given} rows, expected {all}")]
    TooFewRows {
        /// Number of rows in the snapshot.
        given: u64,
        /// Number of rows in the state.
        all: u64,
    },
    /// The record exceeds its size limit.
    #[error("{what} is too large: got {given} bytes, expected at most {most}")]
    TooLarge {
        /// The kind of record.
        what: &'static str,
        /// The size in bytes.
        given: u64,
        /// The limit in bytes.
        most: u64,
    },
}

impl FormatError {
    pub(crate) fn damaged(what: &'static str, why: impl Into<String>) -> FormatError {
        FormatError::Damaged {
            what,
            why: why.into(),
        }
    }

    /// For `map_err`: a snapshot that cannot be installed.
    pub(crate) fn received(why: String) -> FormatError {
        FormatError::Damaged {
            what: "the snapshot to install",
            why,
        }
    }
}

impl From<FormatError> for std::io::Error {
    fn from(error: FormatError) -> Self {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// The only bincode configuration in use.
fn options(bytes_max: u64) -> impl Options {
    bincode::DefaultOptions::new()
        .with_fixint_encoding()
        .with_limit(bytes_max)
        .reject_trailing_bytes()
}

/// Appends an encoded value of at most `bytes_max` bytes.
pub(crate) fn encode_into<T: Serialize>(
    what: &'static str,
    value: &T,
    bytes_max: u64,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let given = options(u64::MAX)
        .serialized_size(value)
        .map_err(|error| FormatError::damaged(what, error.to_string()))?;
    if given > bytes_max {
        return Err(FormatError::TooLarge {
            what,
            given,
            most: bytes_max,
        });
    }
    out.reserve(given as usize);
    // With a limit, bincode would compute the size again.
    options(bytes_max)
        .with_no_limit()
        .serialize_into(out, value)
        .map_err(|error| FormatError::damaged(what, error.to_string()))
}

/// Reads exactly one value of at most `bytes_max` bytes.
pub(crate) fn decode<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
    bytes_max: u64,
) -> Result<T, FormatError> {
    let given = bytes.len() as u64;
    if given > bytes_max {
        return Err(FormatError::TooLarge {
            what,
            given,
            most: bytes_max,
        });
    }
    options(bytes_max)
        .deserialize(bytes)
        .map_err(|error| FormatError::damaged(what, error.to_string()))
}

/// Encodes an entry, prefixed with its version.
///
/// # Errors
/// The entry exceeds [`ENTRY_BYTES_MAX`].
pub fn encode_entry(entry: &Entry) -> Result<Vec<u8>, FormatError> {
    let mut bytes = vec![ENTRY_VERSION];
    encode_into("an entry", entry, ENTRY_BYTES_MAX - 1, &mut bytes)?;
    Ok(bytes)
}

/// Decodes an entry.
///
/// # Errors
/// The version is unknown, or the bytes are not exactly one entry.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, FormatError> {
    match bytes.split_first() {
        Some((&ENTRY_VERSION, body)) => decode("an entry", body, ENTRY_BYTES_MAX - 1),
        Some((&given, _)) => Err(FormatError::Version {
            what: "an entry",
            given,
            most: ENTRY_VERSION,
        }),
        None => Err(FormatError::damaged("an entry", "it is empty")),
    }
}

/// A command's encoded size, for batching.
#[must_use]
pub fn command_bytes(command: &Command) -> u64 {
    options(u64::MAX)
        .serialized_size(command)
        .unwrap_or(u64::MAX)
}
