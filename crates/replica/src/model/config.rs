//! Node configuration and addresses.

use crate::format::log::MemberRecord;
use crate::format::raft::{Node, NodeId};
use crate::format::wire::APPEND_ENTRIES_MAX;
use fermata_calendar::Zone;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Entries retained behind a snapshot for lagging followers; at most 128 MiB of full entries.
const LOG_ENTRIES_TO_KEEP: u64 = 128;

/// Settings for opening a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's id.
    pub node: NodeId,
    /// The data directory, exclusive to this node.
    pub data: PathBuf,
    /// The only address on which peers are accepted. Port 0 picks a free port.
    pub peer_listen: SocketAddr,
    /// The `host:port` that peers connect to. Port 0 stands for the bound port.
    pub peer_advertise: String,
    /// URL of the node's HTTP API. Only advertised, never used here.
    pub client_url: String,
    /// The zone of window boundaries while this node is leader (S24).
    pub time_zone: Zone,
    /// Heartbeat and election timing.
    pub timing: Timing,
    /// Whether to bootstrap, join or restart.
    pub start: Start,
    /// The newest state format that the node advertises:
    /// [`FORMAT_LATEST`](fermata_pool::state::FORMAT_LATEST), except in upgrade tests.
    pub format_max: u32,
}

/// Heartbeat and election timing. Must be the same on every node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Timing {
    /// 100 ms heartbeats, 300 to 400 ms election timeout.
    #[default]
    Normal,
    /// 50 ms heartbeats, 200 to 250 ms election timeout. For nodes on one machine or rack.
    Fast,
}

impl Timing {
    /// The heartbeat interval, which is also the heartbeat timeout.
    pub(crate) const fn heartbeat(self) -> Duration {
        match self {
            Timing::Normal => Duration::from_millis(100),
            Timing::Fast => Duration::from_millis(50),
        }
    }

    /// Minimum and maximum election timeout, on top of the leader lease.
    const fn election_ms(self) -> (u64, u64) {
        match self {
            Timing::Normal => (300, 400),
            Timing::Fast => (200, 250),
        }
    }

    /// How long a leader is trusted after a quorum acknowledged it.
    pub(crate) const fn lease(self) -> Duration {
        Duration::from_millis(self.election_ms().1)
    }

    /// The openraft configuration. The bare openraft benchmark uses it too.
    #[must_use]
    pub fn raft_config(self, cluster: u128) -> openraft::Config {
        let (min_ms, max_ms) = self.election_ms();
        openraft::Config {
            cluster_name: format!("{cluster:032x}"),
            heartbeat_interval: self.heartbeat().as_millis() as u64,
            election_timeout_min: min_ms,
            election_timeout_max: max_ms,
            enable_pre_vote: Some(true),
            // A restarted leader has lost its leases and needs a new takeover.
            enable_leader_restore: Some(false),
            quorum_loss_probe_interval: Some(1_000),
            install_snapshot_timeout: 60_000,
            // Log size triggers snapshots: see `take_snapshots` in node/open.rs.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: LOG_ENTRIES_TO_KEEP,
            max_append_entries: Some(APPEND_ENTRIES_MAX),
            ..openraft::Config::default()
        }
    }
}

/// Whether to bootstrap, join or restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// Create a new single-node cluster.
    Bootstrap,
    /// Join an existing cluster through any of its nodes.
    Join {
        /// Their peer addresses, `host:port`.
        peers: Vec<String>,
    },
    /// Resume from the data directory. Existing data is always resumed, whatever the mode.
    Restart,
}

/// A node's id and addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node id.
    pub node: NodeId,
    /// The peer address, `host:port`.
    pub peer: String,
    /// URL of the node's HTTP API.
    pub client_url: String,
}

impl Member {
    pub(crate) fn at(node: NodeId, at: &Node) -> Member {
        Member {
            node,
            peer: at.peer.clone(),
            client_url: at.client_url.clone(),
        }
    }

    pub(crate) fn to_node(&self) -> Node {
        Node {
            peer: self.peer.clone(),
            client_url: self.client_url.clone(),
        }
    }
}

impl From<Member> for MemberRecord {
    fn from(member: Member) -> Self {
        MemberRecord {
            node: member.node,
            peer: member.peer,
            client_url: member.client_url,
        }
    }
}

impl From<MemberRecord> for Member {
    fn from(record: MemberRecord) -> Self {
        Member {
            node: record.node,
            peer: record.peer,
            client_url: record.client_url,
        }
    }
}

/// When a node lets the cluster's format rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradePolicy {
    /// As soon as every member supports the newer format.
    #[default]
    Automatic,
    /// Only on an operator's request, so that nodes can be rolled back until then.
    Hold,
}
