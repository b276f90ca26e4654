//! The peer protocol. Each message is one frame:
//!
//! ```text
//! version: u8 | head length: u32 LE | tail length: u32 LE | crc32 of the 9 bytes before, head and tail: u32 LE
//! head: bincode of one message | tail: raw bytes
//! ```
//!
//! The tail carries bulk data that is already encoded: log payloads, snapshot parts and forwarded
//! requests. Lengths are checked against the connection's limits before allocating or decoding.
//!
//! A connection starts with [`Hello`] and [`Greeting`]. Each [`Request`] then gets an [`Answer`] in
//! order, except forwarded requests, which are numbered and complete in any order.
//!
//! The frame and the existing messages are frozen, so binaries of any two releases can talk. The
//! protocol grows by appended variants. A peer closes the connection on a variant that it does not
//! know, so send one only to peers whose [`PeerStatus::format_max`] covers it.

use super::log::{LogId, MemberRecord, MembershipRecord, Vote, payload_bytes};
use super::{FormatError, raft};
use serde::{Deserialize, Serialize};

pub use super::frame::{FRAME_HEADER_BYTES, HEAD_BYTES_MAX, Header, WIRE_VERSION, frame};

/// Maximum entries per append; well within the head limit.
pub const APPEND_ENTRIES_MAX: u64 = 4_096;
/// Maximum payload bytes per append: a full batch plus one large entry.
pub const APPEND_BYTES_MAX: u32 = 4 << 20;
/// Maximum size of a snapshot part.
pub const SNAPSHOT_PART_BYTES_MAX: u32 = 256 << 10;
/// Maximum size of a forwarded request, or of a response that is not sent in parts.
pub const FORWARDED_BYTES_MAX: u32 = 16 << 20;

/// The connection type. Separate connections avoid head-of-line blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// Votes, leadership transfers and status polls.
    Votes,
    /// Leader heartbeats.
    Heartbeats,
    /// Log replication.
    Appends,
    /// Snapshots.
    Snapshots,
    /// HTTP requests forwarded to the leader.
    Forwards,
    /// Cluster discovery and joining.
    Membership,
}

impl Purpose {
    /// Maximum tail size on this connection type.
    #[must_use]
    pub const fn tail_bytes_max(self) -> u32 {
        match self {
            Purpose::Appends => APPEND_BYTES_MAX,
            Purpose::Snapshots => SNAPSHOT_PART_BYTES_MAX,
            Purpose::Forwards => FORWARDED_BYTES_MAX,
            Purpose::Votes | Purpose::Heartbeats | Purpose::Membership => 0,
        }
    }
}

/// The handshake request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The cluster id; `None` during discovery.
    pub cluster: Option<u128>,
    /// The sender's node id.
    pub from: u64,
    /// The expected node id; `None` accepts any.
    pub to: Option<u64>,
    /// The connection type.
    pub purpose: Purpose,
}

/// The response to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Greeting {
    /// The connection is accepted.
    Welcome {
        /// The responder's node id.
        node: u64,
    },
    /// The connection reached the wrong node or cluster, and is closed.
    Refused {
        /// The reason.
        why: String,
    },
}

/// A peer request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Raft's RequestVote.
    Vote(Candidacy),
    /// Asks whether a vote would be granted.
    PreVote(Candidacy),
    /// Transfers leadership.
    Transfer {
        /// The leader's vote.
        from: Vote,
        /// The target node.
        to: u64,
        /// The last entry that the target must have.
        last: Option<LogId>,
    },
    /// Raft's AppendEntries; a heartbeat if empty. The payloads are in the tail.
    Append {
        /// The leader's vote.
        vote: Vote,
        /// The preceding entry.
        previous: Option<LogId>,
        /// The last entry known to be committed.
        committed: Option<LogId>,
        /// Each entry's log id and payload length.
        entries: Vec<(LogId, u32)>,
    },
    /// Starts a snapshot transfer from byte 0, for peers without [`Request::SnapshotResume`].
    SnapshotBegin {
        /// The leader's vote.
        vote: Vote,
        /// The sender's description of the snapshot.
        outline: SnapshotOutline,
    },
    /// The next snapshot part, in the tail.
    SnapshotPart,
    /// Ends the snapshot transfer.
    SnapshotEnd,
    /// A forwarded HTTP request, in the tail.
    Forward {
        /// The request id, unique per connection.
        number: u64,
        /// The sender's timeout in milliseconds.
        deadline_ms: u64,
    },
    /// Requests the peer's status and wall clock.
    Status,
    /// Requests the cluster id and leader.
    Seek {
        /// The newest state format that the node's binary supports.
        format_max: u32,
    },
    /// Advertises a node's addresses, and optionally asks to join.
    Announce {
        /// The announcing node.
        member: MemberRecord,
        /// False if the node only updates its addresses.
        join: bool,
        /// The newest state format that the node's binary supports.
        format_max: u32,
    },
    /// Requests the state digest at an index, after a mismatch.
    Digest {
        /// The log index of the comparison.
        index: u64,
        /// The sender's digest.
        digest: u64,
    },
    /// Starts or resumes a snapshot transfer; asks how many bytes the peer already has.
    SnapshotResume {
        /// The leader's vote.
        vote: Vote,
        /// The sender's description of the snapshot.
        outline: SnapshotOutline,
    },
    /// Tells a node that it lost acknowledged entries. It verifies that and stops permanently.
    Rollback {
        /// The leader's vote.
        vote: Vote,
        /// The highest index that the node acknowledged.
        acknowledged: u64,
        /// An acknowledged index that is now missing.
        lacks: u64,
    },
    /// Asks whether the peer allows a newer format. Since format 2.
    Format,
    /// Asks the leader for each member's replication lag. Since format 2.
    Lag,
    /// Asks the leader whether a write could commit. Since format 3.
    Quorum,
    /// Asks whether the peer serves clients without an API key. Since format 3.
    Auth,
    /// Requests the state of the peer's disk, clocks and connections. Since format 5.
    Vitals,
    /// Asks whether the peer's disk is filling up, or its date is suspicious. Since format 6.
    Hazards,
}

/// Conditions that stop no node yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hazards {
    pub(crate) disk: Option<DiskReport>,
    /// The ends of a long gap in time that it recently took for downtime, in Unix microseconds.
    pub(crate) downtime: Option<(i64, i64)>,
}

/// The space on a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskReport {
    pub(crate) available_bytes: u64,
    /// How much of it new work may still use.
    pub(crate) headroom_bytes: i64,
    pub(crate) is_almost_full: bool,
}

/// What a node knows about its ability to work. Times are in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vitals {
    pub(crate) uptime_us: i64,
    pub(crate) wall_us: i64,
    pub(crate) cluster_time: Option<ClusterTime>,
    pub(crate) data_dir: String,
    /// How long a sync takes.
    pub(crate) sync_us: i64,
    /// For how long syncs have been pending without one completing.
    pub(crate) disk_wait_us: i64,
    /// The members that it cannot connect to.
    pub(crate) unreachable: Vec<u64>,
}

/// A reading of cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterTime {
    /// Unix microseconds.
    pub(crate) us: i64,
    /// How often the time had been set. A reading from before a change is useless after it.
    pub(crate) changes: u64,
    /// Whether it has matched a majority's clocks. Until then, it may lack the cluster's downtime.
    pub(crate) is_confirmed: bool,
}

/// The formats that a node supports, and whether it allows an automatic upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormatSupport {
    /// The newest format that its binary supports.
    pub format_max: u32,
    /// Whether it forbids an automatic raise.
    pub held: bool,
}

/// A snapshot's metadata, length and checksum, sent before its stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotOutline {
    /// The last entry included, if any.
    pub last: Option<LogId>,
    /// Log id of the membership entry.
    pub membership_at: Option<LogId>,
    /// The membership.
    pub membership: MembershipRecord,
    /// Stream length in bytes.
    pub bytes: u64,
    /// crc32 of the stream.
    pub checksum: u32,
}

// The released name.

/// A node's self-reported status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The wall clock in Unix microseconds.
    pub wall_us: i64,
    /// The current term.
    pub term: u64,
    /// The last log index, if any.
    pub last_log: Option<u64>,
    /// The last applied index.
    pub applied: Option<u64>,
    /// The time zone name.
    pub time_zone: String,
    /// Source and version of the time zone database.
    pub tzdb: String,
    /// The binary's version.
    pub version: String,
    /// The state digest at `applied`.
    pub digest: u64,
    /// The newest state format that the node's binary supports.
    pub format_max: u32,
}

/// The body of a vote or pre-vote request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidacy {
    /// The requested vote.
    pub vote: Vote,
    /// The candidate's last entry.
    pub last: Option<LogId>,
    /// Whether a leadership transfer triggered the election.
    pub transfer: bool,
}

/// A peer response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The result of a vote or pre-vote.
    Voted {
        /// The responder's current vote.
        vote: Vote,
        /// The responder's last entry.
        last: Option<LogId>,
        /// Whether it was granted.
        granted: bool,
    },
    /// The leadership transfer was accepted.
    Transferring,
    /// The transfer was rejected because the vote changed.
    TransferVoteChanged {
        /// The responder's current vote.
        vote: Vote,
    },
    /// The transfer was rejected because entries are missing.
    TransferBehind {
        /// The responder's last entry.
        last: Option<LogId>,
    },
    /// All appended entries are durable, or the heartbeat was accepted.
    Appended,
    /// Entries up to this one are durable.
    AppendedUpTo(Option<LogId>),
    /// The append's preceding entry is missing.
    AppendConflict,
    /// The append was rejected because of a higher vote.
    AppendHigherVote(Vote),
    /// Ready for the next snapshot part.
    SnapshotGoOn,
    /// The snapshot is installed, unless `vote` is higher than the sender's.
    SnapshotInstalled {
        /// The responder's current vote.
        vote: Vote,
    },
    /// The response to a forwarded request, or its last part, in the tail.
    Forwarded {
        /// The request id, unique per connection.
        number: u64,
    },
    /// The forwarded request was not handled.
    NotForwarded {
        /// The request id, unique per connection.
        number: u64,
    },
    /// The response to [`Request::Status`].
    Status(PeerStatus),
    /// The response to [`Request::Seek`].
    Cluster {
        /// The cluster id.
        cluster: u128,
        /// The leader, if known.
        leader: Option<MemberRecord>,
        /// Why the sender cannot join with an empty data directory. Only valid from the leader.
        refusal: Option<String>,
    },
    /// [`Request::Announce`] was accepted.
    Announced {
        /// Whether the node is a voter. If not, it should announce again.
        votes: bool,
    },
    /// Retry [`Request::Announce`] at the leader, or later if none is known.
    AskLeader {
        /// The leader, if known.
        leader: Option<MemberRecord>,
    },
    /// The request was rejected.
    Refused {
        /// The reason.
        why: String,
    },
    /// The response to [`Request::Digest`].
    Digested {
        /// `None` if the entry is too old or not applied yet.
        digest: Option<u64>,
    },
    /// The response to [`Request::SnapshotResume`].
    SnapshotHeld {
        /// Bytes already stored: the offset of the next part.
        bytes: u64,
    },
    /// The response to [`Request::Format`].
    Format(FormatSupport),
    /// A part of a response, in the tail. [`Answer::Forwarded`] brings the last. Since format 2.
    ForwardedPart {
        /// The request id, unique per connection.
        number: u64,
    },
    /// The forwarded request was handled, but its response was discarded. Since format 2.
    ForwardedDropped {
        /// The request id, unique per connection.
        number: u64,
    },
    /// The response to [`Request::Seek`] from an empty node that has no cluster. Since format 2.
    Waiting {
        /// A random id of the responding process.
        process: u128,
        /// The sorted addresses of the nodes that it expects.
        addresses: Vec<String>,
    },
    /// The response to [`Request::Lag`]: node ids and their lag in entries.
    Lag(Vec<(u64, u64)>),
    /// The response to [`Request::Quorum`]: the leader's commit index, if a live quorum has it.
    Quorum(Option<u64>),
    /// The response to [`Request::Seek`] from a restored node that has not started. Since format 3.
    Restored {
        /// A random id of the responding process.
        process: u128,
    },
    /// The response to [`Request::Auth`].
    Auth {
        /// `None` unless the node is configured to accept requests without a key. Otherwise, for
        /// how many seconds it has done so while the cluster requires keys.
        optional_s: Option<u64>,
    },
    /// The response to [`Request::Vitals`].
    Vitals(Vitals),
    /// The response to [`Request::Hazards`].
    Hazards(Hazards),
}

impl Request {
    /// Builds the head and tail of an append.
    ///
    /// # Errors
    /// A payload cannot be encoded.
    pub(crate) fn append(
        request: &openraft::raft::AppendEntriesRequest<raft::TypeConfig>,
    ) -> Result<(Request, Vec<u8>), FormatError> {
        let payloads = request.entries.iter().map(|entry| &entry.payload);
        let mut tail = Vec::with_capacity(payloads.map(payload_bytes).sum::<u64>() as usize);
        let mut entries = Vec::with_capacity(request.entries.len());
        for entry in &request.entries {
            let before = tail.len();
            super::log::encode_payload(&entry.payload, &mut tail)?;
            let bytes = u32::try_from(tail.len() - before).unwrap_or(u32::MAX);
            entries.push((entry.log_id.into(), bytes));
        }
        let head = Request::Append {
            vote: (&request.vote).into(),
            previous: request.prev_log_id.map(Into::into),
            committed: request.leader_commit.map(Into::into),
            entries,
        };
        Ok((head, tail))
    }
}

/// Decodes the entries of an append.
///
/// # Errors
/// The lengths are inconsistent or a payload is corrupt.
pub(crate) fn entries(
    heads: &[(LogId, u32)],
    mut tail: &[u8],
) -> Result<Vec<raft::LogEntry>, FormatError> {
    let mut entries = Vec::with_capacity(heads.len());
    for &(id, bytes) in heads {
        let Some((payload, rest)) = tail.split_at_checked(bytes as usize) else {
            return Err(FormatError::damaged("an append", "truncated payloads"));
        };
        tail = rest;
        entries.push(raft::LogEntry {
            log_id: id.into(),
            payload: super::log::decode_payload(payload)?,
        });
    }
    if !tail.is_empty() {
        return Err(FormatError::damaged(
            "an append",
            "trailing bytes after the payloads",
        ));
    }
    Ok(entries)
}
