//! The frame around each peer message. [`super::wire`] describes the layout.

use super::FormatError;
use serde::Serialize;

/// The current frame version.
pub const WIRE_VERSION: u8 = 1;
/// Bytes before a frame's head.
pub const FRAME_HEADER_BYTES: usize = 13;
/// Maximum head size. An append lists all of its entries in the head.
pub const HEAD_BYTES_MAX: u32 = 256 << 10;

/// Encodes a frame.
///
/// # Errors
/// The head or tail exceeds the connection's limit.
pub fn frame<T: Serialize>(
    message: &T,
    tail: &[u8],
    tail_bytes_max: u32,
) -> Result<Vec<u8>, FormatError> {
    let tail_bytes = u32::try_from(tail.len())
        .ok()
        .filter(|&bytes| bytes <= tail_bytes_max)
        .ok_or(FormatError::TooLarge {
            what: "a message's tail",
            given: tail.len() as u64,
            most: u64::from(tail_bytes_max),
        })?;
    let mut bytes = vec![0; FRAME_HEADER_BYTES];
    super::encode_into("a message", message, u64::from(HEAD_BYTES_MAX), &mut bytes)?;
    let head_bytes = (bytes.len() - FRAME_HEADER_BYTES) as u32;
    let header = Header {
        head_bytes,
        tail_bytes,
    };
    let lengths = header.lengths();
    let sum = checksum(&lengths, &bytes[FRAME_HEADER_BYTES..], tail);
    bytes[..9].copy_from_slice(&lengths);
    bytes[9..FRAME_HEADER_BYTES].copy_from_slice(&sum.to_le_bytes());
    bytes.extend_from_slice(tail);
    Ok(bytes)
}

/// A frame header.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// Head length in bytes.
    pub head_bytes: u32,
    /// Tail length in bytes.
    pub tail_bytes: u32,
}

impl Header {
    fn lengths(self) -> [u8; 9] {
        let mut bytes = [WIRE_VERSION; 9];
        bytes[1..5].copy_from_slice(&self.head_bytes.to_le_bytes());
        bytes[5..9].copy_from_slice(&self.tail_bytes.to_le_bytes());
        bytes
    }

    /// Parses the header and the frame checksum.
    ///
    /// # Errors
    /// Unknown version, or a length over its limit.
    pub fn parse(
        bytes: &[u8; FRAME_HEADER_BYTES],
        tail_bytes_max: u32,
    ) -> Result<(Header, u32), FormatError> {
        let [version, a, b, c, d, e, f, g, h, i, j, k, l] = *bytes;
        if version != WIRE_VERSION {
            return Err(FormatError::Version {
                what: "a message",
                given: version,
                most: WIRE_VERSION,
            });
        }
        let header = Header {
            head_bytes: u32::from_le_bytes([a, b, c, d]),
            tail_bytes: u32::from_le_bytes([e, f, g, h]),
        };
        for (what, given, most) in [
            ("a message", header.head_bytes, HEAD_BYTES_MAX),
            ("a message's tail", header.tail_bytes, tail_bytes_max),
        ] {
            if given > most {
                return Err(FormatError::TooLarge {
                    what,
                    given: u64::from(given),
                    most: u64::from(most),
                });
            }
        }
        Ok((header, u32::from_le_bytes([i, j, k, l])))
    }

    /// Verifies the checksum and decodes the head.
    ///
    /// # Errors
    /// Checksum mismatch or invalid message.
    pub fn decode<T: serde::de::DeserializeOwned>(
        self,
        sum: u32,
        head: &[u8],
        tail: &[u8],
    ) -> Result<T, FormatError> {
        if checksum(&self.lengths(), head, tail) != sum {
            return Err(FormatError::damaged("a message", "checksum mismatch"));
        }
        super::decode("a message", head, u64::from(HEAD_BYTES_MAX))
    }
}

fn checksum(lengths: &[u8; 9], head: &[u8], tail: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(lengths);
    hasher.update(head);
    hasher.update(tail);
    hasher.finalize()
}
