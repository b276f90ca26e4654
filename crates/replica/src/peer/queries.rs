//! Status requests.

use super::connection::PeerError;
use super::network::Network;
use crate::format::log::{LogId, Vote};
use crate::format::raft::{Node, NodeId};
use crate::format::wire::{Answer, Candidacy, FormatSupport, Request};

impl Network {
    /// A peer's last entry. Every release tells it in response to a pre-vote, and one for an empty log
    /// has no effect.
    pub(crate) async fn last_entry(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<Option<LogId>, PeerError> {
        let request = Request::PreVote(Candidacy {
            vote: Vote {
                term: 0,
                committed: false,
                node: self.dialer.own.node,
            },
            last: None,
            transfer: false,
        });
        match self.query(to, node, request).await?.answer {
            Answer::Voted { last, .. } => Ok(last),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// Whether a peer allows a newer format.
    pub(crate) async fn format_support(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<FormatSupport, PeerError> {
        match self.query(to, node, Request::Format).await?.answer {
            Answer::Format(support) => Ok(support),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// The commit index of the leader `to`, if a live quorum has it.
    pub(crate) async fn quorum(&self, to: NodeId, node: &Node) -> Result<Option<u64>, PeerError> {
        match self.query(to, node, Request::Quorum).await?.answer {
            Answer::Quorum(index) => Ok(index),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    pub(crate) async fn vitals(&self, to: NodeId, node: &Node) -> Result<Answer, PeerError> {
        Ok(self.query(to, node, Request::Vitals).await?.answer)
    }

    /// See [`Answer::Auth`].
    pub(crate) async fn optional_auth(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<Option<u64>, PeerError> {
        match self.query(to, node, Request::Auth).await?.answer {
            Answer::Auth { optional_s } => Ok(optional_s),
            other => Err(PeerError::unexpected(&other)),
        }
    }

    /// Each member's lag, according to the leader `to`.
    pub(crate) async fn lag(
        &self,
        to: NodeId,
        node: &Node,
    ) -> Result<Vec<(NodeId, u64)>, PeerError> {
        match self.query(to, node, Request::Lag).await?.answer {
            Answer::Lag(members) => Ok(members),
            other => Err(PeerError::unexpected(&other)),
        }
    }
}
