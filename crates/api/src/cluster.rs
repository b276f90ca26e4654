//! Cluster status, membership and format upgrades.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::time::Timestamp;

/// One node's view of the cluster: `GET /v1/cluster`.
///
/// The node queries its peers and omits the details of those that do not respond in time. This
/// works without a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterView {
    /// The id of the cluster, the same on every node and disk.
    pub cluster_id: String,
    /// The responding node.
    pub node: u64,
    /// The leader, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// The responding node's term.
    pub term: u64,
    /// Whether a quorum currently confirms the leader.
    pub has_quorum: bool,
    /// The version of the state format and rules. It rises once every node supports a newer one,
    /// unless a node holds it back. It never falls, and older binaries cannot join afterwards.
    #[serde(default)]
    pub format: u32,
    /// The nodes, by id.
    pub nodes: Vec<NodeView>,
    /// Problems that need an operator's attention.
    #[serde(default)]
    pub warnings: Vec<Warning>,
}

/// The full response to `GET /v1/cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// The nodes and the leader.
    #[serde(flatten)]
    pub cluster: ClusterView,
    /// The responding node's timers and round trips.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<NetworkView>,
    /// The responding node's certificate and CA, and the certificates that its peers present.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateView>,
    /// The nodes that run with `--auth optional` although the cluster requires keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub security_warnings: Vec<SecurityWarning>,
    /// Present if the responding node has found its state inconsistent since it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invariant_violations: Option<InvariantViolations>,
    /// The faults that degrade the cluster although its nodes respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ClusterProblem>,
    /// The last 20 changes of leader that the responding node has applied, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leader_changes: Vec<LeaderChange>,
}

impl ClusterStatus {
    /// Combines the parts of the response.
    #[must_use]
    pub fn new(cluster: ClusterView, network: Option<NetworkView>) -> Self {
        Self {
            cluster,
            network,
            certificates: Vec::new(),
            security_warnings: Vec::new(),
            invariant_violations: None,
            problems: Vec::new(),
            leader_changes: Vec::new(),
        }
    }
}

/// A node took over as the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LeaderChange {
    /// When it took over.
    pub at: Timestamp,
    /// Its term.
    pub term: u64,
    /// Its node ID, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<u64>,
    /// The jobs that were starting, and went back to their queues.
    pub requeued: u64,
    /// How many of their starts were returned to a window.
    pub refunded: u64,
}

impl LeaderChange {
    /// A change that found no job starting.
    #[must_use]
    pub fn new(at: Timestamp, term: u64, leader: Option<u64>) -> Self {
        Self {
            at,
            term,
            leader,
            requeued: 0,
            refunded: 0,
        }
    }
}

/// A fault of a disk, a connection or the time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ClusterProblem {
    /// `disk_stalled`, `peer_unreachable` or `wrong_time`. More may be added.
    pub code: String,
    /// The affected node. Absent if it concerns the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<u64>,
    /// A human-readable message.
    pub detail: String,
}

/// A certificate in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct CertificateView {
    /// The node that uses it.
    pub node: u64,
    /// `node` for the node's own chain, or `ca` for the CA that signed it.
    pub certificate: String,
    /// When it expires. Absent if the handshake with a peer failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<Timestamp>,
    /// A human-readable message, if it expires within 30 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// A human-readable message, if it has expired or the responding node rejects it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// The responding node's timers and its round trips to the other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct NetworkView {
    /// The heartbeat interval.
    pub heartbeat_ms: u64,
    /// The upper end of the random election timeout.
    pub election_timeout_ms: u64,
    /// The time allowed for connecting to a peer.
    pub connect_timeout_ms: u64,
    /// The longest round trip that fits these timers.
    pub round_trip_us_max: u64,
    /// The peers that responded in the last ten seconds, by id.
    pub peers: Vec<PeerRoundTrip>,
}

/// The round trip from the responding node to a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct PeerRoundTrip {
    /// The peer's id.
    pub node: u64,
    /// The median of up to five recent measurements.
    pub round_trip_us: u64,
    /// A human-readable message, if the round trip does not fit the timers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A node whose settings weaken the cluster's access control.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SecurityWarning {
    /// The affected node.
    pub node: u64,
    /// A human-readable message.
    pub detail: String,
    /// Whether it has lasted longer than a rolling restart should, which degrades the cluster.
    pub overdue: bool,
}

/// Steps that a node's state machine skipped because its state was inconsistent, which is a bug.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct InvariantViolations {
    /// How many there were since the node started.
    pub count: u64,
    /// The source location of the first, as `FILE:LINE`.
    pub first_location: String,
    /// A human-readable message.
    pub detail: String,
}

/// A warning about a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Warning {
    /// The kind of warning.
    pub code: WarningCode,
    /// The affected node.
    pub node: u64,
    /// A human-readable message with the differing values.
    pub detail: String,
}

/// The kind of warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WarningCode {
    /// The time zone differs from the leader's, so a leader change shifts local windows (S24).
    TimeZoneDiffers,
    /// The time zone database differs from the leader's, so local windows may shift.
    TzdbDiffers,
    /// The clock differs from the responding node's by more than a second.
    ClockSkew,
    /// The node keeps the cluster from upgrading its format.
    FormatBehind,
    /// The responding node was removed or is not admitted, so its view may be outdated.
    KeptOut,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeView {
    /// The id: never reused.
    pub id: u64,
    /// Its role.
    pub role: Role,
    /// Whether it is a voter.
    pub voter: bool,
    /// Its current term.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The last index of its log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_index: Option<u64>,
    /// The last index that it applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<u64>,
    /// The number of log entries by which it trails the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Its URL for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_url: Option<String>,
    /// Its address for peers, as `HOST:PORT`.
    pub peer_address: String,
    /// Its IANA time zone, which aligns local windows while it is the leader (S24).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The version of its time zone database, such as `2025b`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tzdb: Option<String>,
    /// Its clock minus the responding node's clock, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_skew_ms: Option<i64>,
    /// The version of its binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The newest state format that its binary supports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format_max: Option<u32>,
}

/// A node's Raft role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Handles writes and replicates the log.
    Leader,
    /// Votes and replicates.
    Follower,
    /// Is running for election.
    Candidate,
    /// Replicates without a vote.
    Learner,
    /// The responding node cannot reach it.
    Unreachable,
}

/// The body of `POST /v1/cluster/members`, which adds a node and returns a [`ClusterView`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a node: an object")]
pub struct MemberBody {
    /// An id that this cluster has never used.
    pub id: u64,
    /// Its address for peers, as `HOST:PORT`.
    pub peer_address: String,
    /// Its URL for clients.
    pub client_url: String,
}

/// The body of `POST /v1/cluster/transfer`, which transfers leadership and returns a
/// [`ClusterView`] with the new leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub struct TransferRequest {
    /// The new leader. Defaults to the most up-to-date follower.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u64>,
}

/// The response to `GET /v1/cluster/format` and `POST /v1/cluster/upgrade`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FormatView {
    /// The format in use.
    pub format: u32,
    /// The newest format that the responding node supports.
    pub format_max: u32,
    /// The nodes that keep the cluster from rising to `format_max`.
    pub held_back_by: Vec<FormatBlocker>,
}

/// A node that holds the cluster's format back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FormatBlocker {
    /// The node's id.
    pub node: u64,
    /// `unsupported`, `unreachable` or `held`. Later releases may add reasons.
    pub reason: String,
    /// The reason as a sentence.
    pub detail: String,
}

/// The optional body of `POST /v1/cluster/upgrade`. It has no fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct UpgradeRequest {}

/// The optional body of `POST /v1/cluster/time`. It has no fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[non_exhaustive]
pub struct SetTimeRequest {}

/// The response to `POST /v1/cluster/time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TimeChange {
    /// Cluster time before the request.
    pub before: Timestamp,
    /// The time that was set. Equals `before` if that was within a second of the nodes' clocks.
    pub after: Timestamp,
}

impl TimeChange {
    /// Creates the response.
    #[must_use]
    pub fn new(before: Timestamp, after: Timestamp) -> Self {
        Self { before, after }
    }
}
