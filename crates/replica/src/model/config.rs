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
    /// Heartbeat and election timing. Must be the same on every node.
    pub timers: Timers,
    /// Whether to bootstrap, join or restart.
    pub start: Start,
    /// Lets this many nodes, listed in [`Start::Join`], found a cluster if all of them are empty. Opening
    /// an empty node then waits without a timeout. As leader, this node also removes a dead member
    /// when a new one joins at its peer address.
    pub bootstrap_expect: Option<usize>,
    /// When the cluster's format may rise.
    pub upgrade: UpgradePolicy,
    /// The newest state format that the node advertises:
    /// [`FORMAT_LATEST`](fermata_pool::state::FORMAT_LATEST), except in upgrade tests.
    pub format_max: u32,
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
pub enum UpgradePolicy {
    /// As soon as every member supports the newer format.
    #[default]
    Automatic,
    /// Only on an operator's request, so that nodes can be rolled back until then.
    Hold,
}
