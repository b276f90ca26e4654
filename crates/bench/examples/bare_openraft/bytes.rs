//! Framing: a four-byte length, then bincode.

use bincode::Options;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;

/// Most bytes of a message between members, and of a record of the log.
pub(crate) const MESSAGE_BYTES_MAX: u64 = 16 << 20;

fn codec() -> impl Options {
    bincode::options().with_limit(MESSAGE_BYTES_MAX)
}

pub(crate) fn encode(what: &impl Serialize) -> io::Result<Vec<u8>> {
    let bytes = codec().serialize(what).map_err(io::Error::other)?;
    let mut framed = (bytes.len() as u32).to_be_bytes().to_vec();
    framed.extend(bytes);
    Ok(framed)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    codec().deserialize(bytes).map_err(io::Error::other)
}
