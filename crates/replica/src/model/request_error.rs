//! Errors that fail one request and leave the node running.

use super::config::Member;
use crate::format::raft::NodeId;
use fermata_pool::outcome::Refusal;

/// Why a proposal has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader. Nothing was changed.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
    /// The command may or may not be applied. Safe to retry with the same id (S40).
    #[error(
        "the outcome is unknown: the command may still be applied; retrying with the same id is \
         safe"
    )]
    Unknown,
    /// The proposal queue is full. Nothing was changed.
    #[error("the proposal queue is full")]
    Overloaded,
    /// A command exceeds the entry size limit. Nothing was changed.
    #[error("command too large: got {given} bytes, expected at most {most}")]
    TooLarge {
        /// The size in bytes.
        given: u64,
        /// The limit in bytes.
        most: u64,
    },
    /// The node is shutting down. Nothing was changed.
    #[error("the node is shutting down")]
    Stopping,
}

/// A failed lease renewal (S41).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeardError {
    /// No quorum confirmed the leader, or the first renewal did not commit.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The state rejected it: unknown worker or job, or a different incarnation.
    #[error("{0}")]
    Refused(Refusal),
    /// The worker left or lost its lease after the renewal arrived. A live worker renews again.
    #[error("the worker left or lost its lease after this renewal arrived")]
    Gone,
}

/// A failure to forward a request to the leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    /// No leader is known. The request was not sent.
    #[error("no leader is known")]
    NoLeader,
    /// This node is the leader. The request was not sent.
    #[error("this node is the leader")]
    Here,
    /// The request was not delivered.
    #[error("the leader cannot be reached: {0}")]
    Unreachable(String),
    /// There was no response. The request may have been delivered.
    #[error("the leader did not respond in time; the request may have been applied")]
    Unanswered,
    /// The request exceeds the size limit.
    #[error("request too large: got {given} bytes, expected at most {most}")]
    TooLarge {
        /// The size in bytes.
        given: u64,
        /// The limit in bytes.
        most: u64,
    },
    /// Too many requests are in flight. The request was not sent.
    #[error("too many forwarded requests in flight")]
    Overloaded,
}

/// A failed membership change or leadership transfer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader. Nothing was changed.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
    /// The leader has yet to commit an earlier change, or the first entry of its term.
    #[error("the leader was just elected, or another membership change is in progress; try again")]
    UnderWay,
    /// Invalid input. The message names the field, its value and the allowed values.
    #[error("{0}")]
    Invalid(String),
    /// The node was not found.
    #[error("node {node} not found")]
    UnknownMember {
        /// The node id.
        node: NodeId,
    },
    /// The node is unreachable or lagging. It stays a learner and is promoted once it catches up.
    #[error("node {node} has not caught up yet and remains a learner until it does")]
    NotCaughtUp {
        /// The node id.
        node: NodeId,
    },
    /// No other node can become leader.
    #[error("no other node can become leader")]
    NoSuccessor,
    /// Removing the node would leave no reachable quorum.
    #[error(
        "removing node {node} would leave no quorum: nodes {silent:?} are unreachable; remove or \
         start them first"
    )]
    Needed {
        /// The node to remove.
        node: NodeId,
        /// The unreachable voters.
        silent: Vec<NodeId>,
    },
    /// The change may or may not have been applied.
    #[error("the outcome is unknown: check the cluster membership")]
    Unknown,
}
