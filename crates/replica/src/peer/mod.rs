//! Peer connections and outgoing requests. [`crate::format::wire`] defines the protocol.
//!
//! Each `Purpose` has its own connections, so a heartbeat never waits behind log or snapshot data.
//! The handshake checks node and cluster ids, which makes a wrong address harmless. Host names are
//! resolved on every connect.
//!
//! A request takes the connection out of its slot and returns it only after reading the full
//! response. Cancellation or failure thus drops the connection, and never leaves a stale response
//! for the next request.
//!
//! There is no authentication or encryption, so the peer address must be on a private network. TLS
//! would go between the stream and the framing (`Connection::over`).

pub(crate) mod acknowledged;
pub(crate) mod connection;
pub(crate) mod forward;
pub(crate) mod network;
pub(crate) mod pre_vote;
