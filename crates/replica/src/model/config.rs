//! Node configuration and addresses.

use super::timers::Timers;
use crate::format::log::MemberRecord;
use crate::format::raft::{Node, NodeId};
use fermata_calendar::Zone;
use std::net::SocketAddr;
use std::path::PathBuf;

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
    /// Heartbeat and election timing, unless [`Options::with_timers`] overrides it.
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
    /// The configuration for running openraft alone with these timers, as its benchmark does.
    #[must_use]
    pub fn raft_config(self, cluster: u128) -> openraft::Config {
        openraft::Config {
            quorum_loss_probe_interval: Some(1_000),
            ..Timers::from(self).raft_config(cluster)
        }
    }
}

impl From<Timing> for Timers {
    fn from(timing: Timing) -> Self {
        match timing {
            Timing::Normal => Timers::STANDARD,
            Timing::Fast => Timers::FAST,
        }
    }
}

/// Optional settings for opening a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub(crate) timers: Option<Timers>,
    pub(crate) upgrade: UpgradePolicy,
    pub(crate) bootstrap_expect: Option<usize>,
}

impl Options {
    /// Overrides [`Config::timing`].
    #[must_use]
    pub const fn with_timers(mut self, timers: Timers) -> Self {
        self.timers = Some(timers);
        self
    }

    /// Lets the `nodes` listed in [`Start::Join`] found a cluster if all of them are empty. Opening
    /// an empty node then waits without a timeout. As leader, this node also removes a dead member
    /// when a new one joins at its peer address.
    #[must_use]
    pub const fn with_bootstrap_expect(mut self, nodes: usize) -> Self {
        self.bootstrap_expect = Some(nodes);
        self
    }

    /// Sets when the cluster's format may rise.
    #[must_use]
    pub const fn with_upgrade_policy(mut self, policy: UpgradePolicy) -> Self {
        self.upgrade = policy;
        self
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
