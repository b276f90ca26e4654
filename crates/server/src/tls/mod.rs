//! TLS on the client and peer ports.
//!
//! The first byte of a connection tells TLS from plain text. One port can therefore accept both
//! during a roll-out, and can explain a mismatch afterwards.

pub(crate) mod clients;
mod failure_log;
pub(crate) mod peers;

use std::io;

use tokio::net::TcpStream;

/// The record type of a TLS handshake. Neither HTTP nor a peer frame starts with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// Waits for the first byte without consuming it.
async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first == [HANDSHAKE_RECORD]),
    }
}
