//! Peer connections and outgoing requests. [`crate::format::wire`] defines the protocol.
//!
//! Each `Purpose` has its own connections, so a heartbeat never waits behind log or snapshot data.
//! The handshake checks node and cluster ids, which makes a wrong address harmless. Host names are
//! resolved on every connect.
//!
//! Every node keeps its vote, heartbeat and append connections open to every peer, because a new
//! leader's lease can be shorter than the time to connect.
//!
//! Authentication and encryption are up to the transport.

pub(crate) mod acknowledged;
mod addresses;
mod append_stream;
mod appends;
mod channel;
mod commit_delay;
pub(crate) mod connection;
mod disks;
pub(crate) mod elections;
pub(crate) mod forward;
pub(crate) mod network;
pub(crate) mod pre_vote;
pub(crate) mod presence;
mod queries;
pub(crate) mod repair_guard;
