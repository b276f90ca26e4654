//! Breaks ties between simultaneous pre-vote campaigns.
//!
//! If two followers campaign within two round trips and a sync of each other, the vote splits and
//! failover takes another election timeout. To prevent that, a campaigning node grants a pre-vote
//! only to a candidate that ranks higher by log and then id, and a node that has just granted one
//! does not campaign. Exactly one of the two proceeds, in any message order.
//!
//! Only pre-votes are withheld, so safety is unaffected. If the favored candidate dies, the
//! election takes one more round.

use crate::format::log::LogId;
use crate::format::raft::NodeId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// This node's recent pre-vote activity.
#[derive(Clone, Debug)]
pub(crate) struct PreVoteTieBreaker {
    node: NodeId,
    /// The duration of a successful election.
    election_time: Duration,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// When this node last campaigned, and its last log id.
    own: Option<(Instant, Option<LogId>)>,
    /// When it last granted a pre-vote.
    promised: Option<Instant>,
    abstains_until: Option<Instant>,
}

impl PreVoteTieBreaker {
    pub(crate) fn new(node: NodeId, election_time: Duration) -> Self {
        Self {
            node,
            election_time,
            state: Arc::default(),
        }
    }

    /// Neither campaigns nor grants a pre-vote before this time.
    pub(crate) fn abstain_until(&self, until: Option<Instant>) {
        self.lock().abstains_until = until;
    }

    /// Whether this node may campaign; if so, records the campaign.
    pub(crate) fn may_campaign(&self, last: Option<LogId>, now: Instant) -> bool {
        let mut state = self.lock();
        if Some(now) < state.abstains_until
            || state.promised.is_some_and(|at| self.is_recent(at, now))
        {
            return false;
        }
        state.own = Some((now, last));
        true
    }

    /// Whether `other` may have the pre-vote; if so, records the grant.
    pub(crate) fn may_grant(&self, other: NodeId, last: Option<LogId>, now: Instant) -> bool {
        let mut state = self.lock();
        let own = state.own.filter(|(at, _)| self.is_recent(*at, now));
        if Some(now) < state.abstains_until
            || own.is_some_and(|(_, own_last)| (own_last, self.node) > (last, other))
        {
            return false;
        }
        state.promised = Some(now);
        true
    }

    fn is_recent(&self, since: Instant, now: Instant) -> bool {
        now < since + self.election_time
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Each update is a single assignment, so poisoning is harmless.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_TIME: Duration = Duration::from_millis(50);
    const EARLIER: Option<LogId> = Some(LogId { term: 3, index: 9 });
    const LATER: Option<LogId> = Some(LogId { term: 4, index: 7 });

    fn pair() -> (PreVoteTieBreaker, PreVoteTieBreaker) {
        (
            PreVoteTieBreaker::new(1, ELECTION_TIME),
            PreVoteTieBreaker::new(2, ELECTION_TIME),
        )
    }

    /// Tries every order of the two nodes sending (a, b) and receiving (A, B) pre-votes.
    #[test]
    fn exactly_one_of_two_candidates_proceeds() {
        for (one_last, two_last) in [(EARLIER, EARLIER), (EARLIER, LATER), (LATER, EARLIER)] {
            let orders = ["abAB", "abBA", "baAB", "baBA", "aAb", "bBa"];
            for order in orders {
                let (one, two) = pair();
                let now = Instant::now();
                let (mut asked, mut granted) = ([true; 2], [false; 2]);
                for step in order.chars() {
                    match step {
                        'a' => asked[0] = one.may_campaign(one_last, now),
                        'b' => asked[1] = two.may_campaign(two_last, now),
                        'A' => granted[0] = two.may_grant(1, one_last, now),
                        _ => granted[1] = one.may_grant(2, two_last, now),
                    }
                }
                let proceeds = [asked[0] && granted[0], asked[1] && granted[1]];
                assert_ne!(
                    proceeds[0], proceeds[1],
                    "{order} {one_last:?} {two_last:?}"
                );
            }
        }
    }

    #[test]
    fn campaigns_and_grants_expire() {
        let (one, two) = pair();
        let asked = Instant::now();
        assert!(two.may_campaign(EARLIER, asked));
        assert!(!two.may_grant(1, EARLIER, asked + ELECTION_TIME / 2));
        assert!(two.may_grant(1, EARLIER, asked + ELECTION_TIME));
        assert!(one.may_grant(2, EARLIER, asked));
        assert!(!one.may_campaign(LATER, asked + ELECTION_TIME / 2));
        assert!(one.may_campaign(LATER, asked + ELECTION_TIME));
    }

    #[test]
    fn non_candidate_grants_every_pre_vote() {
        let (one, _) = pair();
        let now = Instant::now();
        assert!(one.may_grant(2, EARLIER, now));
        assert!(one.may_grant(3, EARLIER, now));
    }
}
