//! The openraft type configuration.
//!
//! With `leader_id_std` a term has at most one leader, so the term identifies it (S39). The
//! log holds [`Proposal`]s, which are encoded once and shared by the log and the follower
//! connections. Applying one yields a [`Response`].
//!
//! The serde implementations only satisfy openraft's bounds. Disk and wire data use the encodings
//! in [`crate::format`].

use crate::format::{self, FormatError};
use fermata_pool::command::Entry;
use fermata_pool::outcome::Applied;
use openraft::impls::leader_id_std;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::type_config::alias;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

openraft::declare_raft_types!(
    /// fermata's openraft types.
    pub TypeConfig:
        D = Proposal,
        R = Response,
        NodeId = NodeId,
        Node = Node,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, NodeId>,
        AsyncRuntime = crate::platform::runtime::Runtime,
);

/// A node's permanent id, from 1. Never reused for another disk.
pub type NodeId = u64;
/// An entry's term and index.
pub type LogId = alias::LogIdOf<TypeConfig>;
/// A node's vote, and whether a quorum granted it.
pub type Vote = alias::VoteOf<TypeConfig>;
/// An openraft log entry.
pub type LogEntry = alias::EntryOf<TypeConfig>;
/// A log entry's payload.
pub type Payload = alias::PayloadOf<TypeConfig>;
/// The cluster's voters and learners.
pub type Membership = openraft::Membership<NodeId, Node>;
/// A membership with its log id.
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
/// Snapshot metadata.
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;

/// Watches the log and the replication progress.
pub(crate) type DataMetrics = alias::WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>;
/// Watches the vote, the role and the membership.
pub(crate) type ServerMetrics = alias::WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// A node's addresses, as stored in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The peer address, `host:port`.
    pub peer: String,
    /// URL of the node's HTTP API.
    pub client_url: String,
}

/// An encoded pool entry, plus its decoded form until it is applied.
///
/// Keeping the decoded form saves decoding it again. Applying takes it out, because the log caches
/// thousands of entries for followers, which need only the bytes.
#[derive(Clone)]
pub struct Proposal {
    bytes: Arc<[u8]>,
    entry: Arc<Mutex<Option<Entry>>>,
}

impl Proposal {
    /// Encodes an entry.
    ///
    /// # Errors
    /// It exceeds [`format::ENTRY_BYTES_MAX`].
    pub fn new(entry: Entry) -> Result<Proposal, FormatError> {
        let bytes = format::encode_entry(&entry)?.into();
        Ok(Proposal::of(Some(entry), bytes))
    }

    /// Decodes an entry.
    ///
    /// # Errors
    /// The version is unknown, or the bytes are not exactly one entry.
    pub fn from_bytes(bytes: impl Into<Arc<[u8]>>) -> Result<Proposal, FormatError> {
        let bytes = bytes.into();
        let entry = format::decode_entry(&bytes)?;
        Ok(Proposal::of(Some(entry), bytes))
    }

    /// Wraps an encoded entry, which is decoded only if it is applied.
    pub(super) fn undecoded(bytes: &[u8]) -> Proposal {
        Proposal::of(None, bytes.into())
    }

    fn of(entry: Option<Entry>, bytes: Arc<[u8]>) -> Proposal {
        Proposal {
            bytes,
            entry: Arc::new(Mutex::new(entry)),
        }
    }

    /// Takes the decoded entry. Later calls decode it again.
    ///
    /// # Errors
    /// Decoding fails.
    pub fn take_entry(&self) -> Result<Entry, FormatError> {
        let mut entry = self.entry.lock().unwrap_or_else(PoisonError::into_inner);
        match entry.take() {
            Some(entry) => Ok(entry),
            None => format::decode_entry(&self.bytes),
        }
    }

    /// The encoded entry.
    #[must_use]
    pub fn bytes(&self) -> &Arc<[u8]> {
        &self.bytes
    }
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Proposal) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Proposal {}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an entry of {} bytes", self.bytes.len())
    }
}

impl Serialize for Proposal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.bytes.as_ref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Proposal {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Proposal, D::Error> {
        Proposal::from_bytes(Vec::<u8>::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// The result of applying an entry; `None` for openraft's own entries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response(pub Option<Arc<Applied>>);
