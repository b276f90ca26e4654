//! The backup file: a fixed-size header, then a snapshot stream ([`super::snapshot`]).
//!
//! ```text
//! "FERMATA-BACKUP\n" | version: u8 | bincode of the header | crc32 of all that: u32 LE | stream
//! ```

use super::log::LogId;
use super::{FormatError, decode, encode_into};
use serde::{Deserialize, Serialize};

const MAGIC: &[u8] = b"FERMATA-BACKUP\n";
const VERSION: u8 = 1;
const BODY_BYTES: usize = 52;
/// Bytes before the stream.
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + 1 + BODY_BYTES + 4;
const WHAT: &str = "the backup";

/// Describes a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The cluster that it was taken from.
    pub cluster: u128,
    /// It holds every write acknowledged before this time, in Unix microseconds.
    pub taken_at_us: i64,
    /// The last entry included.
    pub last: LogId,
    /// Stream length in bytes.
    pub bytes: u64,
    /// crc32 of the stream.
    pub checksum: u32,
}

impl Header {
    /// The size of the whole file.
    #[must_use]
    pub fn file_bytes(&self) -> u64 {
        self.bytes.saturating_add(HEADER_BYTES as u64)
    }

    pub(crate) fn to_bytes(self) -> Result<Vec<u8>, FormatError> {
        let mut bytes = [MAGIC, &[VERSION]].concat();
        encode_into(WHAT, &self, BODY_BYTES as u64, &mut bytes)?;
        bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
        Ok(bytes)
    }

    fn from_bytes(bytes: &[u8]) -> Result<Header, FormatError> {
        match bytes.strip_prefix(MAGIC) {
            None => return Err(damaged("it is not a fermata backup")),
            Some(&[given, ..]) if given > VERSION => {
                return Err(FormatError::Version {
                    what: WHAT,
                    given,
                    most: VERSION,
                });
            }
            Some(_) if bytes.len() < HEADER_BYTES => return Err(damaged("truncated header")),
            Some(_) => {}
        }
        let (covered, checksum) = bytes.split_at(HEADER_BYTES - 4);
        if crc32fast::hash(covered).to_le_bytes() != checksum {
            return Err(damaged("header checksum mismatch"));
        }
        decode(WHAT, &covered[MAGIC.len() + 1..], BODY_BYTES as u64)
    }
}

/// Checks the length and checksums of a backup as it is read, in constant memory.
#[derive(Debug, Default)]
pub struct Verifier {
    header: Vec<u8>,
    bytes: u64,
    checksum: crc32fast::Hasher,
}

impl Verifier {
    /// Adds the next piece of the file, and returns the part that belongs to the stream.
    ///
    /// # Errors
    /// The header is invalid, or the file is longer than it says.
    pub fn push<'a>(&mut self, piece: &'a [u8]) -> Result<&'a [u8], FormatError> {
        let missing = HEADER_BYTES - self.header.len();
        let (header, stream) = piece.split_at(missing.min(piece.len()));
        self.header.extend_from_slice(header);
        self.bytes += stream.len() as u64;
        self.checksum.update(stream);
        if !stream.is_empty() && self.bytes > Header::from_bytes(&self.header)?.bytes {
            return Err(damaged("unexpected data after its end"));
        }
        Ok(stream)
    }

    /// Ends the file.
    ///
    /// # Errors
    /// It is truncated or damaged.
    pub fn finish(self) -> Result<Header, FormatError> {
        let header = Header::from_bytes(&self.header)?;
        if self.bytes < header.bytes {
            let (given, all) = (self.bytes + HEADER_BYTES as u64, header.file_bytes());
            return Err(damaged(format!("truncated to {given} of {all} bytes")));
        }
        if self.checksum.finalize() != header.checksum {
            return Err(damaged("checksum mismatch"));
        }
        Ok(header)
    }
}

pub(crate) fn damaged(why: impl Into<String>) -> FormatError {
    FormatError::damaged(WHAT, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    const STREAM: &[u8] = b"rows";

    fn file() -> Vec<u8> {
        let header = Header {
            cluster: 1,
            taken_at_us: 2,
            last: LogId { term: 3, index: 4 },
            bytes: STREAM.len() as u64,
            checksum: crc32fast::hash(STREAM),
        };
        [&header.to_bytes().unwrap(), STREAM].concat()
    }

    fn verify(file: &[u8], piece_bytes: usize) -> Result<Vec<u8>, FormatError> {
        let (mut verifier, mut stream) = (Verifier::default(), Vec::new());
        for piece in file.chunks(piece_bytes) {
            stream.extend_from_slice(verifier.push(piece)?);
        }
        verifier.finish().map(|_| stream)
    }

    #[test]
    fn the_layout_is_frozen() {
        let hex: Vec<String> = file().iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = "4645524d4154412d4241434b55500a0101000000000000000000000000000000\
            0200000000000000030000000000000004000000000000000400000000000000\
            a1f48b0ac8878b42726f7773";
        assert_eq!(hex.concat(), expected);
    }

    #[test]
    fn every_truncation_extension_and_flipped_bit_is_detected() {
        let file = file();
        for at in 0..file.len() {
            assert_eq!(verify(&file, at + 1).as_deref(), Ok(STREAM));
            assert!(verify(&file[..at], 7).is_err(), "cut at {at}");
            for bit in 0..8 {
                let mut flipped = file.clone();
                flipped[at] ^= 1 << bit;
                assert!(verify(&flipped, 7).is_err(), "bit {bit} of byte {at}");
            }
        }
        assert!(verify(&[&file[..], &[0]].concat(), 7).is_err());
    }
}
