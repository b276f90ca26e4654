//! `GET /v1/cluster/leader`: lets a client learn of an election from a follower.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How long a node waits for a new leader before it responds with the current one.
pub const LEADER_WAIT_S: u64 = 30;

/// The query string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct LeaderQuery {
    /// Waits for a leader of a later term. The leader itself never waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_term: Option<u64>,
}

/// One node's view of leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct LeaderView {
    /// Whether the responding node is the leader.
    pub is_leader: bool,
    /// Absent if the node knows no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Leader>,
}

/// An elected leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Leader {
    /// The Raft term in which it was elected.
    pub term: u64,
    /// Its advertised client URL.
    pub url: String,
}

impl LeaderView {
    /// The view of a node that knows the leader.
    #[must_use]
    pub fn new(is_leader: bool, term: u64, url: String) -> Self {
        let leader = Some(Leader { term, url });
        Self { is_leader, leader }
    }

    /// The leader's term, or 0 without a leader.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.leader.as_ref().map_or(0, |leader| leader.term)
    }
}
