//! Node and cluster status types.

use super::config::Member;
use crate::format::raft::NodeId;
use crate::format::wire::PeerStatus;
use fermata_pool::command::Term;
use std::time::Duration;

/// This node's view of leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No known leader: an election is running, or there is no quorum.
    #[default]
    Unknown,
    /// Another node is the leader.
    Follower {
        /// The leader.
        leader: Member,
    },
    /// This node is the leader, and its takeover is applied (S39).
    Leader {
        /// The term attached to every entry that it proposes.
        term: Term,
    },
}

/// Whether a write could commit, and whether this node helps to keep it so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// This node reaches no leader that has a quorum.
    NoQuorum,
    /// This node has not applied every acknowledged write.
    Behind,
    /// This node's promotion is not committed.
    Learner,
    /// A dead voter with this node's address has not been removed.
    Replaces {
        /// The dead voter.
        node: NodeId,
    },
    /// This node is a committed voter that has caught up.
    Ready,
    /// This node's syncs do not complete.
    DiskStalled,
}

impl Health {
    /// Whether a write could commit.
    #[must_use]
    pub const fn has_quorum(self) -> bool {
        !matches!(self, Health::NoQuorum)
    }
}

/// The node's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Replicates the log without voting.
    Learner,
    /// Replicates the log and votes.
    Follower,
    /// Campaigns for leadership.
    Candidate,
    /// The elected leader.
    Leader,
    /// Raft has stopped.
    Stopped,
}

impl Role {
    /// The name used in the API and logs.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Role::Learner => "learner",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Stopped => "stopped",
        }
    }
}

/// A node's status and its view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The cluster, as 32 hexadecimal digits.
    pub cluster: String,
    /// This node's id.
    pub node: NodeId,
    /// The current term.
    pub term: u64,
    /// The node's Raft role.
    pub role: Role,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Why the cluster rejected or removed this node, if it did.
    pub kept_out: Option<String>,
    /// What to do, if a member keeps the cluster on a format that this node does not serve.
    pub unserved_format: Option<String>,
    /// The known nodes, ordered by id.
    pub members: Vec<MemberStatus>,
    /// Whether the cluster is in joint consensus, or has not yet committed the entry that ends it.
    pub changing: bool,
    /// The last log index, if any.
    pub last_log: Option<u64>,
    /// The known commit index.
    pub committed: Option<u64>,
    /// The last applied index.
    pub applied: Option<u64>,
    /// The last index in the newest snapshot.
    pub snapshot: Option<u64>,
    /// The last index purged from the log.
    pub purged: Option<u64>,
    /// The time zone name.
    pub time_zone: String,
    /// Source and version of the time zone database.
    pub tzdb: String,
    /// The digest of its state at `applied` (S37).
    pub digest: u64,
    /// The active format of the state and its rules.
    pub format: u32,
    /// The last entry's timestamp minus the local wall clock, in microseconds. Negative when idle.
    pub stamp_ahead_us: i64,
    /// The tolerance within which clocks agree (`max_clock_step_s`), in microseconds.
    pub clock_step_us_max: i64,
}

/// One node in a [`Status`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// A node's id and addresses.
    pub member: Member,
    /// False for a learner, until its promotion is committed.
    pub voter: bool,
    /// The last index known to be on its disk. Leader only.
    pub matched: Option<u64>,
    /// Replication lag in entries. A follower knows it only in a survey.
    pub lag: Option<u64>,
    /// Its recent status report; always current for the local node.
    pub report: Option<Report>,
}

/// The measured round trip to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundTrip {
    /// The peer.
    pub node: NodeId,
    /// The median of recent status requests.
    pub time: Duration,
    /// An operator warning, if the time does not fit this node's timers.
    pub warning: Option<String>,
}

/// A node's recent self-reported status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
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
    /// How far its wall clock is ahead of the local one, in microseconds.
    pub clock_ahead_us: i64,
}

impl Report {
    /// Converts a status sampled when the local wall clock read `wall_us`.
    pub(crate) fn of(status: PeerStatus, wall_us: i64) -> Report {
        Report {
            term: status.term,
            last_log: status.last_log,
            applied: status.applied,
            time_zone: status.time_zone,
            tzdb: status.tzdb,
            version: status.version,
            digest: status.digest,
            format_max: status.format_max,
            clock_ahead_us: status.wall_us.saturating_sub(wall_us),
        }
    }
}
